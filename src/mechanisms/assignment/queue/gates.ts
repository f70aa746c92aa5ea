/**
 * A gate limits the concurrency and the rate of some jobs of a queue, such as those of one step of a
 * saga. The owner of the jobs names the gate when a worker is about to claim one. A job that may not
 * pass is parked, so it holds no handler, and its timeout has not begun. It shares its range with the
 * jobs of an ordering key, so no ordering key of the queue may equal the name of a gate.
 *
 * Invariants:
 * - I1 `running` is the number of claims that name the gate.
 * - I2 A job passes those that wait only if the gate has made it ready.
 * - I3 While jobs wait, the gate has a timer. So nothing depends on a claim of the job
 *   that was made ready, which may be cancelled or held back.
 * - I4 The tenants of the waiting jobs take turns. A tenant's jobs go by priority, then oldest first.
 */
import * as is from "../../kit/records/schema.ts";
import type { Entry, Jobs } from "./jobs.ts";
import { chargeRate, rateAllowsAt } from "./key-slots.ts";
import { type Job, keys, ranges, type Tries, triesOf } from "./layout.ts";
import { type Limits, limitsSchema, rateOf } from "./policy.ts";
import { cancelTimer, setTimer } from "./timers.ts";

export interface Gate {
  readonly name: string;
  readonly limits: Limits;
}

export const usageSchema = is.shape({
  /** The limits of the worker that came last. */
  limits: limitsSchema,
  running: is.count,
  /** The state of the rate limit. */
  started: is.list(is.number, 1_024),
  /** The tenant of the job that was last made ready. */
  tenant: is.bytes,
  timerAt: is.optional(is.instantMs),
});
type Usage = is.Read<typeof usageSchema>;

const UNUSED: Usage = { limits: {}, running: 0, started: [], tenant: "" };
/** If no worker has claimed the job that was made ready by then, the next one becomes ready too. */
const CLAIM_WAIT_MS = 1_000;
/** A closed gate makes a job ready this often, because a deployment may have raised its limits. */
const RECHECK_MS = 60_000;
/** One call passes over this many tenants that are at their own limits. */
const HELD_MAX = 3;

/** Returns the gate of a ready job, if it has one. */
export function gateOf(jobs: Jobs, name: string, job: Job, tries: Tries): Gate | undefined {
  const gate = jobs.owner?.gateOf(name, job);
  if (gate !== undefined || tries.hasTurn !== true || job.gate === undefined) return gate;
  // A deployment has removed the limits, and further jobs may wait.
  return { name: job.gate, limits: {} };
}

export function mayPass(jobs: Jobs, { name, limits }: Gate, { hasTurn }: Tries): boolean {
  if (hasTurn !== true && jobs.scan(ranges.parked(name), 1).length > 0) return false;
  return opensAt(jobs, { ...usageOf(jobs, name), limits }) <= jobs.tx.now;
}

/** Parks a job that has no state entry. */
export function waitAtGate(jobs: Jobs, gate: Gate, name: string, job: Job, tries: Tries): void {
  if (job.gate !== gate.name) jobs.putJob(name, { ...job, gate: gate.name });
  const entry = keys.atGate(gate.name, job, name);
  jobs.addEntry(entry, name, { ...tries, hasTurn: undefined }, job.tenant);
  store(jobs, gate.name, { ...usageOf(jobs, gate.name), limits: gate.limits });
}

/** Counts the claim of a job for which `mayPass` is true. */
export function enterGate(jobs: Jobs, { name, limits }: Gate): void {
  const [usage, rate] = [usageOf(jobs, name), rateOf(limits.rate)];
  const counted = rate && chargeRate(usage.started, jobs.tx.now, rate);
  const started = typeof counted === "object" ? counted : usage.started;
  callNext(jobs, name, { ...usage, limits, started, running: usage.running + 1 });
}

/** Counts the end of a claim. */
export function leaveGate(jobs: Jobs, name: string): void {
  const before = usageOf(jobs, name);
  const usage = { ...before, running: Math.max(0, before.running - 1) };
  // A deadline that expires claims has no room for more work, so it leaves that to the timer.
  if (jobs.isInTurn) callNext(jobs, name, usage);
  else store(jobs, name, usage);
}

/** Runs when the timer of a gate fires. */
export function openGate(jobs: Jobs, name: string): void {
  const usage = usageOf(jobs, name);
  if (opensAt(jobs, usage) > jobs.tx.now) readyNext(jobs, name, usage.tenant);
  callNext(jobs, name, usage);
}

function usageOf(jobs: Jobs, name: string): Usage {
  return jobs.getJson(keys.gate(name), usageSchema) ?? UNUSED;
}

/** Returns when the next job may pass. Infinity means that time alone changes nothing. */
function opensAt({ tx }: Jobs, { limits, running, started }: Usage): number {
  const rate = rateOf(limits.rate);
  if (running >= (limits.concurrency ?? Infinity)) return Infinity;
  return rate === undefined ? tx.now : rateAllowsAt(started, tx.now, rate, 1);
}

/** Makes the next waiting job ready if the gate has room, and stores the usage. */
function callNext(jobs: Jobs, gate: string, usage: Usage): void {
  if (opensAt(jobs, usage) > jobs.tx.now) return store(jobs, gate, usage);
  let { tenant } = usage;
  for (let held = 0; held <= HELD_MAX; held++) {
    const next = readyNext(jobs, gate, tenant);
    tenant = next ?? tenant;
    if (next === undefined || jobs.tenants.mayStart(next))
      return store(jobs, gate, { ...usage, tenant });
  }
  // No worker can claim these jobs, so go on with the other tenants at once.
  store(jobs, gate, { ...usage, tenant }, 1);
}

/** Makes the job of the tenant after `last` ready, and returns that tenant. Undefined if no job waits. */
function readyNext(jobs: Jobs, gate: string, last: string): string | undefined {
  const entry = firstAfter(jobs, gate, last);
  if (entry === undefined) return undefined;
  const name = entry.rest.slice(entry.rest.lastIndexOf("/") + 1);
  const job = jobs.job(name);
  jobs.delete(ranges.parked(gate) + entry.rest);
  if (job !== undefined) jobs.ready(name, job, { ...triesOf(entry.value), hasTurn: true });
  return entry.rest.slice(0, entry.rest.indexOf("/"));
}

/** Returns the first waiting job of the tenant whose turn follows that of `tenant`. */
function firstAfter(jobs: Jobs, gate: string, tenant: string): Entry | undefined {
  const waiting = ranges.parked(gate);
  return jobs.scan(waiting, 1, undefined, `${tenant}/~`)[0] ?? jobs.scan(waiting, 1)[0];
}

/** Stores the usage with the timer that it needs, or deletes it once it is of no use. */
function store(jobs: Jobs, name: string, usage: Usage, waitMs = CLAIM_WAIT_MS): void {
  const [{ now }, timer] = [jobs.tx, { do: "open-gate", name } as const];
  const hasWaiting = jobs.scan(ranges.parked(name), 1).length > 0;
  const [expiresAt = 0] = usage.started;
  let { timerAt } = usage;
  if (timerAt !== undefined && timerAt <= now) timerAt = undefined;
  if (!hasWaiting && usage.running === 0 && expiresAt <= now) {
    if (timerAt !== undefined) cancelTimer(jobs, timerAt, timer);
    return jobs.delete(keys.gate(name));
  }

  let wantedAt = usage.running === 0 ? expiresAt : Infinity;
  if (hasWaiting) wantedAt = Math.min(opensAt(jobs, usage), now + RECHECK_MS);
  wantedAt = Math.ceil(wantedAt > now ? wantedAt : now + waitMs);
  if (wantedAt < (timerAt ?? Infinity)) {
    if (timerAt !== undefined) cancelTimer(jobs, timerAt, timer);
    setTimer(jobs, (timerAt = wantedAt), timer);
  }
  jobs.putJson(keys.gate(name), { ...usage, timerAt });
}
