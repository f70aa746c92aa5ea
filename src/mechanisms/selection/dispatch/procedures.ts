/**
 * Dispatch in the keyspace: one record for each job, and one for each taker that has an offer or a job.
 *
 * The job holds its candidates and its deadline, so the search continues without the process that started it.
 *
 * Invariants:
 * I1 a job is offered to or taken by a taker exactly while the record of that taker names the job.
 * I2 an offer can be accepted only before its deadline, whether or not that deadline has fired.
 * I3 a pending job has exactly one deadline. No other job has one.
 * I4 a search asks each candidate at most once. So the id of the search and the taker identify an offer.
 *
 * Cost: a step reads the job, and its candidates in groups until one is free.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { utf8 } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { procedure } from "../../../contract/procedure.ts";
import type { BatchProcedure } from "../../kit/batch.ts";
import { batchProcedure } from "../../kit/batch.ts";
import type { StoredRecord } from "../../kit/record.ts";
import { record } from "../../kit/record.ts";
import { flag, integer, json, list, oneOf, optional, shape, text } from "../../kit/schema.ts";
import { sweepLater, sweepOf } from "../../kit/sweep.ts";

/** One procedure must be able to read them all. */
export const CANDIDATES_MAX = 64;
/** Where procedures run in the client, this many candidates share a round trip. */
const CANDIDATES_PER_READ = 8;
/** How often a waiting job looks whether a candidate has become free. */
const RETRY_MS = 250;

/**
 * `offered`: a candidate may respond. `waiting`: the remaining candidates are considering other offers. `taken`: a candidate has
 * accepted and is busy with it. `nobody`: the search ended without a taker.
 */
export type DispatchState = "offered" | "waiting" | "taken" | "completed" | "cancelled" | "nobody";

export interface Search {
  readonly id: string;
  /** The candidates, best first. */
  readonly to: readonly string[];
  readonly respondMs: number;
  readonly payload?: unknown;
}

export interface Job {
  readonly state: DispatchState;
  readonly search: Search;
  readonly keepMs: number;
  /** The candidates that have had the offer, in order. */
  readonly asked: readonly string[];
  readonly taker?: string | undefined;
  /** When it got its state. */
  readonly since: number;
  /** The deadline, while it is pending. */
  readonly until: number;
}

export const jobRecord: StoredRecord<Job> = record(
  "dispatch",
  shape({
    state: oneOf("offered", "waiting", "taken", "completed", "cancelled", "nobody"),
    search: shape({ id: text, to: list(text), respondMs: integer, payload: optional(json) }),
    keepMs: integer,
    asked: list(text),
    taker: optional(text),
    since: integer,
    until: integer,
  }),
);

export const takerRecord: StoredRecord<{ readonly job: string; readonly accepted: boolean }> =
  record("dispatch", shape({ job: text, accepted: flag }));

export interface JobName {
  /** What all keys of the dispatch begin with. */
  readonly prefix: string;
  readonly job: string;
}

export interface TakerStep {
  readonly do: "accept" | "decline" | "complete" | "release";
  readonly taker: string;
  readonly offerId?: string | undefined;
}

export type JobStep = JobName &
  (
    | { readonly do: "offer"; readonly search: Search; readonly keepMs: number }
    | { readonly do: "cancel"; readonly keepMs: number }
    /** Returns the job and the backend's time. */
    | { readonly do: "poll" }
    | TakerStep
  );

export interface JobReply {
  /** False if the step was refused. */
  readonly ok: boolean;
  /** The job already was as the step wanted it. */
  readonly duplicate: boolean;
  /** The job after the step. */
  readonly job?: Job | undefined;
  readonly now: number;
}

const PICKING: ReadonlySet<JobStep["do"]> = new Set(["offer", "decline", "release"]);

/** The steps of all callers of a process. */
export const jobSteps: BatchProcedure<JobStep, JobReply> = {
  ...batchProcedure("selection/dispatch/steps@2", (tx, step) => {
    const before = readJob(tx, step);
    const decided = decide(tx, step, before);
    if (decided !== undefined && decided !== before) store(tx, step, before, decided);
    return {
      ok: decided !== undefined,
      duplicate: decided === before,
      job: decided ?? before,
      now: tx.now,
    };
  }),
  // On etcd and PostgreSQL, steps that pick a candidate conflict often. An accept must not miss its deadline behind them.
  contention: (steps) =>
    steps.some((step) => PICKING.has(step.do)) ? "dispatch picks" : "dispatch responses",
};

/** Runs at the deadline of a pending job. */
export const moveOn: Procedure<JobName, void> = procedure(
  "selection/dispatch/move-on@1",
  (tx, name) => {
    const job = readJob(tx, name);
    if (job !== undefined && isOverdue(tx, job)) store(tx, name, job, nextOffer(tx, name, job));
  },
  ({ prefix }) => prefix,
);

/** Deletes jobs `keepMs` after their end. */
export const sweep: ReturnType<typeof sweepOf> = sweepOf("selection/dispatch/sweep@1", (kv) =>
  keptUntil(jobRecord.decode(kv)),
);

export function jobKey({ prefix, job }: JobName): Bytes {
  return `${prefix}j/${utf8(job)}` as Bytes;
}

export function takerKey(prefix: string, taker: string): Bytes {
  return `${prefix}t/${utf8(taker)}` as Bytes;
}

/** Whether the search for a taker goes on. */
export function isPending({ state }: Job): boolean {
  return state === "offered" || state === "waiting";
}

/** The taker that the job keeps from other jobs. */
export function occupiedBy(job: Job | undefined): string | undefined {
  return job?.state === "offered" || job?.state === "taken" ? job.taker : undefined;
}

/** The job after `step`; undefined if the step is refused. Writes nothing. */
function decide(tx: Tx, step: JobStep, job: Job | undefined): Job | undefined {
  switch (step.do) {
    case "offer": {
      const isNew =
        job === undefined || (job.state === "nobody" && job.search.id !== step.search.id);
      return isNew ? nextOffer(tx, step, newJob(tx, step.search, step.keepMs)) : job;
    }
    case "poll":
      return job;
    case "cancel": {
      if (job?.state === "completed") return undefined;
      if (job?.state === "cancelled") return job;
      // An unknown job is stored as cancelled, because its offer may still be on the way.
      const known = job ?? newJob(tx, { id: "", to: [], respondMs: 0 }, step.keepMs);
      return changed(tx, known, "cancelled", known.state === "taken" ? known.taker : undefined);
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
      return job.state === "offered" ? changed(tx, job, "taken", taker) : undefined;
    case "complete":
      if (job.state === "completed") return job;
      return job.state === "taken" ? changed(tx, job, "completed", taker) : undefined;
    case "decline":
      return job.state === "offered" ? nextOffer(tx, step, job) : undefined;
    case "release":
      return job.state === "taken" ? nextOffer(tx, step, job) : undefined;
  }
}

/** The job offered to its first free candidate, or waiting for one, or without a taker. */
function nextOffer(tx: Tx, { prefix }: JobName, job: Job): Job {
  const now = Math.floor(tx.now);
  const { to, respondMs } = job.search;
  let mayBecomeFree = false;
  const remaining = to.filter((each) => !job.asked.includes(each));
  while (remaining.length > 0) {
    const group = remaining.splice(0, CANDIDATES_PER_READ);
    const kvs = group.map((each) => tx.get(takerKey(prefix, each)));
    const taker = group[kvs.indexOf(undefined)];
    if (taker !== undefined)
      return {
        ...changed(tx, job, "offered", taker),
        asked: [...job.asked, taker],
        until: now + respondMs,
      };
    mayBecomeFree ||= kvs.some((kv) => kv !== undefined && !takerRecord.decode(kv).accepted);
  }
  const waiting = job.state === "waiting" ? job : changed(tx, job, "waiting");
  // The wait is limited, because other jobs may always get the candidates first.
  if (mayBecomeFree && now < waiting.since + 2 * respondMs)
    return { ...waiting, until: now + RETRY_MS };
  return changed(tx, job, "nobody");
}

/** The only function that writes a job. It keeps the taker's record and the deadline in step with it (I1, I3). */
function store(tx: Tx, { prefix, job }: JobName, before: Job | undefined, after: Job): void {
  const key = jobKey({ prefix, job });
  const [freed, occupied] = [occupiedBy(before), occupiedBy(after)];
  tx.put(key, jobRecord.encode(after));
  if (freed !== undefined) tx.delete(takerKey(prefix, freed));
  if (occupied !== undefined)
    tx.put(
      takerKey(prefix, occupied),
      takerRecord.encode({ job, accepted: after.state === "taken" }),
    );
  if (before !== undefined && isPending(before)) tx.undue(before.until, key);
  if (isPending(after)) tx.due(after.until, key, moveOn, { prefix, job });
  else if (after.state !== "taken") sweepLater(tx, sweep, `${prefix}j/`, keptUntil(after));
}

function readJob(tx: Tx, name: JobName): Job | undefined {
  const kv = tx.get(jobKey(name));
  return kv === undefined ? undefined : jobRecord.decode(kv);
}

function newJob(tx: Tx, search: Search, keepMs: number): Job {
  return { state: "waiting", search, keepMs, asked: [], since: Math.floor(tx.now), until: 0 };
}

function changed(tx: Tx, job: Job, state: DispatchState, taker?: string): Job {
  return { ...job, state, taker, since: Math.floor(tx.now) };
}

function isOverdue(tx: Tx, job: Job): boolean {
  return isPending(job) && job.until <= tx.now;
}

function keptUntil(job: Job): number {
  return isPending(job) || job.state === "taken" ? Infinity : job.since + job.keepMs;
}
