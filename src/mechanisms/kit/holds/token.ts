/**
 * Fencing tokens. A token is the revision at which a lock was acquired, plus a fixed offset called
 * the token base.
 *
 * The offset is the store's creation time in microseconds, so tokens keep growing after a move to a
 * new store (SEL-6).
 *
 * Source: Burrows, Chubby (OSDI 2006) §2.4.
 */
import type { Tx } from "../../../contract/procedure.ts";

declare const tokenBrand: unique symbol;
/**
 * A safe integer that grows with each new holder. A resource that rejects lower tokens is safe from
 * former holders.
 */
export type FencingToken = number & { readonly [tokenBrand]: "token" };

/**
 * Returns the offset that is added to a revision to form a fencing token. It is 0 for keys shared
 * with etcd programs, which use the plain revision as the token.
 */
export function tokenBase(tx: Tx, sharedWithEtcd = false): number {
  return sharedWithEtcd ? 0 : tx.tokenBase;
}

/** Returns the fencing token for a lock or claim that was acquired at `revision`. */
export function fencingToken(base: number, revision: number): FencingToken {
  return (base + revision) as FencingToken;
}
