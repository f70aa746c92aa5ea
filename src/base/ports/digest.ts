/** The interface through which modules without platform imports compute cryptographic hashes. */

/** An incremental SHA-256 computation. */
export interface Digest {
  add(bytes: Uint8Array): void;
  /** Returns the hash of all added bytes. Call it only once. */
  take(): Uint8Array;
}

/** Starts a SHA-256 computation. */
export type Sha256 = () => Digest;
