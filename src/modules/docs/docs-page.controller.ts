import { readFileSync } from 'node:fs';
import { Controller, Get, Header } from '@nestjs/common';
import { Settings } from '../../config/settings.js';
import { Public } from '../access/access.decorators.js';
import { apiReference } from './api-reference.js';
import { OWN_DOCUMENT, withBaseUri } from './openapi.controller.js';

/** Allows no inline script or style, no other origin, and no form that the browser submits by itself. */
const CONTENT_SECURITY_POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; " +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/** Serves the page at /docs. */
@Controller('docs')
@Public()
export class DocsPageController {
  private readonly html: string;
  private readonly css = read('page.css');
  private readonly script = read('page.js');

  constructor({ base_uri }: Settings) {
    const reference = apiReference(readFileSync(OWN_DOCUMENT, 'utf8'));
    this.html = withBaseUri(
      read('page.html').replace('<!-- api-reference.ts -->', () => reference),
      base_uri,
    );
  }

  @Get()
  @Header('Content-Type', 'text/html; charset=utf-8')
  @Header('Content-Security-Policy', CONTENT_SECURITY_POLICY)
  @Header('Referrer-Policy', 'no-referrer')
  serveHtml(): string {
    return this.html;
  }

  @Get('page.css')
  @Header('Content-Type', 'text/css; charset=utf-8')
  serveCss(): string {
    return this.css;
  }

  @Get('page.js')
  @Header('Content-Type', 'text/javascript; charset=utf-8')
  serveScript(): string {
    return this.script;
  }
}

function read(name: string): string {
  return readFileSync(new URL(name, import.meta.url), 'utf8');
}
