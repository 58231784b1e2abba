/** The tags of the two lists in OpenSSL's X509_CERT_AUX: a SEQUENCE, and `[0]`. */
const TAGS = { trust: 0x30, reject: 0xa0 };

/** The bit of a tag that marks nested elements. OpenSSL reads a list whether or not it has this bit. */
const CONSTRUCTED = 0x20;

/** A first length byte from this value on gives the number of length bytes (ITU-T X.690 section 8.1.3). */
const LONG_FORM = 0x80;

/** The trusted and the rejected purposes of a certificate: object identifiers, as DER in hex. */
type TrustSettings = Partial<Record<keyof typeof TAGS, string[]>>;

/**
 * Parses the bytes that follow the certificate in a `TRUSTED CERTIFICATE` block (X509_CERT_AUX in OpenSSL),
 * which X509Certificate validates but does not expose. Throws for a length that is not DER.
 */
export function parseTrustSettings(der: Buffer): TrustSettings {
  const [settings] = splitElements(der);
  const fields = settings ? splitElements(settings.content) : [];
  const readPurposes = (tag: number) => {
    const list = fields.find((field) => (field.tag | CONSTRUCTED) === tag);
    return list && splitElements(list.content).map(({ content }) => content.toString('hex'));
  };
  return { trust: readPurposes(TAGS.trust), reject: readPurposes(TAGS.reject) };
}

/** Splits consecutive DER elements, each of which is a tag, a length and the content. */
function splitElements(der: Buffer): { tag: number; content: Buffer }[] {
  if (der.length === 0) return [];
  const first = der.readUInt8(1);
  const start = first < LONG_FORM ? 2 : 2 + first - LONG_FORM;
  const end = start + (first < LONG_FORM ? first : der.readUIntBE(2, first - LONG_FORM));
  if (end > der.length) throw new RangeError('incomplete DER element');
  return [{ tag: der.readUInt8(0), content: der.subarray(start, end) }, ...splitElements(der.subarray(end))];
}
