// Sends about twenty requests per second, like the visitors of a wiki.
import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

const url = process.argv[2];
const sessions = Array.from({ length: 200 }, newSession);

// Process 1 of a container ignores signals that have no handler.
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => process.exit());

for (;;) {
  await visit(randomInt(100)).catch((error) => console.error(String(error.cause ?? error)));
  await sleep(50);
}

async function visit(percent) {
  const which = randomInt(sessions.length);
  const session = sessions[which];
  if (percent < 27) return send('POST', session, randomBytes(randomInt(200, 4_000)));
  if (percent < 29) {
    sessions[which] = newSession();
    return send('DELETE', session);
  }
  return send('GET', percent < 32 ? newSession() : session);
}

async function send(method, session, body) {
  const response = await fetch(url + encodeURIComponent(session), { method, body });
  await response.arrayBuffer();
}

function newSession() {
  return `enwiki:MWSession:${randomBytes(16).toString('hex')}`;
}
