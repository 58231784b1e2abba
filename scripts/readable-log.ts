import { prettyFactory } from 'pino-pretty';

/** Formats a log line of the service for a terminal. */
export const readable = prettyFactory({
  colorize: true,
  customLevels: 'debug:20,info:30,warning:40,error:50,fatal:60',
  ignore: 'appname,origin,docs_page',
  messageFormat: ({ msg, origin, docs_page }) =>
    typeof origin === 'string' ? describeListening(origin, docs_page ? '/docs' : '/healthz') : String(msg),
  singleLine: true,
  translateTime: 'SYS:HH:MM:ss',
});

/** Says where Kask listens. The address has no scheme, or a terminal would link to `/`, which answers 404. */
function describeListening(origin: string, page: string): string {
  // With TLS, a browser may need a client certificate.
  const invitation = origin.startsWith('http:') ? ` Open ${origin}${page} to try it.` : '';
  return `Kask listens on ${origin.replace(/^https?:\/\//, '')}.${invitation} Ctrl-C stops it.`;
}
