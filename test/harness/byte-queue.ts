/**
 * Bytes that have arrived in chunks and are not taken yet. The capacity doubles, because `Buffer.concat` for
 * each chunk would copy gigabytes for one large value.
 */
export class ByteQueue {
  private buffer = Buffer.alloc(0);
  private start = 0;
  private end = 0;

  get bytes(): Buffer {
    return this.buffer.subarray(this.start, this.end);
  }

  append(chunk: Buffer): void {
    if (this.end + chunk.length > this.buffer.length) {
      const { bytes } = this;
      this.buffer = Buffer.concat([bytes], 2 * (bytes.length + chunk.length));
      [this.start, this.end] = [0, bytes.length];
    }
    this.end += chunk.copy(this.buffer, this.end);
  }

  /** Removes and returns at most `count` bytes from the front. */
  take(count: number): Buffer {
    const taken = this.bytes.subarray(0, count);
    this.start += taken.length;
    return taken;
  }
}
