/**
 * The password hashing port. Hashing is deliberately slow and memory-intensive, so it is
 * asynchronous and its concurrency is limited. Only hashes are stored, never plaintext passwords.
 *
 * A hash includes its parameters, in the PHC string format: `$scrypt$ln=14,r=8,p=1$<salt>$<hash>`.
 * The salt and the hash are unpadded base64. A client that adds a user can supply the hash. The
 * cost parameter is therefore capped, so that the client cannot make logins arbitrarily expensive.
 */
import type { Client } from "./network.ts";

/** Hashes and verifies passwords. Both methods throw OVERLOADED if too many calls are queued. */
export interface Passwords {
  /** Hashes `password` with a new salt. */
  hash(password: string): Promise<string>;
  /**
   * Reports whether `password` matches `hash`. If `hash` is undefined, the check takes as long as
   * it would with a real hash. Repeated failures of one `login` slow down its checks.
   */
  matches(password: string, hash: string | undefined, login?: Login): Promise<boolean>;
}

/** The client that a password comes from, and the user that it is for. */
export interface Login {
  readonly client: Pick<Client, "address" | "isClosed">;
  readonly name: string;
}

/** A parsed password hash. */
export interface PasswordHash {
  /** Binary logarithm of scrypt's N. */
  readonly logN: number;
  readonly salt: string;
  readonly hash: string;
}

/** Caps scrypt's memory use, which is 128 · 8 · 2^logN bytes. */
const LOG_N_MAX = 15;
const FORM = /^\$scrypt\$ln=(\d{1,2}),r=8,p=1\$([A-Za-z0-9+/]{22,44})\$([A-Za-z0-9+/]{43})$/;

/** Parses a hash. Returns undefined if its format or cost is not supported. */
export function parsePasswordHash(text: string): PasswordHash | undefined {
  const [, logN, salt, hash] = FORM.exec(text) ?? [];
  if (salt === undefined || hash === undefined || !(Number(logN) <= LOG_N_MAX)) return undefined;
  return Number(logN) < 1 ? undefined : { logN: Number(logN), salt, hash };
}
