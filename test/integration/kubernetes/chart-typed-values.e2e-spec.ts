import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { parse, stringify } from 'yaml';
import { createCertificates } from '../../harness/http/certificates.js';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import { fetchHelm, render } from '../../harness/kubernetes/helm.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// Downloads Helm the first time.
beforeAll(fetchHelm, 300_000);

const files = createCertificates();
const read = (file: string) => readFileSync(file, 'utf8');
const certs = {
  cert: read(files.serverCertificate) + read(files.ca),
  key: read(files.serverKey),
  ca: read(files.ca) + read(files.strangerCa),
};
const sidecar = (certs: object) => ({ mesh: { enabled: true, client_auth: 'required', certs } });

function written(content: string | Buffer): string {
  const file = path.join(temporaryDirectory(), 'file');
  writeFileSync(file, content);
  return file;
}

describe("the sidecar's files in mesh.certs", () => {
  const secretWith = (change: (text: string) => string) => {
    const changed = Object.entries(certs).map(([name, text]) => [name, change(text)] as const);
    return new ChartRelease(sidecar(Object.fromEntries(changed))).one('Secret').stringData;
  };
  const clean = { 'tls.crt': certs.cert, 'tls.key': certs.key, 'ca.crt': certs.ca };

  it.each<[string, (text: string) => string]>([
    ['CRLF', (text) => text.replaceAll('\n', '\r\n')],
    ['an empty first line', (text) => `\n${text}`],
    ['a blank before each block', (text) => text.replaceAll('-----BEGIN', ' -----BEGIN')],
    ['a byte order mark before each block', (text) => text.replaceAll('-----BEGIN', '\uFEFF-----BEGIN')],
    ['blanks around each line', (text) => text.replace(/^.+$/gm, ' \t$& ')],
    ['no newline after a block', (text) => text.replace(/(?<=END.*-----)\n/g, '')],
  ])('are the clean files with %s', (_, change) => {
    expect(secretWith(change)).toEqual(clean);
  });

  it('can have comments, and a block that is commented out', () => {
    const comments = `subject=CN=Kask\n${read(files.ca).replace(/^.+$/gm, '# $&')}`;
    expect(secretWith((text) => comments + text)?.['tls.crt']).toBe(comments + certs.cert);
  });

  it.each([
    ['a path', 'tls.crt', 'has no -----BEGIN line'],
    ['base64', btoa(certs.cert), 'has no -----BEGIN line'],
    [
      'folded into one line',
      certs.cert.replaceAll('\n', ' '),
      'has a blank, a byte order mark or text before',
    ],
    ['cut off', certs.cert.slice(0, -60), 'is incomplete'],
    ['absent', undefined, 'is missing'],
  ])('are refused if the certificate is %s', (_, cert, cause) => {
    expect(() => render(sidecar({ ...certs, cert }))).toThrow(`mesh.certs.cert ${cause}`);
  });

  it('are refused in DER', () => {
    const flags = ['--set-file', `mesh.certs.cert=${written(new X509Certificate(certs.cert).raw)}`];
    expect(() => render(sidecar(certs), { flags })).toThrow(/mesh.certs.cert has no .* not DER/);
  });

  it("are refused if only the clients' CA is set, which the CA of cert-manager would replace", () => {
    expect(() => render(sidecar({ ca: certs.ca }))).toThrow('mesh.certs.cert is missing');
  });
});

it('a values file with CRLF and a byte order mark gives the same manifests', () => {
  const text = stringify({ ...sidecar(certs), secrets: { encryption: { keys: 'a\nb\n' } } });
  const from = (content: string) => render({}, { files: [written(content)] });
  expect(from(`\uFEFF${text.replaceAll('\n', '\r\n')}`)).toEqual(from(text));
});

describe('the roles for Cassandra', () => {
  const secretsWith = (...flags: string[]) =>
    new ChartRelease({ schema: { enabled: true } }, { flags }).all('Secret').map((each) => each.stringData);

  // The service removes the final newline of a password file.
  it.each(['123456', '0123\n', '1e6\r\n', 'no'])('keep the password %j from --set-file', (password) => {
    expect(secretsWith('--set-file', `secrets.cassandra.password=${written(password)}`)).toMatchObject([
      { password },
      { password },
    ]);
  });

  it('refuse a password that --set has made a number', () => {
    expect(() => secretsWith('--set', 'schema.password=123456')).toThrow(
      /password': got number, want .*string/,
    );
  });

  it.each(['schema', 'secrets.cassandra'])('have no final newline in %s.username', (section) => {
    const [job] = secretsWith('--set-file', `${section}.username=${written('admin\r\n')}`);
    expect(parse(job?.['config.yaml'] ?? '')).toHaveProperty('cassandra.authentication.username', 'admin');
  });
});

it.each([
  ['main_app.certs.cassandra.ca', 'DER', new X509Certificate(certs.cert).raw],
  ['secrets.cassandra.password', 'Latin-1', Buffer.from('pässword', 'latin1')],
  ['secrets.log.secret', 'a control character', 'a\x7Fb'],
])('%s is refused with %s, which Helm would change or drop', (name, _, content) => {
  const flags = ['--set-file', `${name}=${written(content)}`];
  expect(() => render({}, { flags })).toThrow(`${name} is not UTF-8 text`);
});

it('a large number in config keeps its digits', () => {
  const { configText } = new ChartRelease({ config: { max_value_bytes: 1_000_000, max_ttl: 31_536_000 } });
  expect(configText).toContain('max_ttl: 31536000\nmax_value_bytes: 1000000\n');
});

it('the network policy has the port of a host with a trailing blank', () => {
  const release = new ChartRelease({ main_app: { cassandra: { hosts: ['a.example:9142 '] } } });
  expect(JSON.stringify(release.one('NetworkPolicy', 'kask-production'))).toContain('"port":9142');
});

it.each([
  ['main_app.env[0].name=A,main_app.env[0].value=1000000', "/main_app/env/0/value': got number"],
  ['config.cassandra.hosts=a.example', "/config/cassandra/hosts': got string"],
  ['mesh.upstream_timeout=60', "/mesh/upstream_timeout': got number"],
  ['mesh.idle_timeout=4500ms', "/mesh/idle_timeout': '4500ms' does not match"],
  ['mesh.local_access_log_min_code=5xx', "/mesh/local_access_log_min_code': '5xx' does not match"],
  ['mesh.certmanager.extraFQDNs=a.example', "/mesh/certmanager/extraFQDNs': got string"],
  ['config.storage=embedded ,config.embedded.path=/data', 'storage: embedded needs'],
  ['secrets.tls.existingSecret=a,config.tls.client_auth=Required', 'probes have no client certificate'],
])('--set %s is refused with its cause', (value, cause) => {
  expect(() => render({}, { flags: ['--set', value] })).toThrow(cause);
});
