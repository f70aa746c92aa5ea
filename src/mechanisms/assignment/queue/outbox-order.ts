/**
 * Shares the relays of an outbox between new messages and those that have failed.
 *
 * Invariants:
 * - I1 Messages that fail without limit cannot take all handlers. Each failure lowers the priority.
 * - I2 A backlog of new messages cannot starve failed messages. These overtake new messages one at
 *   a time, in the order of their latest failures.
 * - I3 Messages that overtake and fail again take only a share of one handler's time.
 */
import { OUTBOX_PREFIX } from "./policy.ts";
import type { FoundJob, Jobs } from "./jobs.ts";
import {
  afterInstant,
  jobName,
  jobNumber,
  keys,
  PRIORITY_MAX,
  priorityText,
  ranges,
} from "./layout.ts";

const RETRY_SHARE = 1 / 4;

export function isOutbox({ prefix }: Jobs): boolean {
  return prefix.startsWith(`${OUTBOX_PREFIX}/`);
}

/** Call this when the attempt that began at `startedAt` has failed, and another will follow. */
export function demoteMessage(jobs: Jobs, name: string, failures: number, startedAt: number): void {
  if (!isOutbox(jobs)) return;
  jobs.setPriority(name, -Math.min(failures, PRIORITY_MAX), jobs.tx.now);
  const [, promoted] = jobs.numbers(keys.promotion);
  if (promoted === jobNumber(name))
    jobs.put(keys.promotion, String(startedAt + (jobs.tx.now - startedAt) / RETRY_SHARE));
}

/** Returns the failed message that may now overtake new messages, if any. */
export function promoteMessage(jobs: Jobs): FoundJob | undefined {
  if (!isOutbox(jobs)) return undefined;
  const [entry] = jobs.scan(ranges.demoted, 1);
  if (entry === undefined || jobs.scan(ranges.ready(""), 1, priorityText(-1)).length === 0)
    return undefined;
  const [nextAt = 0, promoted] = jobs.numbers(keys.promotion);
  if (nextAt > jobs.tx.now) return undefined;
  if (promoted !== undefined && jobs.find(jobName(promoted))?.state === "running") return undefined;
  const found = jobs.find(afterInstant(entry.rest));
  if (found?.state !== "ready") {
    // The message gets its entry back when it becomes ready.
    jobs.delete(ranges.demoted + entry.rest);
    return undefined;
  }
  jobs.put(keys.promotion, `0 ${jobNumber(found.name)}`);
  return found;
}
