// @ts-expect-error: the driver declares no types for its internals
import StreamIdStack from 'cassandra-driver/lib/stream-id-stack.js';

interface StreamIds {
  inUse: number;
  pop: (this: StreamIds) => number | null;
}

const streamIds = (StreamIdStack as { prototype: StreamIds }).prototype;
const { pop } = streamIds;

/**
 * Makes the driver send no request on stream 0. If a request has waited too long, Cassandra reports it on
 * that stream, whatever the stream of the request was (CASSANDRA-21508). The driver would take the error for
 * the answer to another request, and the real answer to that one for the answer to a third.
 * Internal of the driver: `pop` in lib/stream-id-stack.js. Test: driver-streams.spec.ts, "sends nothing on
 * stream 0".
 */
streamIds.pop = function (): number | null {
  let id = pop.call(this);
  // This is a loop, because each error on stream 0 makes the driver put the id 0 on its stack of free ids
  // once more.
  while (id === 0) {
    this.inUse--;
    id = pop.call(this);
  }
  return id;
};
