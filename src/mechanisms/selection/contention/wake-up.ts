/**
 * Waits for a change in a queue. A wake-up is only a hint, so the caller reads the queue again.
 * `succession.ts` is the one exception.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import type { Backoff } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { hasMissedEvents, type WatchEvent } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import type { CallTime } from "../../kit/call-time.ts";
import { prefixEnd } from "../../kit/name.ts";

/** The events that wake a waiter. */
export interface Trigger {
  /** The key to watch, without the namespace. */
  readonly key: string;
  readonly isPrefix?: boolean;
  /** The kind of event that the backend filters out. */
  readonly without?: WatchEvent["kind"];
  /** True if `matches` needs no values. */
  readonly keysOnly?: boolean;
  /**
   * Reports whether a batch of events wakes the waiter. A batch holds whole revisions. Default: any
   * event does.
   */
  readonly matches?: (events: readonly WatchEvent[]) => boolean;
}

/** Aborting without a reason would build an exception with a stack for each wait. */
const FINISHED = "finished";

/**
 * Returns true at the first matching events after `revision`. Returns false when the wait time
 * ends, or when one of `signals` aborts. If the watch fails, returns false after a pause of
 * `backoff`.
 */
export async function waitForEvent(
  layer: CommitmentLayer,
  triggers: readonly Trigger[],
  revision: number,
  { waitMs }: CallTime,
  signals: readonly (AbortSignal | undefined)[],
  backoff: Backoff,
): Promise<boolean> {
  if (triggers.length === 0 || waitMs <= 0 || signals.some((each) => each?.aborted)) return false;
  const finished = new AbortController();
  const { signal } = finished;
  const finish = (): void => finished.abort(FINISHED);
  const stops = signals.map((each) => onAbort(each, finish));
  if (waitMs !== Infinity) stops.push(layer.clock.after(waitMs, finish));
  try {
    const watches = triggers.map(async (trigger) => {
      const { isPrefix = false, without, matches = (events) => events.length > 0 } = trigger;
      const key = (layer.prefix + trigger.key) as Bytes;
      const end = isPrefix ? prefixEnd(key) : undefined;
      const request = {
        key,
        end,
        without,
        keysOnly: trigger.keysOnly,
        startRevision: revision + 1,
      };
      for await (const { events } of layer.keyspace.watch(request, { signal }))
        if (matches(events)) return true;
      return false;
    });
    const hasMatched = await Promise.race(watches);
    backoff.reset();
    return hasMatched;
  } catch (error) {
    // A watch can fail, for example after a compaction. That counts as a wake-up.
    if (signal.aborted) return false;
    if (!QuorateError.is(error)) throw error;
    if (!hasMissedEvents(error.failure)) await sleep(layer.clock, backoff.nextMs(), signal);
    return false;
  } finally {
    for (const stop of stops) stop();
    // A single watch has already ended with its loop.
    if (triggers.length > 1) finish();
  }
}

/** Returns a trigger that fires when the contender at `key` leaves. */
export function predecessorTrigger(key: string): Trigger {
  return { key, without: "put" };
}
