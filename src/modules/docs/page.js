// The form of the page at /docs. Responses are shown as text, never as markup. The page stores nothing, because a
// session key is a credential.

/** Bytes or characters. Browsers are slow to lay out megabytes of text. */
const MAX_SHOWN = 65_536;
const TIMEOUT_MS = 10_000;

const SHOWN_HEADERS = ['kask-ttl', 'retry-after', 'allow', 'content-type', 'content-length', 'cache-control'];

const SECONDS_OF_UNITS = { d: 86_400, h: 3_600, min: 60, s: 1 };

/** A mistake in the form, which the user can correct. */
class InputError extends Error {}

let isWaiting = false;
let lastValue = new Uint8Array();
let isShownAsHex = false;

element('session').addEventListener('submit', (event) => {
  event.preventDefault();
  if (!isWaiting) void send(event.submitter.value);
});
element('switch').addEventListener('click', () => showValue(!isShownAsHex));

async function send(method) {
  isWaiting = true;
  clearAnswer();
  showOutcome('Waiting for the answer…');
  const startedAt = performance.now();
  try {
    const response = await fetch(sessionUrl(element('key').value), requestOf(method));
    const body = new Uint8Array(await response.arrayBuffer());
    const summary = showResponse(method, response, body);
    const durationMs = Math.round(performance.now() - startedAt);
    showOutcome(`${response.status} · ${summary} · ${durationMs} ms`, response.ok ? 'good' : 'bad');
  } catch (error) {
    showOutcome(error instanceof InputError ? error.message : `No answer: ${error.message}`, 'bad');
  } finally {
    isWaiting = false;
  }
}

function sessionUrl(key) {
  // Browsers resolve these as steps in the path, even percent-encoded (RFC 3986 section 5.2.4).
  if (key === '.' || key === '..')
    throw new InputError('Browsers cannot request the keys . and ..; use curl.');
  try {
    return document.body.dataset.baseUri + encodeURIComponent(key);
  } catch {
    throw new InputError('The key contains half of a surrogate pair.');
  }
}

function requestOf(method) {
  const headers = {};
  if (method === 'PUT' || method === 'PATCH') headers['Kask-TTL'] = inputOf('ttl');
  return {
    method,
    headers: Object.fromEntries(Object.entries(headers).filter(([, value]) => value !== '')),
    body: method === 'PUT' ? valueToStore() : undefined,
    cache: 'no-store',
    redirect: 'error',
    referrerPolicy: 'no-referrer',
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
}

function valueToStore() {
  const { value } = element('value');
  if (new FormData(element('session')).get('notation') === 'text') return value;
  const digits = value.replace(/\s/g, '');
  if (!/^([0-9a-f]{2})*$/i.test(digits))
    throw new InputError('The value is not in hexadecimal: write pairs of 0-9 and a-f.');
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Returns one line about the response. */
function showResponse(method, { status, headers }, body) {
  const shown = SHOWN_HEADERS.filter((name) => headers.has(name));
  element('headers').replaceChildren(...shown.flatMap((name) => term(name, headers.get(name))));
  element('headers').hidden = false;
  const isProblem = headers.get('content-type') === 'application/problem+json';
  // A pending delete is described like a problem.
  if (isProblem || status === 202) return showProblem(body);
  const expiry = expiryOf(headers.get('kask-ttl'));
  if (status === 200) {
    lastValue = body;
    showValue(textOf(body) === undefined);
    return `Read ${sizeOf(body)}${expiry}`;
  }
  if (status === 204) return method === 'PATCH' ? `Renewed${expiry}` : 'Deleted';
  return status === 201 ? 'Stored' : 'Unexpected answer';
}

/** Shows a problem document (RFC 9457) and returns its title. */
function showProblem(body) {
  const { title, detail, ...others } = problemOf(body);
  const list = made('dl');
  list.append(...Object.entries(others).flatMap(([name, value]) => term(name, value)));
  element('problem').replaceChildren(made('h3', title), made('p', detail), list);
  element('problem').hidden = false;
  return title;
}

function problemOf(body) {
  try {
    return JSON.parse(textOf(body));
  } catch {
    return { title: 'Problem', detail: 'The body of the response is not JSON.' };
  }
}

function showValue(asHex) {
  const text = textOf(lastValue);
  const shown = asHex ? hexOf(lastValue.subarray(0, MAX_SHOWN)) : text.slice(0, MAX_SHOWN);
  isShownAsHex = asHex;
  element('shown-value').textContent =
    shown + (lastValue.length > MAX_SHOWN ? '\n… the download has the rest' : '');
  element('shown-title').textContent = text === undefined ? 'Value, not UTF-8' : 'Value';
  element('shown-size').textContent = sizeOf(lastValue);
  element('switch').textContent = asHex ? 'Show as text' : 'Show as hex';
  element('switch').hidden = text === undefined;
  element('download').href ||= URL.createObjectURL(new Blob([lastValue]));
  element('shown').hidden = false;
}

function clearAnswer() {
  URL.revokeObjectURL(element('download').href);
  element('download').removeAttribute('href');
  lastValue = new Uint8Array();
  for (const id of ['shown-value', 'headers', 'problem']) element(id).replaceChildren();
  for (const id of ['shown', 'headers', 'problem']) element(id).hidden = true;
}

/** @param state `good`, `bad`, or nothing while the page waits */
function showOutcome(text, state = '') {
  element('outcome').textContent = text;
  element('outcome').className = state;
}

/** Returns undefined if the bytes are not UTF-8. */
function textOf(bytes) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Sixteen bytes a line, after the offset of the first. */
function hexOf(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const pairs = Array.from(bytes.subarray(offset, offset + 16), (byte) => hex(byte, 2));
    lines.push(`${hex(offset, 5)}  ${pairs.join(' ')}`);
  }
  return lines.join('\n');
}

function hex(number, digits) {
  return number.toString(16).padStart(digits, '0');
}

function sizeOf({ length }) {
  return `${length.toLocaleString('en')} ${length === 1 ? 'byte' : 'bytes'}`;
}

/** In the two largest units, as in "1 d 2 h". */
function expiryOf(ttl) {
  if (ttl === null) return '';
  if (ttl === '0') return ', never expires';
  let rest = Number(ttl);
  const parts = [];
  for (const [unit, seconds] of Object.entries(SECONDS_OF_UNITS)) {
    if (rest >= seconds) parts.push(`${Math.floor(rest / seconds)} ${unit}`);
    rest %= seconds;
  }
  return `, expires in ${parts.slice(0, 2).join(' ')}`;
}

function term(name, value) {
  return [made('dt', name), made('dd', value)];
}

function made(name, text = '') {
  const node = document.createElement(name);
  node.textContent = text;
  return node;
}

function inputOf(id) {
  return element(id).value.trim();
}

function element(id) {
  return document.getElementById(id);
}
