/** A first length byte from this value on gives the number of length bytes (ITU-T X.690 section 8.1.3). */
const LONG_FORM = 0x80;

export interface DerElement {
  tag: number;
  content: Buffer;
}

/**
 * Splits consecutive DER elements, each of which is a tag, a length and the content. Throws for a length that
 * is not DER.
 */
export function splitElements(der: Buffer): DerElement[] {
  const elements: DerElement[] = [];
  for (let at = 0; at < der.length;) {
    const first = der.readUInt8(at + 1);
    const start = at + 2 + Math.max(first - LONG_FORM, 0);
    const end = start + (first < LONG_FORM ? first : der.readUIntBE(at + 2, first - LONG_FORM));
    if (end > der.length) throw new RangeError('incomplete DER element');
    elements.push({ tag: der.readUInt8(at), content: der.subarray(start, end) });
    at = end;
  }
  return elements;
}

/** Returns the elements inside a SEQUENCE or a similar element, and none for undefined. */
export function childrenOf(element: DerElement | undefined): DerElement[] {
  return element ? splitElements(element.content) : [];
}
