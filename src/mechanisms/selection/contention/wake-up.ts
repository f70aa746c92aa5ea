/**
 * Waits for a change in a queue. A wake-up is only a hint: the caller always reads the queue again.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import type { Backoff } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { hasMissedEvents, type WatchEvent } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import type { CallTime } from "../../kit/call-time.ts";
import { prefixEnd } from "../../kit/name.ts";
import { decodeRecord } from "./layout.ts";

/** The events that wake a waiter. */
export interface Trigger {
  /** The key to watch, without the namespace. */
  readonly key: string;
  readonly isPrefix?: boolean;
  /** The kind of event that the backend filters out. */
  readonly without?: WatchEvent["kind"];
  /** Selects the events that wake the waiter. Default: all events. */
  readonly matches?: (event: WatchEvent) => boolean;
}

/**
 * Resolves at the first matching event after `revision`, when the wait time ends, or when one of
 * `signals` aborts. If the watch fails, resolves after a pause of `backoff`.
 */
export async function waitForEvent(
  layer: CommitmentLayer,
  triggers: readonly Trigger[],
  revision: number,
  { waitMs }: CallTime,
  signals: readonly (AbortSignal | undefined)[],
  backoff: Backoff,
): Promise<void> {
  if (triggers.length === 0 || waitMs <= 0) return;
  const finished = new AbortController();
  const { signal } = layer.anySignal([...signals, finished.signal]);
  try {
    const watches = triggers.map(async (trigger) => {
      const { isPrefix = false, without, matches = () => true } = trigger;
      const key = (layer.prefix + trigger.key) as Bytes;
      const end = isPrefix ? prefixEnd(key) : undefined;
      const request = { key, end, without, startRevision: revision + 1 };
      for await (const { events } of layer.keyspace.watch(request, { signal }))
        if (events.some(matches)) return;
    });
    const timers = waitMs === Infinity ? [] : [sleep(layer.clock, waitMs, signal)];
    await Promise.race([...watches, ...timers]);
    backoff.reset();
  } catch (error) {
    // A watch can fail, for example after a compaction. That counts as a wake-up.
    if (signal.aborted) return;
    if (!QuorateError.is(error)) throw error;
    if (!hasMissedEvents(error.failure))
      await sleep(layer.clock, Math.min(backoff.nextMs(), waitMs), signal);
  } finally {
    finished.abort();
  }
}

/**
 * Returns a trigger that fires when the contender at `key` leaves, or when `touch` rewrites its
 * key.
 */
export function predecessorTrigger(key: string): Trigger {
  return { key, matches: isDeletedOrTouched };
}

function isDeletedOrTouched({ kind, kv }: WatchEvent): boolean {
  if (kind === "delete") return true;
  // `touch` signals a wake-up through the `bell` counter. A value written by another program has no
  // such counter, so treat every write to it as a wake-up.
  const { layout, bell } = decodeRecord(kv);
  return layout !== 1 || bell !== undefined;
}
