/** Encodes the values of a test certificate in DER (ITU-T X.690). */

export const TAGS = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  null: 0x05,
  objectIdentifier: 0x06,
  utf8String: 0x0c,
  utcTime: 0x17,
  sequence: 0x30,
  set: 0x31,
};

export const TRUE = element(TAGS.boolean, Buffer.of(0xff));

export function element(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const long = digits(content.length, 256);
  const length = content.length < 0x80 ? [content.length] : [0x80 + long.length, ...long];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}

export function sequence(...parts: Buffer[]): Buffer {
  return element(TAGS.sequence, ...parts);
}

/** Encodes an identifier such as `2.5.4.3` (section 8.19). */
export function objectIdentifier(dotted: string): Buffer {
  const [first = 0, second = 0, ...others] = dotted.split('.').map(Number);
  const bytes = [first * 40 + second, ...others].flatMap((number) =>
    digits(number, 128).map((digit, index, all) => (index < all.length - 1 ? 0x80 + digit : digit)),
  );
  return element(TAGS.objectIdentifier, Buffer.from(bytes));
}

/** Encodes a time before 2050 as `YYMMDDHHMMSSZ` (RFC 5280 section 4.1.2.5.1). */
export function utcTime(date: Date): Buffer {
  return element(TAGS.utcTime, Buffer.from(`${date.toISOString().replace(/\D/g, '').slice(2, 14)}Z`));
}

/** Returns the digits of a number, the most significant first. */
function digits(number: number, base: number): number[] {
  return number < base ? [number] : [...digits(Math.floor(number / base), base), number % base];
}
