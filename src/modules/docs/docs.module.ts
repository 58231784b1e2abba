import { Module } from '@nestjs/common';
import { HttpServerModule } from '../../http/http-server.module.js';
import { DocsPageController } from './docs-page.controller.js';
import { OpenapiController } from './openapi.controller.js';

@Module({ imports: [HttpServerModule], controllers: [OpenapiController] })
export class DocsModule {}

/** Serves Swagger UI. AppModule imports this module only if `docs_page` is on. */
@Module({ controllers: [DocsPageController] })
export class DocsPageModule {}
