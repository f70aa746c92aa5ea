/** What a profile needs to say how its primitive fills a store, and how its data goes away again. */
import assert from "node:assert/strict";
import { fail } from "../../../src/base/errors.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import type { VirtualClock } from "../../../src/testing/virtual-time.ts";

/** Every retention time below is at most this long. */
export const KEEP_MS = 20_000;

export interface Filler {
  /** The row of the capacity guide. The suite measures `bytes`. */
  readonly size: { readonly item: string; readonly bytes: number; readonly keptUntil: string };
  /** Stores one item, or throws QUOTA. */
  add(q: Quorate, id: string, clock: VirtualClock): Promise<unknown>;
  /** Set if the items use the reserve for locks. They end with their process. */
  readonly isLock?: true;
  /** For an object whose settings outlive a killed process: uses it once, which deletes them. */
  readonly reuse?: (q: Quorate, id: string) => Promise<unknown>;
  /** Finishes the work that the items stand for. The store is full when it is called. */
  finish?(q: Quorate, items: readonly number[]): Promise<void>;
  /** For items without an expiry: deletes one, and reports whether it was still there. */
  readonly remove?: (q: Quorate, id: string) => Promise<boolean>;
}

/** Returns an id with the length of a UUID. */
export function idOf(item: number): string {
  return String(item).padStart(36, "0");
}

/**
 * Resolves once a call that waits for others has stored `key`. Such a call waits for room instead of
 * throwing QUOTA, so this function stops it and throws.
 */
export async function started(
  q: Quorate,
  clock: VirtualClock,
  key: string,
  call: (options: { readonly signal: AbortSignal }) => Promise<unknown>,
): Promise<void> {
  const stop = new AbortController();
  await Promise.race([
    call({ signal: stop.signal }),
    clock.sleep(1).then(() => q.kv.delete("none")),
  ]);
  if ((await q.kv.get(key)) !== undefined) return;
  stop.abort();
  throw fail("QUOTA", { object: key, what: "was not stored", remedy: "" });
}

/** Runs a worker until it has handled `count` different jobs. */
export async function workOff(
  count: number,
  start: (
    handler: (job: { readonly id: string }) => void,
    options: { readonly concurrency: number; readonly signal: AbortSignal },
  ) => { readonly done: Promise<void> },
): Promise<void> {
  const [stop, seen] = [new AbortController(), new Set<string>()];
  const handler = ({ id }: { readonly id: string }): void => {
    if (seen.add(id).size === count) stop.abort();
  };
  await start(handler, { concurrency: 16, signal: stop.signal }).done;
  assert.equal(seen.size, count);
}

export const KV_FILLER: Filler = {
  size: { item: "a key", bytes: 130, keptUntil: "you delete it" },
  add: (q, id) => q.kv.put(id, "0"),
  remove: async (q, id) => (await q.kv.delete(id)).ok,
};
