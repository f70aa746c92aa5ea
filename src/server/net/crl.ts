/**
 * Certificate revocation lists (CRLs), in PEM or DER.
 *
 * As in etcd, a certificate is revoked if a list names its serial number. The file is the operator's: signatures of lists
 * are not checked, and an old list still counts. OpenSSL would refuse every client once the list is out of date.
 * Source: RFC 5280, §5.1.
 */
import type { PeerCertificate, TLSSocket } from "node:tls";

export interface Revocations {
  /** Serial numbers in hexadecimal digits, without leading zeros. */
  readonly serials: ReadonlySet<string>;
  /** When a newer list should have been issued, ms since 1970. */
  readonly nextUpdateMs: number;
}

interface Value {
  readonly tag: number;
  readonly content: Buffer;
}

const TAG = { integer: 0x02, sequence: 0x30, utcTime: 0x17, generalizedTime: 0x18 } as const;

/** Reads all lists of a file. Throws `Error` if it holds none, or a damaged one. */
export function readRevocations(file: Buffer): Revocations {
  const blocks = file.toString("latin1").matchAll(/-BEGIN X509 CRL-+([^-]+)-+END/g);
  const lists = [...blocks].map(([, base64 = ""]) => Buffer.from(base64, "base64"));
  const read = (lists.length > 0 ? lists : [file]).map(readList);
  return {
    serials: new Set(read.flatMap(({ serials }) => serials)),
    nextUpdateMs: Math.min(...read.map(({ nextUpdateMs }) => nextUpdateMs)),
  };
}

/** Whether the client of `socket` has shown a revoked certificate, or a revoked issuer of it. */
export function isRevoked(socket: TLSSocket, { serials }: Revocations): boolean {
  let certificate = socket.getPeerCertificate(true) as PeerCertificate | undefined;
  const seen = new Set<PeerCertificate>();
  while (certificate !== undefined && !seen.has(certificate)) {
    seen.add(certificate);
    // Without a serial number nothing says that it is not revoked.
    if (certificate.serialNumber === undefined) return true;
    if (serials.has(plain(certificate.serialNumber))) return true;
    certificate = (certificate as { issuerCertificate?: PeerCertificate }).issuerCertificate;
  }
  return false;
}

function readList(der: Buffer): {
  readonly serials: readonly string[];
  readonly nextUpdateMs: number;
} {
  const [list] = valuesOf(der);
  const [signed] = valuesOf(sequence(list));
  const fields = valuesOf(sequence(signed));
  // Version (optional), algorithm, issuer, this update, next update (optional), revoked certificates (optional).
  const updated = fields.findIndex(isTime);
  if (updated < 0) throw notAList();
  const next = fields[updated + 1];
  const hasNext = next !== undefined && isTime(next);
  const revoked = fields[updated + (hasNext ? 2 : 1)];
  const entries = revoked?.tag === TAG.sequence ? valuesOf(revoked.content) : [];
  return {
    serials: entries.map((entry) => {
      const [serial] = valuesOf(sequence(entry));
      if (serial?.tag !== TAG.integer) throw notAList();
      return plain(serial.content.toString("hex"));
    }),
    nextUpdateMs: hasNext ? timeOf(next) : Infinity,
  };
}

/** The values that stand one after the other in `der`. */
function valuesOf(der: Buffer): readonly Value[] {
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

/** `YYMMDDHHMMSSZ`, of 1950 to 2049, or with four digits of the year. */
function timeOf({ tag, content }: Value): number {
  const text = content.toString("latin1");
  const century = Number(text.slice(0, 2)) < 50 ? "20" : "19";
  const digits = tag === TAG.utcTime ? century + text : text;
  return Date.parse(
    digits.replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/, "$1-$2-$3T$4:$5:$6Z"),
  );
}

function plain(serial: string): string {
  return serial.toUpperCase().replace(/^0+/, "");
}

function notAList(): Error {
  return new Error("the revocation list is no CRL in PEM or DER");
}
