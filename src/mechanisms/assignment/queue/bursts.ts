/**
 * Divides a burst of jobs among idle workers. New work wakes only one worker. If that worker took all
 * that it has room for, one process would run a whole fan-out while the others stay idle. So it takes
 * its share, and wakes the next.
 */
import type { Jobs } from "./jobs.ts";
import { keys, STATE_LETTERS, workerOf } from "./layout.ts";
import type { Turn } from "./turn.ts";

/** A worker compares itself with this many idle ones. Each adds a read. */
const IDLE_MAX = 8;
/** A longer backlog counts as enough for all workers. */
const COUNTED_MAX = 256;

/** Returns how many jobs the worker should claim, if that leaves some to others. It has `claims` already. */
export function shareOfBurst(jobs: Jobs, turn: Turn, claims: number): number | undefined {
  const { worker, want, priority, sharesBursts } = turn;
  // A worker that takes only one priority cannot tell how many of the ready jobs it could claim.
  if (sharesBursts !== true || want <= 1 || priority !== undefined) return undefined;
  const others = jobs.idle.longestIdle(IDLE_MAX).filter((name) => name !== worker);
  if (others.length === 0) return undefined;
  // On etcd, each key that is read is one of the commit's conditions.
  const countedMax = Math.min(COUNTED_MAX, Math.floor((jobs.tx.conditionsMax ?? Infinity) / 4));
  const ready = jobs.scan(STATE_LETTERS.ready, countedMax).length;
  if (ready <= 1 || ready === countedMax) return undefined;

  let total = ready + claims;
  for (const name of others) total += workerOf(jobs.get(keys.worker(name)))?.claims ?? 0;
  const share = Math.max(1, Math.ceil(total / (others.length + 1)) - claims);
  return share < Math.min(want, ready) ? share : undefined;
}
