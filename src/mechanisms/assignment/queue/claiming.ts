/** Chooses the jobs that a worker gets, within the limits of the queue, their tenants and their keys. */
import type { Bytes } from "../../../base/bytes.ts";
import { estimateBytes } from "../../../contract/json-data.ts";
import {
  aloneMsOf,
  claimText,
  dueAtOf,
  holderOf,
  type Job,
  keys,
  priorityText,
  ranges,
  RESERVED,
  STATE_LETTERS,
  type Tries,
  triesOf,
  triesText,
} from "./layout.ts";
import { cancelledAncestorTest, PARENT_CANCELLED } from "./flows.ts";
import { expiryOf } from "./expiry.ts";
import { enterGate, type Gate, gateOf, mayPass, waitAtGate } from "./gates.ts";
import type { FoundJob, Jobs } from "./jobs.ts";
import { chargeKeyRate, chargeRate, isKeyPaused, noteStart, parkForPause } from "./key-slots.ts";
import { promoteMessage } from "./outbox-order.ts";
import type { Turn } from "./turn.ts";

/** The parts of a job that its worker needs. The store logs each reply, so a small one matters. */
export interface ClaimedJob extends Pick<
  Job,
  | "payload"
  | "payloadBytes"
  | "id"
  | "tenant"
  | "key"
  | "addedAt"
  | "plannedAt"
  | "timeoutMs"
  | "traceparent"
  | "stepKey"
> {
  readonly name: string;
  readonly editedAt?: Job["editedAt"];
  readonly resets?: Job["resets"];
  /** The revision of the claim. */
  readonly claim: number;
  readonly attempt: number;
  /** The number of earlier claims that were lost. */
  readonly lost?: number | undefined;
  readonly snoozes?: number | undefined;
  readonly aloneMs?: number | undefined;
  /**
   * Set if the job must start when it is claimed. That applies if it has its own rate or a gate, or if its
   * key has several slots whose jobs must start in order.
   */
  readonly claimIsStart?: true | undefined;
  readonly attempts: number;
  /** Set if the job's result is stored. */
  readonly hasResult?: true | undefined;
  readonly salt?: string | undefined;
}

/** A turn stops claiming jobs once the records that it has examined total this many bytes. */
const PAYLOAD_BYTES = 1_048_576;
/**
 * The maximum number of extra jobs that a turn examines, to make up for jobs that it skips because
 * their ordering key is rate-limited.
 */
const SKIPPED_MAX = 4;
/** In one turn, a worker that takes only one priority skips this many tenants without such a job. */
const PASSED_MAX = 8;

export function claimedJob(
  name: string,
  job: Job,
  claim: number,
  attempt: number,
  tries: Tries,
  salt: string | undefined,
): ClaimedJob {
  const { payload, payloadBytes, id, addedAt, plannedAt, timeoutMs, traceparent } = job;
  const attempts = job.retry[0] ?? 1;
  const hasResult = keepsResult(job) || undefined;
  return {
    name,
    claim,
    attempt,
    lost: tries.lost,
    snoozes: tries.snoozes,
    aloneMs: aloneMsOf(tries),
    claimIsStart:
      (job.rate ?? tries.gate ?? tries.startBy) !== undefined || (job.slots ?? 1) > 1 || undefined,
    attempts,
    hasResult,
    salt,
    payload,
    payloadBytes,
    id,
    tenant: job.tenant,
    key: job.key,
    addedAt,
    editedAt: job.editedAt,
    resets: job.resets,
    plannedAt,
    timeoutMs,
    traceparent,
    stepKey: job.stepKey,
  };
}

export interface ClaimResult {
  readonly taken: readonly ClaimedJob[];
  readonly pauseMs?: number | undefined;
  /** True if the turn stopped early, although more jobs may be ready. */
  readonly isCutShort: boolean;
  /** True if the queue's concurrency limit lets no other worker claim a job. */
  readonly isAtLimit?: boolean | undefined;
  readonly hasMetId?: boolean | undefined;
  /** The job that is delayed until the worker can run it alone. */
  readonly awaits?: string | undefined;
  /** The position of the last tenant that was skipped. The worker's next turn continues after it. */
  readonly passedTo?: string | undefined;
}

/** Without `worker`, each job is claimed by a holder of its own. */
type Wanted = Pick<Turn, "want" | "busyMs" | "priority"> & {
  readonly worker: string | undefined;
  readonly passedTo?: ClaimResult["passedTo"];
  readonly waiter?: string | undefined;
  readonly stopsAtId?: Turn["stopsAtId"];
};

/**
 * Claims ready jobs. Tenants take turns. A tenant's jobs go by priority, then oldest first. The ready
 * job `first` goes before all others.
 */
export function claimJobs(jobs: Jobs, wanted: Wanted, first?: FoundJob): ClaimResult {
  const { want, priority } = wanted;
  const [{ tenants }, { concurrency, rate }] = [jobs, jobs.policy];
  const only = priority === undefined ? undefined : priorityText(priority);
  let passedTo = only && wanted.passedTo;
  const taken: ClaimedJob[] = [];
  if (want === 0 || jobs.get(keys.paused) !== undefined)
    return { taken, isCutShort: false, passedTo };
  first ??= promoteMessage(jobs);
  const allowed =
    concurrency === undefined ? Infinity : concurrency - jobs.countClaims(concurrency);
  const limit = Math.min(want, allowed);
  const turn: Progress = {
    taken,
    bytes: 0,
    hasMetId: false,
    started: (rate && jobs.numbers(keys.rate)) ?? [],
    hasCancelledAncestor: cancelledAncestorTest(jobs),
  };
  let [left, passed] = [limit + SKIPPED_MAX, 0];
  while (taken.length < limit && !isFull(turn) && !turn.pauseMs && left > 0 && !turn.awaits) {
    const next = first
      ? { tenant: first.job.tenant ?? "", turns: 1, ticketAfter: () => 0, position: passedTo }
      : tenants.next(passedTo);
    if (next === undefined) {
      if (taken.length > 0 || passedTo === undefined) break;
      // Unless the search began at the front, another turn must look there.
      return { taken, isCutShort: wanted.passedTo !== undefined };
    }
    const [{ tenant }, room] = [next, Math.min(limit - taken.length, next.turns, left)];
    const entries = first
      ? [{ rest: priorityText(first.job.priority) + first.name, value: triesText(first.tries) }]
      : jobs.scan(ranges.ready(tenant), room, undefined, only);
    first = undefined;
    const own = entries.filter(({ rest }) => rest.startsWith(only ?? ""));
    const served = serveTenant(jobs, wanted, turn, next, own);
    tenants.requeue(tenant, served);
    if (served > 0 || !tenants.get(tenant).hasReady || tenants.get(tenant).isHeld)
      left -= served || 1;
    else {
      passedTo = only && next.position;
      if (only === undefined || ++passed > PASSED_MAX) break;
    }
  }
  const { started, pauseMs, hasMetId, awaits } = turn;
  if (rate !== undefined && taken.length > 0) jobs.put(keys.rate, started.join(" "));
  const isCutShort = isFull(turn) || (limit > 0 && left === 0);
  const reasons = { isCutShort, isAtLimit: taken.length >= allowed, hasMetId, awaits };
  return { taken, pauseMs: pauseMs || undefined, passedTo, ...reasons };
}

/** What a turn has claimed so far, and why it must stop. */
interface Progress {
  readonly taken: ClaimedJob[];
  readonly hasCancelledAncestor: (job: Job) => boolean;
  bytes: number;
  /** The state of the queue's rate limit. */
  started: readonly number[];
  hasMetId: boolean;
  pauseMs?: number;
  awaits?: string;
}

function isFull({ hasMetId, bytes, taken }: Progress): boolean {
  return hasMetId || bytes >= PAYLOAD_BYTES || taken[0]?.aloneMs !== undefined;
}

/** Claims jobs from a tenant's ready `entries`. Returns how many count towards the tenant's share. */
function serveTenant(
  jobs: Jobs,
  wanted: Wanted,
  turn: Progress,
  { tenant, ticketAfter }: { tenant: string; ticketAfter: (served: number) => number },
  entries: readonly { rest: string; value: Bytes }[],
): number {
  const [{ tx, tenants }, { rate }, { taken }] = [jobs, jobs.policy, turn];
  const { worker, busyMs = Infinity } = wanted;
  let served = 0;
  for (const { rest, value } of entries) {
    if (isFull(turn) || !tenants.mayStart(tenant)) break;
    const name = rest.slice(2);
    const kv = jobs.get(keys.job(name));
    const job = kv && jobs.parse(name, kv);
    const bytes = (kv?.value.length ?? 0) + (job?.payloadBytes ?? 0);
    // A reply has room for one job of the largest size, but for little else.
    if (taken.length > 0 && bytes > PAYLOAD_BYTES) turn.bytes = Infinity;
    if (isFull(turn)) break;
    turn.hasMetId = wanted.stopsAtId === true && job?.id !== undefined;
    if (turn.hasMetId) break;
    const tries = triesOf(value);
    if (job !== undefined && passOn(jobs, name, job, tries)) {
      jobs.delete(ranges.ready(tenant) + rest);
      served++;
      continue;
    }
    if ((taken.length > 0 ? 0 : busyMs) < (aloneMsOf(tries) ?? 0)) {
      // Only a worker loop comes back for the job when its other jobs have ended.
      if (worker === undefined) break;
      jobs.delete(ranges.ready(tenant) + rest);
      awaitWorker(jobs, (turn.awaits = name), tries);
      break;
    }
    const gate = job && gateOf(jobs, name, job, tries);
    const divert = job && diversionOf(jobs, turn, { name, job, tries }, gate);
    if (divert !== undefined) {
      jobs.delete(ranges.ready(tenant) + rest);
      divert();
      turn.bytes += bytes;
      served++;
      continue;
    }
    const counted = rate === undefined ? turn.started : chargeRate(turn.started, tx.now, rate);
    if (typeof counted === "number") {
      turn.pauseMs = counted - tx.now;
      break;
    }
    const startsAt = job === undefined ? undefined : chargeKeyRate(jobs, job);
    if (startsAt === undefined) turn.started = counted;
    jobs.delete(ranges.ready(tenant) + rest);
    served++;
    if (job === undefined) tenants.track(tenant, name, "");
    if (job === undefined) continue;
    if (startsAt !== undefined) {
      jobs.delay(name, { ...tries, slot: true }, startsAt, dueAtOf(job, tries));
      continue;
    }
    // The worker of a saga gets the step's data, which is not stored with its job.
    turn.bytes += bytes + estimateBytes(jobs.owner?.dataOf(name, job.payload));
    const whole = jobs.withPayload(name, tries.count === 0 ? jobs.settlePolicy(name, job) : job);
    if (whole.isUnreadable === true) {
      jobs.setAside(name, job, tries, true);
      continue;
    }
    taken.push(storeClaim(jobs, wanted, name, whole, withGate(tries, gate)));
    noteStart(jobs, name, job, ticketAfter(served));
    if (gate !== undefined) enterGate(jobs, gate);
    // The next job of its key or gate may now be ready, and come before the rest of this scan.
    if ((job.slots ?? 1) > 1 || gate !== undefined) break;
  }
  return served;
}

/** Returns what happens to a ready job that must not start now. Call that once its entry is deleted. */
function diversionOf(
  jobs: Jobs,
  turn: Progress,
  { name, job, tries }: Pick<FoundJob, "name" | "job" | "tries">,
  gate: Gate | undefined,
): (() => void) | undefined {
  if (job.isUnreadable === true) return () => jobs.setAside(name, job, tries, true);
  const end = turn.hasCancelledAncestor(job)
    ? ({ is: "cancelled", reason: PARENT_CANCELLED } as const)
    : expiryOf(jobs, job, tries);
  if (end !== undefined) return () => jobs.end(name, job, tries, end);
  if (gate !== undefined && !mayPass(jobs, gate, tries))
    return () => waitAtGate(jobs, gate, name, job, tries);
  // With one slot, the job that paused the key was its only holder.
  if (job.key !== undefined && (job.slots ?? 1) > 1 && isKeyPaused(jobs, job.key))
    return () => parkForPause(jobs, name, job, tries);
  return undefined;
}

function withGate(tries: Tries, gate: Gate | undefined): Tries {
  if ((gate ?? tries.gate) === undefined) return tries;
  return { ...tries, gate: gate?.name, hasTurn: undefined };
}

/** Queues a ready job again if its owner leaves it to other workers. Returns true if so. */
function passOn(jobs: Jobs, name: string, job: Job, tries: Tries): boolean {
  const priority = jobs.owner?.passOn(job, tries);
  if (priority === undefined) return false;
  jobs.setPriority(name, priority);
  jobs.ready(name, { ...job, priority }, tries);
  return true;
}

function storeClaim(jobs: Jobs, by: Wanted, name: string, job: Job, tries: Tries): ClaimedJob {
  const { tx, tenants } = jobs;
  jobs.addClaim(keys.claim(by.worker ?? holderOf(name), name), claimText(job, tries, tx.now));
  tenants.track(job.tenant, name, STATE_LETTERS.running, STATE_LETTERS.ready);
  tenants.charge(job.tenant);
  jobs.history.count("started");
  jobs.history.count("waitedMs", tx.now - dueAtOf(job, tries));
  const salt = jobs.salt(by.worker ?? by.waiter);
  const claimed = claimedJob(name, job, tx.commitRevision, tries.count + 1, tries, salt);
  const hasOwnRate = job.tenant !== undefined && tenants.get(job.tenant).own?.rate !== undefined;
  return hasOwnRate ? { ...claimed, claimIsStart: true } : claimed;
}

/** Delays a job until its worker can run it alone. See `alone.ts`. */
export function awaitWorker(jobs: Jobs, name: string, tries: Tries): void {
  jobs.delay(name, { ...tries, slot: true }, jobs.tx.now + jobs.policy.claimMs);
  jobs.tenants.track(tries.tenant, name, RESERVED);
}

/** A result is stored only for `result`, or for the job's parent. */
export function keepsResult({ keep, parent }: Pick<Job, "keep" | "parent">): boolean {
  return (keep[0] ?? 0) > 0 || parent !== undefined;
}
