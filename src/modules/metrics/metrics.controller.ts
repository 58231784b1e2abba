import { Controller, Get, Res } from '@nestjs/common';
import { PrometheusController } from '@willsoto/nestjs-prometheus';
import type { FastifyReply } from 'fastify';
import { ServedOn } from '../../http/routes/served-on.decorator.js';
import { Requires } from '../access/access.decorators.js';

/** Adds a port and a permission to the library's controller. PrometheusModule gives it the path /metrics. */
@Controller()
export class MetricsController extends PrometheusController {
  @Get()
  @ServedOn('management-or-main')
  @Requires('metrics')
  override index(@Res({ passthrough: true }) reply: FastifyReply): Promise<string> {
    return super.index(reply);
  }
}
