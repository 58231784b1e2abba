import { Module } from '@nestjs/common';
import { NamespacesModule } from '../namespaces/namespaces.module.js';
import { TopController } from './top.controller.js';

/** The routes with `@ServedOn('management')`. AppModule imports them only if there is a management port. */
@Module({ imports: [NamespacesModule], controllers: [TopController] })
export class ManagementModule {}
