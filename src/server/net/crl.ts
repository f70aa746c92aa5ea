/**
 * Certificate revocation lists (CRLs), in PEM or DER.
 *
 * A certificate is revoked if a list from its issuer contains its serial number. (etcd compares
 * only the number.) The operator supplies the file, so its signatures are not checked. An expired
 * list stays in use. This differs from OpenSSL, which rejects every client once the list has
 * expired.
 *
 * Source: RFC 5280, §4.1 and §5.1. Not supported: indirect lists, which one CA issues for another.
 */
import { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";

interface RevocationList {
  /** The attributes of the CA's name. */
  readonly issuer: readonly string[];
  /** Serial numbers in hexadecimal digits, without leading zeros. */
  readonly serials: ReadonlySet<string>;
  /** When the CA is due to publish the next revocation list, in ms since the Unix epoch. */
  readonly nextUpdateMs: number;
}

export interface Revocations {
  /** The trusted certificates at which a chain ends. */
  readonly roots: readonly X509Certificate[];
  readonly lists: readonly RevocationList[];
  /** The earliest `nextUpdateMs` of the lists. */
  readonly nextUpdateMs: number;
}

interface Value {
  readonly tag: number;
  readonly content: Buffer;
}

const TAG = { integer: 0x02, sequence: 0x30, utcTime: 0x17, generalizedTime: 0x18 } as const;

/** Parses all lists in a file. Throws `Error` if there is none or if a list is malformed. */
export function readRevocations(file: Buffer, trusted: readonly X509Certificate[]): Revocations {
  const blocks = file.toString("latin1").matchAll(/-BEGIN X509 CRL-+([^-]+)-+END/g);
  const lists = [...blocks].map(([, base64 = ""]) => Buffer.from(base64, "base64"));
  const read = (lists.length > 0 ? lists : [file]).map(readList);
  return {
    roots: trusted.filter(({ subject, issuer }) => subject === issuer),
    lists: read,
    nextUpdateMs: Math.min(...read.map(({ nextUpdateMs }) => nextUpdateMs)),
  };
}

/** Returns whether any certificate in the client's chain is revoked, or cannot be checked. */
export function isRevoked(socket: TLSSocket, { lists, roots }: Revocations): boolean {
  let certificate = socket.getPeerCertificate(true) as PeerCertificate | undefined;
  const seen = new Set<PeerCertificate>();
  while (certificate !== undefined && !seen.has(certificate)) {
    seen.add(certificate);
    // A certificate without a serial number cannot be checked, so treat it as revoked.
    if (certificate.serialNumber === undefined) return true;
    const serial = normalizeSerial(certificate.serialNumber);
    for (const { issuer, serials } of lists)
      if (serials.has(serial) && mayBeIssuedBy(certificate, issuer)) return true;
    certificate = (certificate as { issuerCertificate?: PeerCertificate }).issuerCertificate;
  }
  return !leadsToRoot([...seen], roots);
}

/**
 * Node links a client's certificates by their names, so its chain may not be the one that OpenSSL
 * verified. A client could hide a revoked issuer behind a decoy with the same name.
 */
function leadsToRoot(
  chain: readonly PeerCertificate[],
  roots: readonly X509Certificate[],
): boolean {
  try {
    let child: X509Certificate | undefined;
    for (const { raw } of chain) {
      const each = new X509Certificate(raw);
      if (child !== undefined && !(each.ca && child.verify(each.publicKey))) return false;
      if (roots.some(({ publicKey }) => each.verify(publicKey))) return true;
      child = each;
    }
  } catch {
    // A decoy may have an unreadable key.
  }
  return false;
}

/**
 * Returns false only if the certificate is clearly from another CA. A tool that writes a list may
 * reorder or omit attributes of the CA's name, and that must not admit a revoked client.
 */
function mayBeIssuedBy({ raw }: PeerCertificate, issuer: readonly string[]): boolean {
  try {
    const [signed] = parseValues(sequence(parseValues(raw)[0]));
    // The first two sequences are the algorithm and the issuer.
    const [, name] = parseValues(sequence(signed)).filter(({ tag }) => tag === TAG.sequence);
    const attributes = parseName(name);
    return issuer.every((each) => attributes.includes(each));
  } catch {
    return true;
  }
}

/**
 * Returns a name's attributes as `type=value`. Values keep only visible ASCII, in lower case, so
 * that the choice of string type does not matter.
 */
function parseName(name: Value | undefined): readonly string[] {
  const attributes = parseValues(sequence(name)).flatMap(({ content }) => parseValues(content));
  return attributes.map((attribute) => {
    const [type, value] = parseValues(sequence(attribute));
    if (type === undefined || value === undefined) throw notAList();
    const text = value.content.toString("latin1").replace(/[^!-~]/g, "");
    return `${type.content.toString("hex")}=${text.toLowerCase()}`;
  });
}

function readList(der: Buffer): RevocationList {
  const [list] = parseValues(der);
  const [signed] = parseValues(sequence(list));
  const fields = parseValues(sequence(signed));
  // The fields are: version (optional), algorithm, issuer, this update, next update (optional),
  // revoked certificates (optional).
  const updated = fields.findIndex(isTime);
  if (updated < 0) throw notAList();
  const next = fields[updated + 1];
  const hasNext = next !== undefined && isTime(next);
  const revoked = fields[updated + (hasNext ? 2 : 1)];
  const entries = revoked?.tag === TAG.sequence ? parseValues(revoked.content) : [];
  return {
    issuer: parseName(fields[updated - 1]),
    serials: new Set(
      entries.map((entry) => {
        const [serial] = parseValues(sequence(entry));
        if (serial?.tag !== TAG.integer) throw notAList();
        return normalizeSerial(serial.content.toString("hex"));
      }),
    ),
    nextUpdateMs: hasNext ? parseTime(next) : Infinity,
  };
}

/** Parses consecutive DER values. */
function parseValues(der: Buffer): readonly Value[] {
  const values: Value[] = [];
  for (let at = 0; at < der.length;) {
    const tag = der[at] as number;
    let length = der[at + 1] ?? Infinity;
    at += 2;
    if (length >= 0x80 && length < Infinity) {
      const bytes = length - 0x80;
      if (bytes < 1 || bytes > 4 || at + bytes > der.length) throw notAList();
      length = der.readUIntBE(at, bytes);
      at += bytes;
    }
    if (at + length > der.length) throw notAList();
    values.push({ tag, content: der.subarray(at, at + length) });
    at += length;
  }
  return values;
}

function sequence(value: Value | undefined): Buffer {
  if (value?.tag !== TAG.sequence) throw notAList();
  return value.content;
}

function isTime({ tag }: Value): boolean {
  return tag === TAG.utcTime || tag === TAG.generalizedTime;
}

/** Parses `YYMMDDHHMMSSZ` (years 1950 to 2049) or `YYYYMMDDHHMMSSZ`. */
function parseTime({ tag, content }: Value): number {
  const text = content.toString("latin1");
  const century = Number(text.slice(0, 2)) < 50 ? "20" : "19";
  const digits = tag === TAG.utcTime ? century + text : text;
  return Date.parse(
    digits.replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/, "$1-$2-$3T$4:$5:$6Z"),
  );
}

function normalizeSerial(serial: string): string {
  return serial.toUpperCase().replace(/^0+/, "");
}

function notAList(): Error {
  return new Error("the revocation list is not a CRL in PEM or DER format");
}
