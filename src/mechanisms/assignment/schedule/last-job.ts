/**
 * A schedule that adds jobs has one key in its queue, where the queue stores how the latest of those
 * jobs has ended. So each schedule remembers its last run, however many share the queue.
 */
import { type Bytes, EMPTY, utf8 } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { prefixOf } from "../../kit/values/name.ts";
import { QUEUE } from "../queue/definition.ts";
import { keys } from "../queue/layout.ts";
import type { Target } from "./state.ts";

export function queuePrefix(queue: string): Bytes {
  return prefixOf(QUEUE.keyPrefix ?? QUEUE.name, queue);
}

export function lastJobKey({ queue, schedule }: Target): Bytes {
  return (queuePrefix(queue) + keys.lastOfSchedule(utf8(schedule))) as Bytes;
}

/** Call this when the schedule adds a job. */
export function expectLastJob(tx: Tx, target: Target): void {
  if (tx.get(lastJobKey(target)) === undefined) tx.put(lastJobKey(target), EMPTY);
}

/** Returns the stored value, if the caller may read it. */
export function getLastJob(tx: Tx, target: Target | undefined): Bytes | undefined {
  const key = target && lastJobKey(target);
  return key && tx.may("read", key) ? tx.get(key)?.value : undefined;
}

/** Call this when the schedule is deleted, or gets another queue. */
export function dropLastJob(tx: Tx, target: Target | undefined): void {
  const key = target && lastJobKey(target);
  if (key && tx.may("write", key)) tx.delete(key);
}
