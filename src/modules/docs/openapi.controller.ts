import { readFileSync } from 'node:fs';
import { Controller, Get, Header, Req } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { installedFile } from '../../config/build-info.js';
import { readText } from '../../config/files/files.js';
import { Settings } from '../../config/settings.js';
import { MANAGEMENT_PATHS } from '../../http/base-uris.service.js';
import { isOnManagementPort } from '../../http/connections/connections.service.js';
import { Public } from '../access/access.decorators.js';

/** test/e2e/openapi.e2e-spec.ts compares this document with the running service. */
const OWN_DOCUMENT = installedFile('openapi/kask.yaml');

/** Serves the OpenAPI document: our own, or the one that `openapi_spec` names. */
@Controller('openapi')
@Public()
export class OpenapiController {
  private readonly documents: Record<'main' | 'management', string>;

  constructor({ openapi_spec, base_uri, management }: Settings) {
    const given = openapi_spec && readText(openapi_spec);
    // Our own document replaces a file that cannot be read. The settings have warned about that file.
    const documentWith = (isServed: (path: string) => boolean): string =>
      withBaseUri(
        typeof given === 'string' ? given : filterPaths(readFileSync(OWN_DOCUMENT, 'utf8'), isServed),
        base_uri,
      );
    this.documents = {
      main: documentWith((path) => path !== '/top' && !(management && path === '/metrics')),
      management: documentWith((path) => MANAGEMENT_PATHS.includes(path)),
    };
  }

  @Get()
  @Header('Content-Type', 'application/x-yaml')
  serve(@Req() { raw }: FastifyRequest): string {
    return this.documents[isOnManagementPort(raw) ? 'management' : 'main'];
  }
}

/** Removes other paths, with the lines that are indented below them. Parsing the YAML would slow down the start. */
function filterPaths(document: string, isKept: (path: string) => boolean): string {
  return document.replace(/^ {2}(\/\S*):\n(?: {4}.*\n|\n)*/gm, (item, path: string) =>
    isKept(path) ? item : '',
  );
}

/**
 * Replaces `/sessions/v1/` before `{key}` in the paths of our document. In a template for the Go service, replaces `{{- .BaseURI -}}`, in any spacing
 * that Go allows: a dash removes the white space on its side.
 */
export function withBaseUri(document: string, baseUri: string): string {
  return document
    .replace(/(?<=^ {2})\/sessions\/v1\/(?=\{key\})/gm, () => baseUri)
    .replace(/(?:\s*\{\{- |\{\{)\s*\.BaseURI\s*(?: -\}\}\s*|\}\})/g, () => baseUri);
}
