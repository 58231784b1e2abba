import { Controller, Get } from '@nestjs/common';
import { RouteConstraints } from '@nestjs/platform-fastify';
import { Requires } from '../access/access.decorators.js';
import { RecentWrites, type Top } from './recent-writes.service.js';

@Controller('top')
export class TopController {
  constructor(private readonly writes: RecentWrites) {}

  @Get()
  @RouteConstraints({ port: 'management' })
  @Requires('metrics')
  show(): Top {
    return this.writes.top();
  }
}
