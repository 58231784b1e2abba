import { Settings } from '../config/settings.js';
import { BaseUris } from './base-uris.js';

const baseUriOf = (base_uri: string): BaseUris => new BaseUris(Object.assign(new Settings(), { base_uri }));

describe('BaseUris', () => {
  it.each([
    ['/sessions/v1/', '/sessions/v1/', ''],
    ['/sessions/v1/', '/sessions/v1/key', 'key'],
    ['/sessions/v1/', '/sessions/v1/a%2Fb?c=d', 'a%2Fb?c=d'],
    ['/sessions/v1/', '/sessions/v1/%zz/b', '%zz/b'],
    ['/sessions/v1/', 'http://host:8080/sessions/v1/key', 'key'],
    ['/', '/healthy', 'healthy'],
  ])('%s covers %s, and leaves %j', (base, target, rest) => {
    expect(baseUriOf(base).split(target)).toEqual({ baseUri: base, rest });
  });

  it.each([
    ['/sessions/v1/', '/sessions/v1'],
    ['/sessions/v1/', '/sessions/v2/key'],
    ['/sessions/v1/', '/healthz'],
    ['/sessions/v1/', '*'],
    ['/sessions/v1/', 'host:443'],
    ['/sessions/v1/', 'http://host'],
    ['/', '/healthz/ready?x'],
    ['/', '/metrics'],
  ])('%s does not cover %s', (base, target) => {
    expect(baseUriOf(base).split(target)).toBeUndefined();
  });
});
