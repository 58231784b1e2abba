import { Controller, Delete, Get, Head, HttpCode, HttpStatus, Patch, Post, Put, Res } from '@nestjs/common';
import type { FastifyReply } from 'fastify';
import { PROBLEM_TYPES } from '../../http/problem.js';
import { BaseUri, SESSIONS_PATH } from '../../http/request-target.js';
import { Requires } from '../access/access.decorators.js';
import { BufferBudget, TOO_MANY_VALUES } from './buffer-budget.js';
import { isNotModified } from './preconditions.js';
import { Session } from './session.decorator.js';
import { DeletionPipe, Parsed, RenewalPipe, TTL_HEADER, WritePipe } from './session.pipes.js';
import {
  type Deletion,
  type Renewal,
  type SessionAddress,
  SessionsService,
  type Write,
} from './sessions.service.js';

/** Has the members of a problem document, but not the media type or the status of an error (ADR 0017). */
const DELETE_PENDING = {
  type: `${PROBLEM_TYPES}delete_pending`,
  title: 'Delete pending',
  detail:
    'The session is deleted in this datacenter. The service repeats the delete until all have acknowledged it',
};

/** Serves the sessions under every `base_uri`: Fastify rewrites each of them to SESSIONS_PATH. */
@Controller(SESSIONS_PATH)
export class SessionsController {
  constructor(
    private readonly sessions: SessionsService,
    private readonly buffers: BufferBudget,
    private readonly baseUri: BaseUri,
  ) {}

  /** The route that Fastify derives from GET would send `Content-Length: 0` with a 304. */
  @Head(':key')
  @Requires('read')
  head(
    @Session() session: SessionAddress,
    @Res({ passthrough: true }) reply: FastifyReply,
  ): Promise<Buffer | void> {
    return this.read(session, reply);
  }

  @Get(':key')
  @Requires('read')
  async read(
    @Session() session: SessionAddress,
    @Res({ passthrough: true }) reply: FastifyReply,
  ): Promise<Buffer | void> {
    const { value, etag, ttlSeconds } = await this.sessions.read(session);
    const isUnchanged = isNotModified(reply.request.headers, etag);
    if (!isUnchanged && !this.buffers.reserve(reply, value.length)) throw TOO_MANY_VALUES;
    reply.headers({ etag, [TTL_HEADER]: ttlSeconds });
    return isUnchanged ? void reply.status(HttpStatus.NOT_MODIFIED) : value;
  }

  @Post(':key')
  @Requires('write')
  async write(
    @Session() session: SessionAddress,
    @Parsed(WritePipe) write: Write,
    @Res({ passthrough: true }) reply: FastifyReply,
  ): Promise<void> {
    reply.header('etag', await this.sessions.write(session, write));
  }

  /** MediaWiki writes with PUT by default. */
  @Put(':key')
  @Requires('write')
  @HttpCode(HttpStatus.CREATED)
  put(
    @Session() session: SessionAddress,
    @Parsed(WritePipe) write: Write,
    @Res({ passthrough: true }) reply: FastifyReply,
  ): Promise<void> {
    return this.write(session, write, reply);
  }

  @Patch(':key')
  @Requires('write')
  @HttpCode(HttpStatus.NO_CONTENT)
  async renew(
    @Session() session: SessionAddress,
    @Parsed(RenewalPipe) renewal: Renewal,
    @Res({ passthrough: true }) reply: FastifyReply,
  ): Promise<void> {
    const { etag, ttlSeconds } = await this.sessions.renew(session, renewal);
    reply.headers({ etag, [TTL_HEADER]: ttlSeconds });
  }

  @Delete(':key')
  @Requires('delete')
  @HttpCode(HttpStatus.NO_CONTENT)
  async delete(
    @Session() session: SessionAddress,
    @Parsed(DeletionPipe) deletion: Deletion,
    @Res({ passthrough: true }) reply: FastifyReply,
  ): Promise<Buffer | void> {
    if ((await this.sessions.delete(session, deletion)) === 'deleted') return;
    const instance = this.baseUri.instanceOf(reply.request.originalUrl);
    reply.status(HttpStatus.ACCEPTED).type('application/json');
    return Buffer.from(`${JSON.stringify({ ...DELETE_PENDING, instance })}\n`);
  }
}
