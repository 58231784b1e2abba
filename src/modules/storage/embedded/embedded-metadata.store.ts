import { Injectable } from '@nestjs/common';
import { type Item, type ItemRange, MetadataStore } from '../metadata.store.js';
import type { RequestContext } from '../request-context.service.js';
import { Database } from './database.js';
import { EmbeddedSessionStore } from './embedded-session.store.js';
import { itemRow, statements } from './statements.js';

/** A stored value begins with the version of its item, as a big-endian double. */
const VERSION_BYTES = 8;

/** Stores each item in a row of its own. As with sessions, the write whose request has arrived later wins. */
@Injectable()
export class EmbeddedMetadataStore extends MetadataStore {
  constructor(
    private readonly database: Database,
    private readonly store: EmbeddedSessionStore,
  ) {
    super();
  }

  list({ key, after = '', limit = -1 }: ItemRange): Promise<Item[]> {
    return Promise.try(() => {
      const items: Item[] = [];
      this.database.scan(statements.listItems(key, after, limit), ({ key: rowKey, value, ttlSeconds }) => {
        const [name, version] = [rowKey.slice(key.length + 1), value.readDoubleBE()];
        items.push({ key, name, value: value.subarray(VERSION_BYTES), version, ttlSeconds });
      });
      return items;
    });
  }

  put(item: Item, context: RequestContext): Promise<void> {
    const stored = Buffer.concat([Buffer.alloc(VERSION_BYTES), item.value]);
    stored.writeDoubleBE(item.version);
    return this.store.set(itemRow(item), stored, { ...context, ttlSeconds: item.ttlSeconds });
  }

  async remove(items: readonly Omit<Item, 'value'>[], context: RequestContext): Promise<void> {
    const [row, ...alsoDelete] = items.map(itemRow);
    await this.store.delete(row!, { ...context, alsoDelete });
  }
}
