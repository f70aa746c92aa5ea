/**
 * How a store that has lost writes is recognised. A failover or a restore can take a store back to
 * an earlier state. What a client has read may then be untrue.
 *
 * Invariants:
 * - I1 A store that may have lost writes skips revisions, or gets a new token base. So a lost
 *   revision stays recognisable, however many commits follow.
 * - I2 A client raises `Keyspace.epoch` only if it may have seen a lost revision. A restart that
 *   loses nothing therefore ends no session and no watch.
 * - I3 A commit that stores a position checks `hasLost`, because it can reach the new primary before
 *   its client has noticed the loss.
 */
import { failure, type Failure } from "../base/errors.ts";
import type { Keyspace } from "./keyspace.ts";
import type { Tx } from "./procedure.ts";

/** The latest skips of a store, newest first. The revisions between `kept` and `resumed` are lost. */
export type Skips = readonly (readonly [kept: number, resumed: number])[];

export const SKIPS_MAX = 4;

export function isSkipped(skips: Skips, revision: number): boolean {
  return skips.some(([kept, resumed]) => revision > kept && revision < resumed);
}

/** Reports whether the store has lost what a client read at `revision`, under `tokenBase`. */
export function hasLost(tx: Tx, revision = 0, tokenBase: number = tx.tokenBase): boolean {
  return tokenBase !== tx.tokenBase || isSkipped(tx.skips, revision);
}

/** For a caller that keeps no revision. It changes whenever the store may have lost writes. */
export function storeEpoch(tx: Tx): number {
  return tx.tokenBase + (tx.skips[0]?.[1] ?? 0);
}

/** See `Keyspace.epoch`. Keep it beside anything that you remember of the store, and compare it. */
export function epochOf({ keyspace }: { readonly keyspace: Keyspace }): number {
  return keyspace.epoch?.() ?? 0;
}

/** Ends the watches of a client whose epoch has changed. */
export function lostEventsFailure(label: string): Failure {
  return failure("COMPACTED", {
    object: `watch at ${label}`,
    what: "cannot continue, because the store has lost writes in a failover or a restore",
    remedy: "Read the current state and continue from its revision.",
  });
}
