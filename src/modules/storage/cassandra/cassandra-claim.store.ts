import { hash } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import type { types } from 'cassandra-driver';
import { metadataTable } from '../../../config/namespaces/namespaces.js';
import { Settings } from '../../../config/settings.js';
import { type Claim, ClaimStore, TableMissingError } from '../claim.store.js';
import type { RequestContext } from '../request-context.service.js';
import { type Row, rowId } from '../session.store.js';
import { CassandraService } from './cassandra.service.js';
import { isUnusableTable } from './errors/classification.js';
import { type MetadataStatements, metadataStatements } from './statements/metadata-statements.js';
import type { BoundStatement } from './statements/statements.js';

/** The part of a claim that is stored as JSON in the column `value`. */
type ClaimValue = Omit<Claim, 'row' | 'slot' | 'ttlSeconds'>;

/**
 * Stores claims in the metadata table: a partition for each lock, and a row for each slot. A claim is written
 * and deleted with its version as the timestamp. A delete wins a tie, so it also removes a hedged write that
 * arrives later, but never the next claim in the slot.
 */
@Injectable()
export class CassandraClaimStore extends ClaimStore {
  private readonly table: string;
  private readonly statements: MetadataStatements;

  constructor(
    private readonly cassandra: CassandraService,
    settings: Settings,
  ) {
    super();
    this.table = metadataTable(settings);
    this.statements = metadataStatements(this.table);
  }

  async list(row: Row, context: RequestContext): Promise<Claim[]> {
    const items = await this.run(row, { statement: this.statements.listItems, values: [] }, context);
    return items.map(({ item, value, ttl }) => ({
      ...(JSON.parse(String(value)) as ClaimValue),
      row,
      slot: item as string,
      ttlSeconds: ttl as number,
    }));
  }

  async put({ row, slot, ttlSeconds, ...value }: Claim, context: RequestContext): Promise<void> {
    const values = [slot, Buffer.from(JSON.stringify(value)), ttlSeconds];
    await this.run(row, { statement: this.statements.setItem, values, timestamp: value.version }, context);
  }

  async remove({ row, slot, version: timestamp }: Claim, context: RequestContext): Promise<void> {
    await this.run(row, { statement: this.statements.deleteItem, values: [slot], timestamp }, context);
  }

  /**
   * Executes a statement for the lock of a session. `values` follow the partition key. That key is a hash of
   * the session's row, and so reveals no more than the row does.
   */
  private async run(
    row: Row,
    { values, ...request }: Omit<BoundStatement, 'key'>,
    context: RequestContext,
  ): Promise<types.Row[]> {
    const key = `lock:${hash('sha256', rowId(row), 'base64url')}`;
    try {
      return await this.cassandra.runBound(
        this.table,
        { ...request, key, values: [key, ...values] },
        context,
      );
    } catch (error) {
      throw isUnusableTable(error) ? new TableMissingError(error.detail) : error;
    }
  }
}
