import { CertificateUsage } from './certificate-usage.js';
import { createIssuer } from './client-certificate.js';

const MINUTE_MS = 60_000;

let usage: CertificateUsage;
beforeEach(() => {
  jest.useFakeTimers({ now: 0 });
  usage = new CertificateUsage();
});
afterEach(() => jest.useRealTimers());

function useAt(minute: number, { client = 'web', issuer = 'CN=A', expiry = 1 } = {}): void {
  jest.setSystemTime(minute * MINUTE_MS);
  usage.record(client, { issuer: createIssuer(issuer, ''), validity: { from: 0, to: expiry } });
}

function listAt(minute: number) {
  jest.setSystemTime(minute * MINUTE_MS);
  return usage.list();
}

const expiriesAt = (minute: number) => listAt(minute).map(({ validity }) => validity.to);
const issuersAt = (minute: number) => listAt(minute).map(({ issuer }) => issuer.name);

describe('CertificateUsage', () => {
  it.each([0, 2, 4.9])(
    'shows a certificate that was last used at minute %d for five to ten minutes, beside a later one',
    (start) => {
      useAt(start, { expiry: 1 });
      const expiries = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10].flatMap((minutes) => {
        useAt(start + minutes, { expiry: 2 });
        return expiriesAt(start + minutes);
      });
      expect([...expiries.slice(0, 6), expiries.at(-1)]).toEqual([1, 1, 1, 1, 1, 1, 2]);
    },
  );

  it('shows the last certificate of an idle client', () => {
    useAt(0, { expiry: 1 });
    useAt(1, { expiry: 2 });
    expect([expiriesAt(9), expiriesAt(10), expiriesAt(50)]).toEqual([[1], [2], [2]]);
    useAt(51, { expiry: 3 });
    expect(expiriesAt(51)).toEqual([3]);
  });

  it('forgets an issuer an hour after its last use', () => {
    useAt(0, { issuer: 'CN=Old' });
    useAt(30, { issuer: 'CN=New' });
    expect(listAt(60).map(({ lastUsedAt }) => lastUsedAt)).toEqual([0, 30 * MINUTE_MS]);
    expect([issuersAt(61), issuersAt(91)]).toEqual([['CN=New'], []]);
  });

  it('lists eight issuers of a client and the rest as one, without displacing any', () => {
    for (let i = 0; i < 1_000; i++) useAt(0, { issuer: String(i), expiry: 5_000 - i });
    useAt(0, { client: 'job', issuer: 'CN=Own' });
    expect(issuersAt(0)).toEqual([...'01234567', '(other)', 'CN=Own']);
    expect(expiriesAt(0)[8]).toBe(4_001);
  });

  it('gives the place of a forgotten issuer to another one, even without a scrape', () => {
    for (let i = 0; i < 9; i++) useAt(0, { issuer: String(i) });
    useAt(61, { issuer: '8' });
    expect(issuersAt(61)).toEqual(['8']);
  });
});
