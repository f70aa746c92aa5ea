/**
 * The limits of ordering keys. Each key has a number of slots, which limits how many of its jobs run
 * at once. It may also have a rate.
 *
 * Invariants:
 * - I1 A job holds a slot while it is ready or claimed. It keeps the slot while it waits for a
 *   retry or for the key's rate limit. It holds no slot at any other time.
 * - I2 A job is in the `parked` state only while every slot of its key is taken.
 */
import { type Policy, RULES, type State } from "../../aggregation/limit/algorithms.ts";
import type { Jobs } from "./jobs.ts";
import { type Job, jobName, jobNumber, keys, ranges, triesOf } from "./layout.ts";

/**
 * The maximum number of waiting jobs that become ready when a job with the same ordering key ends.
 */
const UNPARK_MAX = 2;

/**
 * The current usage of an ordering key: its occupied concurrency slots and its rate-limit state.
 */
interface KeyUsage {
  readonly slots: number;
  /** The number of the job that took a slot most recently. */
  readonly holder: number;
  readonly rate: State;
}

function keyUsage(jobs: Jobs, key: string): KeyUsage {
  const [slots = 0, holder = 0, ...rate] = jobs.numbers(keys.keyUsage(key));
  return { slots, holder, rate };
}

/** Takes a slot of `key` for a job. Returns false if all are taken, or other jobs wait for one. */
export function takeSlot(jobs: Jobs, name: string, key: string, slots = 1): boolean {
  const usage = keyUsage(jobs, key);
  if (usage.slots >= slots || jobs.scan(ranges.parked(key), 1).length > 0) return false;
  setKeyUsage(jobs, key, { ...usage, slots: usage.slots + 1, holder: jobNumber(name) });
  return true;
}

/** Returns the job that took a slot of `key` most recently, unless it has ended. */
export function slotHolder(jobs: Jobs, key: string): string | undefined {
  const name = jobName(keyUsage(jobs, key).holder);
  const job = jobs.job(name);
  return job === undefined || job.end !== undefined ? undefined : name;
}

function setKeyUsage(jobs: Jobs, key: string, { slots, holder, rate }: KeyUsage): void {
  const [until = 0] = rate;
  if (slots > 0 || until > jobs.tx.now)
    jobs.put(keys.keyUsage(key), [slots, holder, ...rate].join(" "));
  else jobs.delete(keys.keyUsage(key));
  // If no job uses the ordering key, schedule its usage record to be deleted when the rate-limit
  // state expires.
  if (slots > 0 || until <= jobs.tx.now) return;
  jobs.put(keys.timed("idleKey", until, key), "");
  jobs.scheduleRipen("idleKey", until);
}

/** Deletes the usage of an idle ordering key if its rate-limit state has expired. */
export function expireKeyUsage(jobs: Jobs, key: string): void {
  const usage = keyUsage(jobs, key);
  if (usage.slots === 0) setKeyUsage(jobs, key, usage);
}

/** Frees a slot of `key`, and makes the next parked jobs ready. */
export function freeSlot(jobs: Jobs, key: string): void {
  const usage = keyUsage(jobs, key);
  let [slots, { holder }] = [Math.max(0, usage.slots - 1), usage];
  for (const { rest: name, value } of jobs.scan(ranges.parked(key), UNPARK_MAX)) {
    const job = jobs.job(name);
    if (job !== undefined && slots >= (job.slots ?? 1)) break;
    jobs.delete(keys.parked(key, name));
    if (job === undefined) continue;
    [slots, holder] = [slots + 1, jobNumber(name)];
    jobs.ready(name, job, triesOf(value));
  }
  setKeyUsage(jobs, key, { ...usage, slots, holder });
}

/**
 * Counts a job start against the rate of its key and returns undefined. If the rate is exhausted,
 * returns the earliest start time instead.
 */
export function chargeKeyRate(jobs: Jobs, { key, rate }: Job): number | undefined {
  if (key === undefined || rate === undefined) return undefined;
  const usage = keyUsage(jobs, key);
  const counted = chargeRate(usage.rate, jobs.tx.now, rate);
  if (typeof counted === "number") return counted;
  setKeyUsage(jobs, key, { ...usage, rate: counted });
  return undefined;
}

/**
 * Counts one job start against a rate and returns the new state. If the rate is exhausted, returns
 * the earliest start time instead.
 */
export function chargeRate(state: State, now: number, rate: readonly number[]): State | number {
  const [most = 1, periodMs = 1] = rate;
  const policy: Policy = { algorithm: "sliding-counter", count: most, periodMs, burst: most };
  const rules = RULES[policy.algorithm];
  const at = rules.availableAt(state, now, policy, 1);
  return at > now ? at : rules.take(state, now, policy, 1, at);
}
