/**
 * Lets a waiter learn from watch events that it holds the lock, so that it need not run `check`.
 *
 * The waiter starts from a revision at which its key existed and `ahead` listed all older
 * contenders. A key that is created later is younger, so the list can only shrink.
 *
 * Invariants:
 * - I1 The waiter holds the lock if the events after that revision delete every key of `ahead`, and
 *   do not change its own key. `check` would say the same at the revision of the last event.
 * - I2 That proof uses only watches of the whole queue, each of which starts where the last one
 *   stopped, and it uses only whole revisions. Watches of single keys have no order among them.
 * - I3 In every other case, the waiter runs `check`.
 * - I4 Only the next waiter keeps a watch on the whole queue. Each other waiter watches the key two
 *   places ahead of its own. So a release wakes at most two waiters.
 */
import type { WatchEvent } from "../../../contract/keyspace.ts";
import type { LockObject } from "./lock-object.ts";
import { predecessorTrigger, type Trigger } from "./wake-up.ts";

/** What a waiter knew about its queue at one revision. Keys have no namespace. */
export interface Place {
  readonly key: string;
  /** The keys of all older contenders, oldest first. */
  readonly ahead: readonly string[];
  readonly revision: number;
}

/** Waits for a trigger after `revision`. Returns false if the wait ended for another reason. */
export type Wait = (triggers: readonly Trigger[], revision: number) => Promise<boolean>;

/**
 * Waits until the contenders ahead have left. Returns true if the waiter holds the lock, and false
 * if it must run `check`.
 */
export async function awaitSuccession(
  { layer, prefix }: LockObject,
  place: Place,
  wait: Wait,
): Promise<boolean> {
  const ahead = new Set(place.ahead);
  let { revision } = place;
  let isInDoubt = false;
  while (ahead.size > 0) {
    const watched = [...ahead].at(-2);
    if (watched !== undefined && !(await wait([predecessorTrigger(watched)], revision)))
      return false;
    let hasCaughtUp = false;
    const matches = (events: readonly WatchEvent[]): boolean => {
      for (const { kind, kv } of events) {
        const key = kv.key.slice(layer.prefix.length);
        if (kind === "delete") ahead.delete(key);
        isInDoubt ||= key === place.key;
        hasCaughtUp ||= key === watched;
        revision = kv.modRevision;
      }
      // If the watched contender only gave up, the waiter is not next, and watches another (I4).
      return isInDoubt || ahead.size === 0 || (hasCaughtUp && ahead.size > 1);
    };
    const hasMatched = await wait(
      [{ key: prefix, isPrefix: true, keysOnly: true, matches }],
      revision,
    );
    if (!hasMatched || isInDoubt) return false;
  }
  return true;
}
