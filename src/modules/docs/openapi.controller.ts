import { readFileSync } from 'node:fs';
import { Controller, Get, Header } from '@nestjs/common';
import { installedFile } from '../../config/build-info.js';
import { Settings } from '../../config/settings.js';
import { Public } from '../access/access.decorators.js';

/** test/e2e/openapi.e2e-spec.ts compares this document with the running service. */
const OWN_DOCUMENT = installedFile('openapi/kask.yaml');

/** Serves the OpenAPI document: our own, or the one that `openapi_spec` names. */
@Controller('openapi')
@Public()
export class OpenapiController {
  private readonly document: string;

  constructor({ openapi_spec, base_uri }: Settings) {
    this.document = withBaseUri(read(openapi_spec), base_uri);
  }

  @Get()
  @Header('Content-Type', 'application/x-yaml')
  serve(): string {
    return this.document;
  }
}

/** Our own document replaces a file that cannot be read. The settings have warned about that file. */
function read(file: string | undefined): string {
  try {
    return readFileSync(file ?? OWN_DOCUMENT, 'utf8');
  } catch {
    return readFileSync(OWN_DOCUMENT, 'utf8');
  }
}

/** Replaces `{{- .BaseURI -}}`, in any spacing that Go templates allow. A dash removes the white space on its side. */
export function withBaseUri(document: string, baseUri: string): string {
  return document.replace(/(?:\s*\{\{- |\{\{)\s*\.BaseURI\s*(?: -\}\}\s*|\}\})/g, () => baseUri);
}
