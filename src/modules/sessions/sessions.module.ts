import { Controller, Module } from '@nestjs/common';
import { MetadataScanner, Reflector } from '@nestjs/core';
import { RouteConfig } from '@nestjs/platform-fastify';
import { BaseUrisService } from '../../http/base-uris.service.js';
import { HttpServerModule } from '../../http/http-server.module.js';
import { AccessModule } from '../access/access.module.js';
import { NamespacesModule } from '../namespaces/namespaces.module.js';
import { RequestsModule } from '../requests/requests.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { BufferBudgetService } from './buffer-budget.service.js';
import { RequestBodiesService } from './request-bodies.service.js';
import { SessionHooksService } from './session-hooks.service.js';
import { SessionsController } from './sessions.controller.js';
import { SessionsService } from './sessions.service.js';

@Module({
  imports: [HttpServerModule, AccessModule, NamespacesModule, StorageModule, RequestsModule],
  controllers: [SessionsController],
  providers: [SessionsService, SessionHooksService, RequestBodiesService, BufferBudgetService],
  exports: [SessionsService],
})
export class SessionsModule {
  /** The paths come from the settings, so the decorator is applied here. Nest reads it later, in `app.init()`. */
  constructor(baseUris: BaseUrisService, reflector: Reflector) {
    Controller([...baseUris.all])(SessionsController);
    // The adapter refuses the start if a route with this mark would skip SessionHooksService.
    for (const name of new MetadataScanner().getAllMethodNames(SessionsController.prototype)) {
      const handler = Reflect.get(SessionsController.prototype, name) as () => unknown;
      RouteConfig({ ...reflector.get<object>(RouteConfig({}).KEY, handler), isForSession: true })(handler);
    }
  }
}
