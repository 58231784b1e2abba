import { readFileSync } from 'node:fs';
import { CertificateAuthority, type Trust } from '../../../test/harness/http/certificates.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { ValidationReport } from '../reader/validation-report.js';
import {
  checkClientAuthorities,
  currentClientAuthorities,
  nextTrustChange,
  parseAuthorities,
} from './authorities.js';
import { parseValidity } from './certificates.js';

// test/e2e/access/client-authorities.e2e-spec.ts shows which clients OpenSSL accepts with such files.

const root = CertificateAuthority.create(temporaryDirectory(), 'Root');
const ours = root.issueAuthority('Ours', { days: 1 });
const sibling = root.issueAuthority('Sibling', { days: 3 });

const trusted = (authority: CertificateAuthority) => authority.withTrust({ trust: 'clientAuth' });
const rejected = (authority: CertificateAuthority) => authority.withTrust({ reject: 'clientAuth' });
const pemOf = (...files: string[]) => files.map((file) => readFileSync(file, 'utf8')).join('');
const validityOf = ({ certificate }: CertificateAuthority) =>
  parseValidity(parseAuthorities(pemOf(certificate))[0]!.certificate);
const setClock = (unixMs: number) => jest.spyOn(Date, 'now').mockReturnValue(unixMs);

afterEach(() => jest.restoreAllMocks());

describe('parseAuthorities', () => {
  it.each<[Trust, string | undefined]>([
    [{}, undefined],
    [{ trust: 'clientAuth' }, 'trusted'],
    [{ trust: 'anyExtendedKeyUsage' }, 'trusted'],
    [{ trust: 'serverAuth' }, 'rejected'],
    [{ reject: 'clientAuth' }, 'rejected'],
    [{ reject: 'serverAuth' }, undefined],
    [{ trust: ['serverAuth', 'clientAuth'] }, 'trusted'],
    [{ reject: ['serverAuth', 'clientAuth'] }, 'rejected'],
    [{ trust: 'clientAuth', reject: 'anyExtendedKeyUsage' }, 'rejected'],
  ])('reads the trust settings %j for clients as %s', (trust, mark) =>
    expect(parseAuthorities(pemOf(ours.withTrust(trust)))[0]!.mark).toBe(mark),
  );

  it('ignores an authority that is commented out', () => {
    const authorities = parseAuthorities(`# ${pemOf(root.certificate, trusted(ours))}`);
    expect(authorities.map(({ certificate }) => certificate.subject)).toEqual(['CN=Ours']);
  });
});

describe('currentClientAuthorities', () => {
  const { from, to } = validityOf(ours);
  const markAt = (unixMs: number, file: string) => {
    setClock(unixMs);
    return parseAuthorities(currentClientAuthorities(pemOf(file)).join(''))[0]!.mark;
  };

  it('trusts a marked authority only while it is valid', () => {
    const marks = [from - 1, from, to - 1, to].map((time) => markAt(time, trusted(ours)));
    expect(marks).toEqual([undefined, 'trusted', 'trusted', undefined]);
  });

  it('still rejects an authority that has expired', () =>
    expect(markAt(to, rejected(ours))).toBe('rejected'));
});

describe('nextTrustChange', () => {
  it('returns each expiry of a marked authority in turn, and then Infinity', () => {
    const pem = pemOf(trusted(sibling), root.certificate, trusted(ours));
    const expiries = [validityOf(ours).to, validityOf(sibling).to];
    const changes = [Date.now(), ...expiries].map((time) => {
      setClock(time);
      return nextTrustChange(pem);
    });
    expect(changes).toEqual([...expiries, Infinity]);
  });
});

describe('checkClientAuthorities', () => {
  function check(files: string[]) {
    const report = new ValidationReport();
    checkClientAuthorities(parseAuthorities(pemOf(...files)), report);
    return { faults: report.faults, warnings: report.warnings };
  }

  it.each([
    ['a marked intermediate', [trusted(ours)]],
    ['a root and its intermediate', [root.certificate, ours.certificate]],
    ['a root and a rejected intermediate', [root.certificate, rejected(sibling)]],
  ])('accepts %s', (_, files) => expect(check(files)).toEqual({ faults: [], warnings: [] }));

  it.each([
    ['only an unmarked intermediate', [ours.certificate], 'trusts no authority'],
    ['only a rejected root', [rejected(root)], 'trusts no authority'],
    ['an authority that is trusted and rejected', [trusted(ours), rejected(ours)], 'has CN=Ours twice'],
  ])('refuses %s', (_, files, fault) =>
    expect(check(files).faults).toEqual([expect.stringContaining(fault)]),
  );

  it.each([
    ['a root that makes a mark useless', [trusted(ours), root.certificate], 'every authority below CN=Root'],
    ['an unmarked intermediate', [trusted(ours), sibling.certificate], 'CN=Sibling without its issuer'],
  ])('warns about %s', (_, files, warning) =>
    expect(check(files)).toEqual({ faults: [], warnings: [expect.stringContaining(warning)] }),
  );
});
