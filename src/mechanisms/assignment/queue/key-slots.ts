/**
 * The limits of ordering keys. Each key has a number of slots, which limits how many of its jobs run
 * at once. It may also have a rate.
 *
 * Invariants:
 * - I1 A job holds a slot while it is ready or claimed. It keeps the slot while it waits for a
 *   retry or for the key's rate limit. It holds no slot at any other time.
 * - I2 A job is parked only while every slot of its key is taken, the latest holder bars it, or the
 *   key is paused.
 * - I3 A holder bars later jobs until it is claimed, so that no priority or tenant can reorder them.
 *   A holder that allows one job at a time bars them until it ends.
 */
import { type Policy, RULES, type State } from "../../aggregation/limit/algorithms.ts";
import type { Jobs } from "./jobs.ts";
import { type Job, jobName, jobNumber, keys, ranges, type Tries, triesOf } from "./layout.ts";

/** The maximum number of parked entries that are read to find one whose job exists. */
const UNPARK_MAX = 2;
const ALGORITHM = "sliding-counter";
const PAUSED_BIT = 2;

/**
 * The current usage of an ordering key: its occupied concurrency slots and its rate-limit state.
 */
interface KeyUsage {
  readonly slots: number;
  /** The number of the job that took a slot most recently. */
  readonly holder: number;
  /** 1 while that job bars later ones, and otherwise 0. */
  readonly bars: number;
  /** True while a snooze pauses the key. It is stored as a second bit beside `bars`. */
  readonly isPaused: boolean;
  /** The tenant's ticket after the latest start, or 0. See `addReady`. */
  readonly ticket: number;
  readonly rate: State;
}

function keyUsage(jobs: Jobs, key: string): KeyUsage {
  const [slots = 0, holder = 0, bits = 0, ticket = 0, ...rate] = jobs.numbers(keys.keyUsage(key));
  return { slots, holder, bars: bits % PAUSED_BIT, isPaused: bits >= PAUSED_BIT, ticket, rate };
}

function hasRoom({ slots, bars, isPaused }: KeyUsage, slotsMax = 1): boolean {
  return !isPaused && (slots <= 0 || (slots < slotsMax && bars === 0));
}

export function isKeyPaused(jobs: Jobs, key: string): boolean {
  return keyUsage(jobs, key).isPaused;
}

export function setKeyPaused(jobs: Jobs, key: string, isPaused: boolean): void {
  unpark(jobs, key, { ...keyUsage(jobs, key), isPaused });
}

/** Parks a job that has a slot of a paused key, and no state entry. It keeps its place in the order. */
export function parkForPause(jobs: Jobs, name: string, job: Job, tries: Tries): void {
  const { key = "", place, tenant } = job;
  // A late outcome would free the slot a second time.
  jobs.addEntry(keys.parked(key, name, place), name, { ...tries, lostClaim: undefined }, tenant);
  freeSlot(jobs, name, key);
}

function withHolder(usage: KeyUsage, name: string): KeyUsage {
  return { ...usage, slots: usage.slots + 1, holder: jobNumber(name), bars: 1 };
}

/** Takes a slot of `key` for a job. Returns false if all are taken, or other jobs wait for one. */
export function takeSlot(jobs: Jobs, name: string, key: string, slots = 1): boolean {
  const usage = keyUsage(jobs, key);
  if (!hasRoom(usage, slots) || jobs.scan(ranges.parked(key), 1).length > 0) return false;
  setKeyUsage(jobs, key, withHolder(usage, name));
  return true;
}

/** Returns the job that took a slot of `key` most recently, unless it has ended or the key is paused. */
export function slotHolder(jobs: Jobs, key: string): string | undefined {
  const { holder, isPaused } = keyUsage(jobs, key);
  const name = jobName(holder);
  const job = isPaused ? undefined : jobs.job(name);
  return job === undefined || job.end !== undefined ? undefined : name;
}

function setKeyUsage(
  jobs: Jobs,
  key: string,
  { slots, holder, bars, isPaused, ticket, rate }: KeyUsage,
): void {
  const [until = 0] = rate;
  const bits = bars + (isPaused ? PAUSED_BIT : 0);
  if (slots > 0 || isPaused || until > jobs.tx.now)
    jobs.put(keys.keyUsage(key), [slots, holder, bits, ticket, ...rate].join(" "));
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

/** Frees the slot of the job `name`, and makes the next parked job ready. */
export function freeSlot(jobs: Jobs, name: string, key: string): void {
  const usage = withoutBar(keyUsage(jobs, key), name);
  unpark(jobs, key, { ...usage, slots: Math.max(0, usage.slots - 1) });
}

/**
 * Updates the usage of a job's ordering key when a worker claims the job. `ticket` is the tenant's
 * new ticket number, which decides when the tenant is served next (see `tenants.ts`).
 */
export function noteStart(jobs: Jobs, name: string, job: Job, ticket: number): void {
  const { key, slots = 1, tenant } = job;
  if (key === undefined || (slots === 1 && tenant === undefined)) return;
  const usage = { ...keyUsage(jobs, key), ticket };
  if (slots === 1) setKeyUsage(jobs, key, usage);
  else unpark(jobs, key, withoutBar(usage, name));
}

function withoutBar(usage: KeyUsage, name: string): KeyUsage {
  return usage.holder === jobNumber(name) ? { ...usage, bars: 0 } : usage;
}

/** Stores the usage of a key, and gives a slot to the first parked job if there is room. */
function unpark(jobs: Jobs, key: string, usage: KeyUsage): void {
  for (const { rest, value } of jobs.scan(ranges.parked(key), UNPARK_MAX)) {
    const name = rest.slice(rest.lastIndexOf("/") + 1);
    const job = jobs.job(name);
    if (job !== undefined && !hasRoom(usage, job.slots)) break;
    jobs.delete(ranges.parked(key) + rest);
    if (job === undefined) continue;
    jobs.ready(name, job, triesOf(value), usage.ticket);
    return setKeyUsage(jobs, key, withHolder(usage, name));
  }
  setKeyUsage(jobs, key, usage);
}

/**
 * Counts a job start against the rate of its key and returns undefined. If the rate is exhausted,
 * returns the earliest start time instead.
 */
export function chargeKeyRate(jobs: Jobs, job: Job): number | undefined {
  const { key, rate = jobs.policy.keyRate } = job;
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
  const at = rateAllowsAt(state, now, rate, 1);
  return at > now ? at : withStarts(state, now, rate, 1, at);
}

/** Returns the earliest time at which a rate allows this many starts together. */
export function rateAllowsAt(
  state: State,
  now: number,
  rate: readonly number[],
  starts: number,
): number {
  const policy = ratePolicy(rate);
  return starts > policy.count
    ? Infinity
    : RULES[ALGORITHM].availableAt(stateOf(state, policy), now, policy, starts);
}

/** Takes back the start that was counted at `atMs`. */
export function refundRate(
  state: State,
  now: number,
  rate: readonly number[],
  atMs: number,
): State {
  return withStarts(state, now, rate, -1, atMs);
}

/** A stored rate is its expiry, and then triples: a period, when some starts stop counting, and how many. */
function triplesOf(stored: State): readonly State[] {
  return stored.flatMap((_, at) => (at % 3 === 1 ? [stored.slice(at, at + 3)] : []));
}

/** Returns the state of one period. The algorithm would mistake a longer period's starts for future ones. */
function stateOf(stored: State, { periodMs }: Policy): State {
  return [0, 0, ...triplesOf(stored).flatMap(([of, ...pair]) => (of === periodMs ? pair : []))];
}

/** Adds `by` starts at `atMs` to each period of a rate. */
function withStarts(stored: State, now: number, rate: State, by: number, atMs: number): State {
  for (const periodMs of new Set(rate.slice(1)))
    stored = withCount(stored, now, ratePolicy([1, periodMs]), by, atMs);
  return stored;
}

/** Updates the count of one period. Keeps other periods, in case a rollback restores their rate. */
function withCount(stored: State, now: number, policy: Policy, by: number, atMs: number): State {
  const [end = 0, , ...pairs] = RULES[ALGORITHM].take(
    stateOf(stored, policy),
    now,
    policy,
    by,
    atMs,
  );
  const own = pairs.flatMap((each, at) => (at % 2 === 0 ? [policy.periodMs, each] : each));
  const others = triplesOf(stored).filter(([of, at = 0]) => of !== policy.periodMs && at > now);
  return [others.reduce((last, [, at = 0]) => Math.max(last, at), end), ...own, ...others.flat()];
}

/** Takes back what a claim at `claimedAt` has counted against the rates of its key, tenant and queue. */
export function refundRates(jobs: Jobs, job: Job, claimedAt: number): void {
  const { key, rate = jobs.policy.keyRate, tenant } = job;
  const queueRate = jobs.policy.rate;
  const { now } = jobs.tx;
  jobs.tenants.charge(tenant, claimedAt);
  if (queueRate !== undefined)
    jobs.put(keys.rate, refundRate(jobs.numbers(keys.rate), now, queueRate, claimedAt).join(" "));
  if (key === undefined || rate === undefined) return;
  const usage = keyUsage(jobs, key);
  setKeyUsage(jobs, key, { ...usage, rate: refundRate(usage.rate, now, rate, claimedAt) });
}

function ratePolicy([count = 1, periodMs = 1]: readonly number[]): Policy {
  return { algorithm: ALGORITHM, count, periodMs, burst: count };
}
