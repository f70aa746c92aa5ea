/**
 * The backend side of dispatch. There is one record per job, and one per taker that has an offer or
 * a job.
 *
 * A job's record includes its candidates and deadline, so the search continues without the process
 * that started it.
 *
 * Invariants:
 * - I1 A taker's record names a job if and only if the job is offered to or taken by the taker,
 *   or has reserved it.
 * - I2 An offer or a hold is over at its deadline, even if the deadline has not fired yet.
 * - I3 A pending or taken job has exactly one deadline. Other jobs have none.
 * - I4 A search asks each candidate at most once, so the search id and the taker identify an offer.
 * - I5 A waiting job is on the wait list of each remaining candidate. Other jobs are on none.
 * - I6 A free candidate with a wait list is reserved for one of its jobs, until `wake` has run.
 *
 * Cost: a step reads the job, then reads candidates in groups until it finds a free candidate.
 */
import { after as keyAfter, text, utf8, type Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import { putSwept, sweepLater, sweepProcedure } from "../../kit/records/sweep.ts";
import * as is from "../../kit/records/schema.ts";
import { byPrefix, deadlineProcedure } from "../../kit/records/procedure.ts";
import { fieldsOf, stringIn } from "../../kit/records/fields.ts";
import { prefixEnd } from "../../kit/values/name.ts";

/**
 * The maximum number of candidates per job. One transaction must be able to read all their records.
 */
export const CANDIDATES_MAX = 64;
/**
 * The number of candidates to read per round trip, on backends where the client runs procedures.
 */
const CANDIDATES_PER_READ = 8;

/**
 * The state of a job.
 *
 * - `offered`: a candidate has an open offer.
 * - `waiting`: the remaining candidates are considering other offers.
 * - `taken`: a candidate has accepted the job and holds it until a deadline.
 * - `nobody`: the search ended without a taker.
 */
export type DispatchState = "offered" | "waiting" | "taken" | "completed" | "cancelled" | "nobody";

const searchSchema = is.shape({
  id: is.text,
  /** The candidates, best first. */
  to: is.list(is.text, CANDIDATES_MAX),
  respondMs: is.count,
  holdMs: is.count,
  payload: is.optional(is.json),
});
export type Search = is.Read<typeof searchSchema>;

export const jobRecord = record(
  "dispatch",
  is.shape({
    state: is.oneOf("offered", "waiting", "taken", "completed", "cancelled", "nobody"),
    search: searchSchema,
    keepMs: is.count,
    /** The candidates that have received the offer, in order. */
    asked: is.list(is.text, CANDIDATES_MAX),
    taker: is.optional(is.text),
    /** When the job entered this state. */
    since: is.integer,
    /** When the open offer, the wait for a candidate, or the taker's hold ends. */
    until: is.integer,
    /** The fencing token of the latest acceptance, or 0 if there was none. */
    token: is.count,
  }),
);
export type Job = RecordOf<typeof jobRecord>;

export const takerRecord = record(
  "dispatch",
  is.shape({ job: is.text, accepted: is.flag, reserved: is.optional(is.flag) }),
);

export interface JobName {
  /** The key prefix of the dispatch. */
  readonly prefix: string;
  readonly job: string;
}

export interface TakerStep {
  readonly do: "accept" | "decline" | "extend" | "complete" | "release";
  readonly taker: string;
  readonly offerId?: string | undefined;
  /** Only for `extend`. */
  readonly holdMs?: number | undefined;
}

export type JobStep = JobName &
  (
    | { readonly do: "offer"; readonly search: Search; readonly keepMs: number }
    | { readonly do: "cancel"; readonly keepMs: number }
    /** Returns the job and the backend's time. */
    | { readonly do: "poll" }
    | TakerStep
  );

const nameFields = { prefix: is.prefix, job: is.text };
const takerFields = {
  taker: is.text,
  offerId: is.optional(is.text),
  holdMs: is.optional(is.count),
};
const jobStep = is.variants<JobStep, "do", keyof JobName>("do", nameFields, {
  offer: { search: searchSchema, keepMs: is.count },
  cancel: { keepMs: is.count },
  poll: {},
  accept: takerFields,
  decline: takerFields,
  extend: takerFields,
  complete: takerFields,
  release: takerFields,
});

export interface JobReply {
  /** False if the step was refused. */
  readonly ok: boolean;
  /** True if the job was already in the requested state. */
  readonly duplicate: boolean;
  /** The job after the step. */
  readonly job?: Job | undefined;
  readonly now: number;
}

const PICKING: ReadonlySet<JobStep["do"]> = new Set(["offer", "decline", "release"]);

/** Runs a batch of dispatch operations from the callers in one process. */
export const jobSteps: BatchProcedure<JobStep, JobReply> = {
  ...batchProcedure("selection/dispatch/steps@3", jobStep, (tx, step) => {
    if (step.do === "cancel") deleteIfUnreadable(tx, step);
    const before = readJob(tx, step);
    if (before !== undefined && step.do !== "offer") tx.useReserve("work");
    const decided = decide(tx, step, before);
    if (decided !== undefined && decided !== before) store(tx, step, before, decided);
    return {
      ok: decided !== undefined,
      duplicate: decided === before,
      job: decided ?? before,
      now: tx.now,
    };
  }),
  // On etcd and PostgreSQL, operations that pick a candidate often conflict. Commit them
  // separately, so that they cannot delay an `accept` until its offer has expired.
  contention: (steps) =>
    steps.some((step) => PICKING.has(step.do)) ? "dispatch picks" : "dispatch responses",
};

/** Looks for the next candidate when an offer, a wait or a hold reaches its deadline. */
export const moveOn: Procedure<JobName, void> = deadlineProcedure(
  "selection/dispatch/move-on@2",
  is.struct<JobName>(nameFields),
  (tx, name) => {
    const job = readJob(tx, name);
    if (job !== undefined && isOverdue(tx, job)) store(tx, name, job, nextOffer(tx, name, job));
  },
  byPrefix,
);

const wakeUpSchema = is.shape({
  prefix: is.prefix,
  taker: is.text,
  /** The part of a key in the taker's wait list that follows the list's prefix. */
  from: is.bytes,
});
type WakeUp = is.Read<typeof wakeUpSchema>;

/**
 * Lets the jobs that wait for a candidate look again, oldest first. A candidate that became free
 * gets an offer. A candidate that accepted may have been a job's last chance, which ends its
 * search. One job can use most of a transaction's keys, so each job has its own transaction.
 */
export const wake: Procedure<WakeUp, void> = deadlineProcedure(
  "selection/dispatch/wake@1",
  wakeUpSchema,
  (tx, wakeUp) => {
    const { prefix, taker } = wakeUp;
    const [entry, job = ""] = nextWaiter(tx, wakeUp) ?? [];
    if (entry === undefined) return;
    lookAgain(tx, { prefix, job }, entry);
    wakeSoon(tx, { ...wakeUp, from: keyAfter(entry).slice(waitList(prefix, taker).length) });
  },
  byPrefix,
);

/** Deletes jobs `keepMs` after their end. */
export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "selection/dispatch/sweep@1",
  (kv) => {
    const job = jobRecord.read(kv);
    return job && keptUntil(job);
  },
);

export function jobKey({ prefix, job }: JobName): Bytes {
  return `${prefix}j/${utf8(job)}` as Bytes;
}

export function takerKey(prefix: string, taker: string): Bytes {
  return `${prefix}t/${utf8(taker)}` as Bytes;
}

/** The prefix of a candidate's wait list. The length separates the ids `a` and `a/b`. */
function waitList(prefix: string, taker: string): Bytes {
  return `${prefix}w/${utf8(taker).length}/${utf8(taker)}/` as Bytes;
}

/** Returns the entries of a job in the wait lists (I5). They sort by the start of the wait. */
function waiterKeys({ prefix, job: name }: JobName, job: Job | undefined): readonly Bytes[] {
  if (job?.state !== "waiting") return [];
  const entry = `${String(job.since).padStart(16, "0")}/${utf8(name)}`;
  return remainingOf(job).map((taker) => (waitList(prefix, taker) + entry) as Bytes);
}

/** Returns the candidates that have not received the offer, best first. */
export function remainingOf({ search, asked }: Job): string[] {
  return search.to.filter((each) => !asked.includes(each));
}

/** Reports whether the search for a taker is still running. */
export function isPending({ state }: Job): boolean {
  return state === "offered" || state === "waiting";
}

/** Returns the taker that has the job's open offer or is working on the job. */
export function occupiedBy(job: Job | undefined): string | undefined {
  return job?.state === "offered" || job?.state === "taken" ? job.taker : undefined;
}

/** Returns the job as it is after `step`, or undefined if the step is refused. Writes nothing. */
function decide(tx: Tx, step: JobStep, job: Job | undefined): Job | undefined {
  switch (step.do) {
    case "offer": {
      const isNew =
        job === undefined || (job.state === "nobody" && job.search.id !== step.search.id);
      if (!isNew) return job;
      return nextOffer(tx, step, newJob(tx, step.search, step.keepMs, job?.token));
    }
    case "poll":
      return job;
    case "cancel": {
      if (job?.state === "completed") return undefined;
      if (job?.state === "cancelled") return job;
      // Store an unknown job as cancelled, because its `offer` request may still be in flight.
      const known = job ?? newJob(tx, { id: "", to: [], respondMs: 0, holdMs: 0 }, step.keepMs);
      return withState(tx, known, "cancelled", known.state === "taken" ? known.taker : undefined);
    }
    default:
      return job === undefined ? undefined : respond(tx, step, job);
  }
}

function respond(tx: Tx, step: JobName & TakerStep, job: Job): Job | undefined {
  const { taker, offerId = job.search.id } = step;
  if (taker !== job.taker || offerId !== job.search.id || isOverdue(tx, job)) return undefined;
  switch (step.do) {
    case "accept":
      if (job.state === "taken") return job;
      return job.state === "offered" ? accepted(tx, job) : undefined;
    case "extend": {
      if (job.state !== "taken") return undefined;
      const until = Math.floor(tx.now) + (step.holdMs ?? job.search.holdMs);
      return until > job.until ? { ...job, until } : job;
    }
    case "complete":
      if (job.state === "completed") return job;
      return job.state === "taken" ? withState(tx, job, "completed", taker) : undefined;
    case "decline":
      return job.state === "offered" ? nextOffer(tx, step, job) : undefined;
    case "release":
      return job.state === "taken" ? nextOffer(tx, step, job) : undefined;
  }
}

/**
 * Starts the taker's hold. The token is the backend's time in microseconds, so it also grows after
 * the job's record was deleted.
 */
function accepted(tx: Tx, job: Job): Job {
  const now = Math.floor(tx.now);
  const token = Math.max(job.token + 1, 1_000 * now);
  return { ...withState(tx, job, "taken", job.taker), until: now + job.search.holdMs, token };
}

/**
 * Returns the job with an offer to the first free candidate. If no candidate is free, the state is
 * `waiting` or `nobody`.
 */
function nextOffer(tx: Tx, { prefix, job: name }: JobName, job: Job): Job {
  const now = Math.floor(tx.now);
  const { respondMs } = job.search;
  let mayBecomeFree = false;
  const remaining = remainingOf(job);
  while (remaining.length > 0) {
    const group = remaining.splice(0, CANDIDATES_PER_READ);
    const kvs = group.map((each) => tx.get(takerKey(prefix, each)));
    const taker = group[kvs.findIndex((kv) => kv === undefined || isReservedFor(name, kv))];
    if (taker !== undefined)
      return {
        ...withState(tx, job, "offered", taker),
        asked: [...job.asked, taker],
        until: now + respondMs,
      };
    mayBecomeFree ||= kvs.some(isConsidering);
  }
  const waiting = job.state === "waiting" ? job : withState(tx, job, "waiting");
  // Wait only a limited time for a busy candidate, because other jobs might get that candidate
  // first every time.
  const until = waiting.since + 2 * respondMs;
  return mayBecomeFree && now < until ? { ...waiting, until } : withState(tx, job, "nobody");
}

function isReservedFor(job: string, taker: KeyValue): boolean {
  const found = takerRecord.read(taker);
  return found?.reserved === true && found.job === job;
}

/** Reports whether a taker has an open offer, or is about to get one. */
function isConsidering(taker: KeyValue | undefined): boolean {
  return taker !== undefined && takerRecord.read(taker)?.accepted === false;
}

/**
 * Returns the key and the job of the next entry in a candidate's wait list. For a free candidate,
 * that is the oldest entry, and the candidate is reserved for its job (I6).
 */
function nextWaiter(
  tx: Tx,
  { prefix, taker, from }: WakeUp,
): [key: Bytes, job: string] | undefined {
  const [key, list] = [takerKey(prefix, taker), waitList(prefix, taker)];
  const kv = tx.get(key);
  const isFree = kv === undefined || takerRecord.read(kv)?.reserved === true;
  // The end of the candidate's new offer wakes the list again.
  if (!isFree && isConsidering(kv)) return undefined;
  const [entry] = tx.range((list + (isFree ? "" : from)) as Bytes, prefixEnd(list), { limit: 1 });
  if (entry === undefined && isFree) tx.delete(key);
  if (entry === undefined) return undefined;
  const job = text(entry.key.slice(entry.key.indexOf("/", list.length) + 1) as Bytes);
  if (isFree) tx.put(key, takerRecord.encode({ job, accepted: false, reserved: true }));
  return [entry.key, job];
}

/** Schedules `wake` for the next job that waits for the candidate, if there is one. */
function wakeSoon(tx: Tx, wakeUp: WakeUp): void {
  const [key] = nextWaiter(tx, wakeUp) ?? [];
  if (key !== undefined) tx.setDeadline(Math.floor(tx.now), key, wake, wakeUp);
}

/** Continues the search of a job in a wait list. An unreadable job loses its entry. */
function lookAgain(tx: Tx, name: JobName, entry: Bytes): void {
  const kv = tx.get(jobKey(name));
  const job = kv && jobRecord.read(kv);
  if (job === undefined || !waiterKeys(name, job).includes(entry)) return tx.delete(entry);
  const next = nextOffer(tx, name, job);
  if (next.state !== "waiting") store(tx, name, job, next);
}

/**
 * Writes a job, and updates its deadline, the taker's record and the wait lists to match (I1, I3,
 * I5). No other function writes a job.
 */
function store(tx: Tx, { prefix, job }: JobName, before: Job | undefined, after: Job): void {
  const key = jobKey({ prefix, job });
  const [freed, occupied] = [occupiedBy(before), occupiedBy(after)];
  putSwept(tx, sweep, `${prefix}j/`, { key, value: jobRecord.encode(after) });
  if (freed !== undefined) tx.delete(takerKey(prefix, freed));
  if (occupied !== undefined)
    tx.put(
      takerKey(prefix, occupied),
      takerRecord.encode({ job, accepted: after.state === "taken" }),
    );
  for (const each of waiterKeys({ prefix, job }, before)) tx.delete(each);
  for (const each of waiterKeys({ prefix, job }, after)) tx.put(each, "" as Bytes);
  const isExtension = before?.state === "taken" && after.state === "taken";
  if (freed !== undefined && !isExtension) wakeSoon(tx, { prefix, taker: freed, from: "" });
  if (before !== undefined && hasDeadline(before)) tx.cancelDeadline(before.until, key);
  if (hasDeadline(after)) tx.setDeadline(after.until, key, moveOn, { prefix, job });
  else sweepLater(tx, sweep, `${prefix}j/`, keptUntil(after));
}

function readJob(tx: Tx, name: JobName): Job | undefined {
  const kv = tx.get(jobKey(name));
  return kv === undefined ? undefined : jobRecord.decode(kv);
}

/** Deletes an unreadable job. Also frees its taker, if the record still names one. */
function deleteIfUnreadable(tx: Tx, name: JobName): void {
  const kv = tx.get(jobKey(name));
  if (kv === undefined || jobRecord.read(kv) !== undefined) return;
  tx.delete(kv.key);
  const taker = tx.get(takerKey(name.prefix, stringIn(fieldsOf(kv.value), "taker") ?? ""));
  if (taker !== undefined && takerRecord.read(taker)?.job === name.job) tx.delete(taker.key);
}

function newJob(tx: Tx, search: Search, keepMs: number, token = 0): Job {
  const since = Math.floor(tx.now);
  return { state: "waiting", search, keepMs, asked: [], since, until: 0, token };
}

function withState(tx: Tx, job: Job, state: DispatchState, taker?: string): Job {
  return { ...job, state, taker, since: Math.floor(tx.now) };
}

/** False once the job has ended. No other key refers to it then. */
export function hasDeadline(job: Job): boolean {
  return isPending(job) || job.state === "taken";
}

function isOverdue(tx: Tx, job: Job): boolean {
  return hasDeadline(job) && job.until <= tx.now;
}

function keptUntil(job: Job): number {
  return hasDeadline(job) ? Infinity : job.since + job.keepMs;
}
