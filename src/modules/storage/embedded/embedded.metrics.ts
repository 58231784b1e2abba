import { makeCounterProvider, makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { EmbeddedSessionStore } from './embedded-session.store.js';

export const embeddedMetrics = [
  makeGaugeProvider({
    name: 'kask_embedded_sessions',
    help: 'Sessions in the file, including expired ones that are not deleted yet',
    inject: [EmbeddedSessionStore],
    collect(store: EmbeddedSessionStore) {
      try {
        this.set(store.countSessions());
      } catch {
        // The gauge keeps its value. The other metrics have to show that the store fails.
      }
    },
  }),
  makeCounterProvider({
    name: 'kask_embedded_expired_total',
    help: 'Expired sessions and closed keys that were deleted',
  }),
];
