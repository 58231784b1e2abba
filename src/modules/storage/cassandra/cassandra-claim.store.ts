import { hash } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { type Claim, ClaimStore } from '../claim.store.js';
import type { RequestContext } from '../request-context.service.js';
import { type Row, rowId } from '../session.store.js';
import { CassandraMetadataStore } from './cassandra-metadata.store.js';

/** The part of a claim that is stored as JSON. */
type ClaimValue = Omit<Claim, 'row' | 'slot' | 'ttlSeconds'>;

/** Stores claims in the metadata table: a list for each lock, and an item for each slot. */
@Injectable()
export class CassandraClaimStore extends ClaimStore {
  constructor(private readonly metadata: CassandraMetadataStore) {
    super();
  }

  async list(row: Row, context: RequestContext): Promise<Claim[]> {
    const items = await this.metadata.list({ key: lockKey(row) }, context);
    return items.map(({ name, value, ttlSeconds }) => ({
      ...(JSON.parse(String(value)) as ClaimValue),
      row,
      slot: name,
      ttlSeconds,
    }));
  }

  put({ row, slot: name, ttlSeconds, ...claim }: Claim, context: RequestContext): Promise<void> {
    const value = Buffer.from(JSON.stringify(claim));
    return this.metadata.put({ key: lockKey(row), name, value, version: claim.version, ttlSeconds }, context);
  }

  remove(claim: Claim, context: RequestContext): Promise<void> {
    return this.metadata.remove([{ ...claim, key: lockKey(claim.row), name: claim.slot }], context);
  }
}

/** The key is a hash of the session's row, and so reveals no more than the row does. */
function lockKey(row: Row): string {
  return `lock:${hash('sha256', rowId(row), 'base64url')}`;
}
