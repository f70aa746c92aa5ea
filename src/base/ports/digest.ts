/** The interface through which modules without platform imports compute cryptographic hashes. */

/** An incremental SHA-256 computation. */
export interface Digest {
  add(bytes: Uint8Array): void;
  /** Returns the hash of all added bytes. Call it only once. */
  take(): Uint8Array;
}

export interface Sha256 {
  /** Starts an incremental computation. */
  (): Digest;
  /** Returns the hash of bytes, or of a text's UTF-8, in hexadecimal. For short input, this is faster. */
  hex(input: string | Uint8Array): string;
}
