import { withBaseUri } from './openapi.controller.js';

describe('withBaseUri', () => {
  it.each([
    ['"{{- .BaseURI -}}{key}"', '"/v1/{key}"'],
    ['"{{.BaseURI}}{key}"', '"/v1/{key}"'],
    ['"{{ .BaseURI }}{key}"', '"/v1/{key}"'],
    ['" {{- .BaseURI -}} {key}"', '"/v1/{key}"'],
    ['" {{ .BaseURI }} {key}"', '" /v1/ {key}"'],
    ['a {{.BaseURI}} b {{- .BaseURI -}} c', 'a /v1/ b/v1/c'],
    ['{{.Other}}', '{{.Other}}'],
  ])('replaces the placeholder in %p', (document, filled) => {
    expect(withBaseUri(document, '/v1/')).toBe(filled);
  });

  it('inserts a base URI with special characters of replacement patterns unchanged', () => {
    expect(withBaseUri('{{.BaseURI}}', '/$&/')).toBe('/$&/');
  });
});

it('replaces the base URI in each path of a session, and nowhere else', () => {
  const paths = (baseUri: string) => `  ${baseUri}{key}:\n  ${baseUri}{key}/ttl:\n  /sessions/v1/notes:\n`;
  expect(withBaseUri(paths('/sessions/v1/'), '/v9/')).toBe(paths('/v9/'));
});
