import { Module } from '@nestjs/common';
import { DocsPageController } from './docs-page.controller.js';
import { OpenapiController } from './openapi.controller.js';

@Module({ controllers: [OpenapiController] })
export class DocsModule {}

/** Only imported if `docs_page` is on. */
@Module({ controllers: [DocsPageController] })
export class DocsPageModule {}
