/**
 * Shares the relays of an outbox between new messages and those that have failed.
 *
 * Invariants:
 * - I1 Messages that fail without limit cannot take all handlers. Each failure lowers the priority.
 * - I2 A backlog of new messages cannot starve them. They get a share of one handler's time.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { prefixEnd } from "../../kit/name.ts";
import { OUTBOX_PREFIX } from "./definition.ts";
import type { FoundJob, Jobs } from "./jobs.ts";
import { keys, PRIORITY_MAX, priorityText, ranges } from "./layout.ts";

const RETRY_SHARE = 1 / 4;
const PAUSE_MS_MIN = 10;

export function isOutbox({ prefix }: Jobs): boolean {
  return prefix.startsWith(`${OUTBOX_PREFIX}/`);
}

export function demoteMessage(jobs: Jobs, name: string, failures: number): void {
  if (isOutbox(jobs)) jobs.setPriority(name, -Math.min(failures, PRIORITY_MAX));
}

/** Returns the failed message that may now pass the new ones, if any. */
export function promoteMessage(jobs: Jobs): FoundJob | undefined {
  if (!isOutbox(jobs)) return undefined;
  const [{ tx }, ready] = [jobs, (jobs.prefix + ranges.ready("")) as Bytes];
  const from = (ready + priorityText(-1)) as Bytes;
  const [entry] = tx.range(from, prefixEnd(ready), { limit: 1 });
  if (entry === undefined || tx.range(ready, from, { limit: 1 }).length === 0) return undefined;
  // An outbox has no other rate, so this key holds the time of the next promotion.
  const [nextAt = 0] = jobs.numbers(keys.rate);
  const found = nextAt > tx.now ? undefined : jobs.find(entry.key.slice(from.length));
  if (found?.state !== "ready") return undefined;
  const { startedAt = 0, endedAt = 0 } = found.tries.history?.at(-1) ?? {};
  jobs.put(keys.rate, String(tx.now + Math.max(PAUSE_MS_MIN, (endedAt - startedAt) / RETRY_SHARE)));
  return found;
}
