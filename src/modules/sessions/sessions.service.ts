import { Injectable } from '@nestjs/common';
import { Problem } from '../../http/problems/problem.js';
import type { Namespace } from '../namespaces/namespaces.js';
import type { DeleteOutcome, Session } from '../storage/session-store.js';
import type { RequestTrace } from '../tracing/request-trace.js';

const NOT_FOUND = new Problem('not_found');

/** The session of a request. */
export interface SessionAddress {
  /** The decoded session key. It is a credential, so no log, metric, trace or error may contain it. */
  readonly key: string;
  readonly namespace: Namespace;
  readonly trace?: RequestTrace;
}

export interface Deletion {
  /** Whether the delete closes the key, so that writes to it have no effect for some hours (ADR 0023). */
  readonly isFinal: boolean;
}

export interface Renewal {
  /** 0 means that the session never expires. */
  readonly ttlSeconds: number;
}

export interface Write extends Renewal {
  readonly value: Buffer;
}

/**
 * Reads and writes sessions, with the limits, encryption and table of their namespace. Rejects with a Problem for an absent
 * session (404) or an exceeded limit (429), and with a StorageError if the storage fails.
 */
@Injectable()
export class SessionsService {
  async read({ namespace, key, trace }: SessionAddress): Promise<Session> {
    return found(await namespace.get(key, { trace }));
  }

  write({ namespace, key, trace }: SessionAddress, { value, ttlSeconds }: Write): Promise<void> {
    return namespace.set(key, value, { ttlSeconds, trace });
  }

  /** Gives a session a new TTL (ADR 0013). */
  async renew({ namespace, key, trace }: SessionAddress, { ttlSeconds }: Renewal): Promise<Session> {
    return found(await namespace.renew(key, { ttlSeconds, trace }));
  }

  /** Resolves for an absent session too. A delete is pending until every datacenter has acknowledged it. */
  delete({ namespace, key, trace }: SessionAddress, { isFinal }: Deletion): Promise<DeleteOutcome> {
    return namespace.delete(key, { isFinal, trace });
  }
}

function found(session: Session | undefined): Session {
  if (!session) throw NOT_FOUND;
  return session;
}
