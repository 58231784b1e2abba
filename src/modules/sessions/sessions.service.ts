import { Injectable } from '@nestjs/common';
import { Problem } from '../../http/problem.js';
import { type Namespace, Namespaces } from '../namespaces/namespaces.js';
import type { Condition, Session } from '../storage/session-store.js';
import type { RequestTrace } from '../tracing/request-trace.js';
import { entityTagOf, PRECONDITION_FAILED } from './preconditions.js';

const NOT_FOUND = new Problem('not_found');

/** The session of a request. */
export interface SessionAddress {
  /** Decoded. It is a credential, so no log, metric, trace or error may contain it. */
  readonly key: string;
  readonly namespace: Namespace;
  readonly trace?: RequestTrace;
}

export interface Deletion {
  readonly condition?: Condition;
}

export interface Renewal extends Deletion {
  /** 0 means that the session never expires. */
  readonly ttlSeconds: number;
}

export interface Write extends Renewal {
  readonly value: Buffer;
}

export interface TaggedSession extends Session {
  readonly etag: string;
}

/**
 * Reads and writes sessions, with the limits, encryption and table of their namespace. Rejects with a Problem for an absent
 * session (404), an unmet condition (412) or an exceeded limit (429), and with a StorageError if the storage fails.
 */
@Injectable()
export class SessionsService {
  constructor(private readonly namespaces: Namespaces) {}

  /** `baseUri` is the one in the path of the request. */
  namespaceOf(baseUri: string, key: string): Namespace {
    return this.namespaces.of(baseUri, key);
  }

  async read({ namespace, key, trace }: SessionAddress): Promise<TaggedSession> {
    return found(await namespace.get(key, { trace }));
  }

  /** Resolves with the entity tag of the value. */
  async write({ namespace, key, trace }: SessionAddress, write: Write): Promise<string> {
    const { value, ttlSeconds, condition } = write;
    const { outcome } = await namespace.set(key, value, { ttlSeconds, condition, trace });
    if (outcome === 'unmet') throw PRECONDITION_FAILED;
    return entityTagOf(value);
  }

  /** Gives a session a new TTL (ADR 0013). */
  async renew({ namespace, key, trace }: SessionAddress, renewal: Renewal): Promise<TaggedSession> {
    const { outcome, session } = await namespace.renew(key, { ...renewal, trace });
    if (outcome === 'unmet') throw PRECONDITION_FAILED;
    return found(session);
  }

  /** Resolves for an absent session too. A delete is pending until every datacenter has acknowledged it. */
  async delete(
    { namespace, key, trace }: SessionAddress,
    { condition }: Deletion,
  ): Promise<'deleted' | 'pending'> {
    const { outcome } = await namespace.delete(key, { condition, trace });
    if (outcome === 'unmet') throw PRECONDITION_FAILED;
    return outcome === 'pending' ? 'pending' : 'deleted';
  }
}

function found(session: Session | undefined): TaggedSession {
  if (!session) throw NOT_FOUND;
  return { value: session.value, ttlSeconds: session.ttlSeconds, etag: entityTagOf(session.value) };
}
