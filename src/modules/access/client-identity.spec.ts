import type { TLSSocket } from 'node:tls';
import { forwardedAs } from '../../../test/harness/http/forwarded-certificate.js';
import { stub } from '../../../test/harness/stub.js';
import { Settings } from '../../config/settings.js';
import { Peer } from '../../http/server/tls/peer.js';
import { ClientIdentification } from './client-identity.js';

const WEB = 'spiffe://prod/web';
const PROXY = 'spiffe://prod/proxy';
const AS_WEB = forwardedAs(WEB);
const AUTHORIZATION = { clients: { [WEB]: { may: ['read' as const] } }, proxies: [PROXY] };

interface Connection {
  remoteAddress?: string;
  authorized?: boolean;
  subjectAltName?: string;
  listen_socket?: string;
  authorization?: object;
}

/** Identifies the clients of requests on one connection. */
function connect({ subjectAltName, listen_socket, authorization = AUTHORIZATION, ...socket }: Connection) {
  const certificate = subjectAltName
    ? { valid_to: 'Jan  1 00:00:00 2100 GMT', subjectaltname: subjectAltName, raw: Buffer.alloc(0) }
    : {};
  const getPeerCertificate = jest.fn(() => certificate);
  const clients = new ClientIdentification(Object.assign(new Settings(), { authorization, listen_socket }));
  const peer = new Peer(stub<TLSSocket>({ ...socket, getPeerCertificate }));
  const identifyClient = (forwarded?: string) =>
    clients.identifyClient({ peer, headers: { 'x-forwarded-client-cert': forwarded } });
  return { identifyClient, clients, getPeerCertificate };
}

describe('ClientIdentification', () => {
  const local = { remoteAddress: '127.0.0.1' };
  const remote = { remoteAddress: '10.0.0.1' };

  it.each<[Connection, string]>([
    [local, WEB],
    [{ remoteAddress: '127.8.9.10' }, WEB],
    [{ remoteAddress: '::1' }, WEB],
    [{ remoteAddress: '::ffff:127.0.0.1' }, WEB],
    [remote, ''],
    [{ remoteAddress: '::ffff:10.0.0.1' }, ''],
    [{ remoteAddress: '128.0.0.1' }, ''],
    [{ remoteAddress: 'fe80::1' }, ''],
    [{}, ''],
    [{ listen_socket: '/kask.sock' }, WEB],
    [{ ...local, authorized: true, subjectAltName: 'DNS:low' }, 'low'],
    [{ ...local, authorized: true, subjectAltName: 'IP Address:10.0.0.1' }, ''],
    [{ ...remote, authorized: true, subjectAltName: `URI:${PROXY}` }, WEB],
  ])('takes the identity that a proxy forwards, on %j: %j', (connection, identity) =>
    expect(connect(connection).identifyClient(AS_WEB).identity).toBe(identity),
  );

  it.each<[Connection, string]>([
    [{ authorized: true, subjectAltName: `URI:${WEB}` }, WEB],
    [{ authorized: false, subjectAltName: `URI:${WEB}` }, ''],
    [{ subjectAltName: `URI:${WEB}` }, ''],
    [{ authorized: true }, ''],
  ])('takes the identity of a verified certificate, on %j: %j', (connection, identity) =>
    expect(connect({ ...remote, ...connection }).identifyClient().identity).toBe(identity),
  );

  it('reads a certificate once, and each header of a proxy once', () => {
    const peer = { ...remote, authorized: true, subjectAltName: `URI:${PROXY}` };
    const { identifyClient, getPeerCertificate } = connect(peer);
    const first = identifyClient(AS_WEB);
    expect(identifyClient(AS_WEB)).toBe(first);
    expect(identifyClient(forwardedAs('spiffe://prod/other'))).not.toBe(first);
    expect(identifyClient()).toMatchObject({ identity: PROXY, permissions: undefined });
    expect(getPeerCertificate).toHaveBeenCalledTimes(1);
  });

  it.each([
    ['small', '', 200, 300],
    ['large', 'x'.repeat(15_000), 3, 6],
  ])('caches a limited size of %s headers', (_, padding, kept, dropped) => {
    const { identifyClient } = connect(local);
    const send = (i: number) => identifyClient(`URI=spiffe://prod/${i}${padding}`);
    const first = send(0);
    for (let i = 1; i < kept; i++) send(i);
    expect(send(0)).toBe(first);
    for (let i = kept; i < dropped; i++) send(i);
    expect(send(0)).not.toBe(first);
    expect(send(0)).toEqual(first);
  });

  describe('a certificate with several names', () => {
    const clients = {
      all: { may: ['read', 'write'] },
      reader: { may: ['read'] },
      gone: { may: [] },
      'old-*': { may: [] },
      [WEB]: { may: ['read'] },
    };
    const authorization = { clients, proxies: ['proxy', 'gone'] };
    const inBothOrders = (names: string[]) =>
      [names, names.toReversed()].map((each) =>
        connect({ ...remote, authorized: true, subjectAltName: each.join(', '), authorization }),
      );

    it.each([
      [
        ['DNS:all', 'DNS:unlisted'],
        ['read', 'write'],
      ],
      [['DNS:all', 'DNS:reader'], ['read']],
      [
        ['DNS:all', 'DNS:proxy'],
        ['read', 'write'],
      ],
      [['DNS:all', 'DNS:gone'], []],
      [['DNS:all', 'DNS:old-1'], []],
      [[`URI:${WEB}`, 'DNS:Gone'], []],
    ])('%j may %j, in any order', (names, allowed) => {
      for (const { identifyClient } of inBothOrders(names))
        expect(
          (['read', 'write'] as const).filter((each) => identifyClient().permissions?.allows(each)),
        ).toEqual(allowed);
    });

    it.each([
      [['DNS:proxy', 'DNS:reader'], true],
      [['DNS:proxy', 'DNS:old-1'], false],
      [['DNS:gone'], false],
    ])('%j is trusted as a proxy, in any order: %j', (names, isTrusted) => {
      for (const { identifyClient } of inBothOrders(names))
        expect(identifyClient(AS_WEB).identity === WEB).toBe(isTrusted);
    });
  });

  it('applies reloaded settings to open connections', () => {
    const { identifyClient, clients } = connect(local);
    expect(identifyClient(AS_WEB).permissions?.allows('read')).toBe(true);
    clients.reload(new Settings());
    expect(identifyClient(AS_WEB).permissions).toBeUndefined();
  });
});
