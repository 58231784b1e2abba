import { Module } from '@nestjs/common';
import { makeCounterProvider } from '@willsoto/nestjs-prometheus';
import { ReloadModule } from '../config/reload/reload.module.js';
import { HttpServerModule } from './http-server.module.js';
import { ServerTlsService } from './server/tls/server-tls.service.js';

const reloadsMetric = makeCounterProvider({
  name: 'kask_tls_reloads_total',
  help: 'Reloads of changed TLS files, by result',
  labelNames: ['result'],
});

/** Only imported if the settings have a section `tls`. */
@Module({ imports: [HttpServerModule, ReloadModule], providers: [ServerTlsService, reloadsMetric] })
export class TlsModule {}
