/**
 * How a store that has lost writes is recognised. A failover or a restore can take a store back to
 * an earlier state. What a client has read may then be untrue.
 *
 * Invariants:
 * - I1 A store that may have lost writes skips revisions, or gets a new token base. So a lost
 *   revision stays recognisable, however many commits follow.
 * - I2 A client raises `Status.epoch` only if it may have seen a lost revision. A restart that
 *   loses nothing therefore ends no session and no watch.
 * - I3 A commit that stores a position checks `hasLost`, because it can reach the new primary before
 *   its client has noticed the loss.
 */
import { utf8 } from "../base/bytes.ts";
import { crc32c } from "../base/crc32c.ts";
import { failure, type Failure } from "../base/errors.ts";
import type { Keyspace } from "./keyspace.ts";
import type { Tx } from "./procedure.ts";
import type { Request, Response } from "./requests.ts";

/**
 * The latest skips of a store, newest first. The revisions between `kept` and `resumed` are lost.
 * A skip has `replaced` if it comes from a restart of a durable server. See `latestReplacement`.
 */
export type Skips = readonly (readonly [kept: number, resumed: number, replaced?: number])[];

/** What shows whether a store still has a revision. */
export interface Lineage {
  /** It changes when a store is replaced, or restored without a skip. */
  readonly store: number;
  readonly skips: Skips;
}

/** Returns the lineage of our own store, which gets a new cluster id in a restore. */
export function clusterLineage(clusterId: string): Lineage {
  return { store: crc32c(utf8(clusterId)), skips: [] };
}

/** Reports whether the reply has a revision that is at least that of every earlier commit. */
export function showsLatest(request: Request): boolean {
  if (request.kind === "txn")
    return request.success.length > 0 && request.success.every(showsLatest);
  if (request.kind !== "range") return request.kind === "put" || request.kind === "deleteRange";
  return (request.consistency ?? "linearizable") === "linearizable" && !request.revision;
}

const ABOUT_KEYS: ReadonlySet<string> = new Set(["range", "put", "deleteRange", "txn", "run"]);

/** Returns the revision at which a request has read or written keys, or else 0. */
export function dataRevision(kind: Request["kind"], response: Response): number {
  return ABOUT_KEYS.has(kind) && "revision" in response ? response.revision : 0;
}

export const SKIPS_MAX = 4;

export function isSkipped(skips: Skips, revision: number): boolean {
  return skips.some(([kept, resumed]) => revision > kept && revision < resumed);
}

/** Reports whether the store has lost what a client read at `revision`, under `tokenBase`. */
export function hasLost(tx: Tx, revision = 0, tokenBase: number = tx.tokenBase): boolean {
  return tokenBase !== tx.tokenBase || isSkipped(tx.skips, revision);
}

/** Returns the revision at which the latest skip has ended, or 0. */
export function latestSkip(skips: Skips): number {
  return skips[0]?.[1] ?? 0;
}

/** Like `latestSkip`, but ignores each restart of a server that flushes every commit. */
export function latestReplacement(skips: Skips): number {
  return skips[0]?.[2] ?? latestSkip(skips);
}

/** For a caller that keeps no revision. It changes whenever the store may have lost writes. */
export function storeEpoch(tx: Tx): number {
  return tx.tokenBase + latestSkip(tx.skips);
}

/** See `Status.epoch`. Keep it beside anything that you remember of the store, and compare it. */
export function epochOf({ keyspace }: { readonly keyspace: Keyspace }): number {
  return keyspace.status().epoch;
}

/** Ends the watches of a client whose epoch has changed. */
export function lostEventsFailure(label: string): Failure {
  return failure("COMPACTED", {
    object: `watch at ${label}`,
    what: "cannot continue, because the store has lost writes in a failover or a restore",
    remedy: "Read the current state and continue from its revision.",
  });
}
