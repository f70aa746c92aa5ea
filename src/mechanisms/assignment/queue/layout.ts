/**
 * The keys and values of a queue. All keys are relative to the queue's prefix.
 *
 * Each job has a record, `j<job>`, and exactly one of these state entries:
 * - `r<tenant>/<priority><job>`: ready.
 * - `d<instant><job>`: delayed, or waiting for a retry. `i<job>` also stores the instant.
 * - `p<key>/<job>`: parked, because it has no slot of its ordering key. `p/<job>`: parked, because
 *   an earlier job with its id still runs. `p<gate>/<tenant>/<priority>/<job>`: it waits at a gate.
 * - `h<job>`: blocked until its children end.
 * - `c<worker>/<job>`: claimed. The fencing token comes from the revision of this entry.
 * - `f<instant><job>`: permanently failed, and kept until the instant. A job with an unreadable
 *   record is set aside here, with an instant that never comes.
 * - `e<instant><job>`: done, and kept until the instant.
 *
 * Other keys:
 * - `J<job>`: a large payload. It is kept apart, so that changes to the record do not upload it again.
 * - `N<job>`: only in older data. How many notices share the payload of a deleted job, if there are several.
 * - `C<worker>/<job>`: an outcome that waits for another client to apply it. See `hand-over.ts`.
 * - `n`: the last job number assigned.
 * - `nb`: the last job number before the queue was deleted, and until when a deleted queue keeps it.
 * - `nr`: the number of claimed jobs. It exists only once `concurrency` needs it, and while it is not 0.
 * - `nd`: the highest job number that a deletion of the queue has reached.
 * - `nw`: the number of waiting jobs, if the queue has `maxWaiting`. See `backlog.ts`.
 * - `ns`: the random part of the effect keys, from the id of the first worker that claimed a job.
 * - `u<id>`: the latest job with this id, and then the earlier one if that still runs.
 * - `F<id>`: how many failed jobs have this id, and the number of the latest job that replaced them.
 * - `v<job>`: how a deleted job has ended. `s<instant><job>`: when that is forgotten.
 * - `k<key>`: the usage of an ordering key. See `KeyUsage`.
 * - `z<instant><key>`: when the rate-limit state of an idle key expires.
 * - `t<ticket>/<tenant>`: the tenant queue, which orders the tenants that may start a job.
 * - `g<tenant>`: a tenant's record. See `Tenant`.
 * - `Tj<tenant>/<job>`: the index of a tenant's jobs. The value is the letter of the job's state.
 * - `Ts<rank>/<tenant>`: the tenants with unfinished jobs, largest first.
 * - `Tt<instant><tenant>`: when a tenant's rate is checked again.
 * - `Tp<0 or 1>/<tenant>`: a paused tenant, with 0 if it has ready jobs. `Tr<tenant>`: it has claims.
 * - `To<tenant>`: a copy of the limits that an override has given to one tenant.
 * - `G<gate>`: the usage of a gate. See `gates.ts`.
 * - `Z<scope>`: who has paused the queue, a tenant or a key with a snooze. See `pauses.ts`.
 * - `D<instant><letter><name>`: a timer. See `timers.ts`.
 * - `Y<schedule>`: how the latest job of a schedule has ended. See `history.ts`.
 * - `w<worker>`: a worker and the deadline of its claims. See also `CALLER_SIGN`.
 * - `b/<worker>`: an idle worker. `b`: the worker that was woken. See `IdleWorkers` in the kit.
 * - `x<job>`: why a running job was cancelled.
 * - `y<job>`: exists while workers refuse the job's payload.
 * - `l<job>`: a job's progress and log.
 * - `m<job>`: a parent's child counts.
 * - `o<job>/<index>`: the outcome of one child.
 * - `!<instant><job>`: a final failure that no listener has received yet. See `notices.ts`.
 * - `H…`: the counts over time, and the last ends. See `history.ts`.
 * - `P`: the policy, its override and the order of definitions. See `StoredPolicy` in the kit.
 * - `i/<instant><job>`: a job that snoozes or waits for the rate of its key, by when it became due.
 *   `i<job>` then stores this instant too. The value is the instant of the job's state entry.
 * - `q`: exists while the queue is paused. A deletion stores its mark here. See `deletion.ts`.
 * - `a`: the rate-limit state of the whole queue.
 * - `a/<instant><job>`: a ready message of an outbox, by its latest failure. It may have started since.
 * - `ap`: when the next failed message may go before new ones, and the number of the last one that did.
 */
import { after, text, utf8, type Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { RECORD_STEPS_MAX, requireParsable } from "../../../contract/budget.ts";
import { type Tx, WRITE_BYTES_MAX } from "../../../contract/procedure.ts";
import {
  type AttemptRecord,
  historySchema,
  LOST_BEFORE_ALONE,
} from "../../kit/worker/attempt-history.ts";
import { traceparentField } from "../../kit/object/diagnostics.ts";
import { decodeKeyPart, prefixEnd } from "../../kit/values/name.ts";
import { readJson, record, type StoredRecord } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import type { Start } from "../../kit/values/when.ts";
import { fieldsOf } from "../../kit/records/fields.ts";
import type { RetryOptions } from "../../../contract/retry-options.ts";
import { type DefinedPolicy, policySchema, retrySchema } from "./policy.ts";

/**
 * Maps each job state to a one-letter key prefix. Jobs in that state are indexed under the prefix.
 */
export const STATE_LETTERS = {
  ready: "r",
  delayed: "d",
  parked: "p",
  blocked: "h",
  running: "c",
  failed: "f",
  done: "e",
} as const;
export type JobState = keyof typeof STATE_LETTERS;

/** The letters of the jobs that `maxWaiting` counts, in key order. No other key begins with one. */
export const WAITING_LETTERS: readonly string[] = ["d", "h", "p", "r"];
/** In a tenant's index: a delayed job that already counts against the tenant's caps. See `alone.ts`. */
export const RESERVED = "D";

/** The entries whose keys begin with an instant, in the order in which `ripen` visits them. */
export const TIMED_KINDS = [
  "tenant",
  "delayed",
  "done",
  "failed",
  "idleKey",
  "ending",
  "notice",
] as const;
export type TimedKind = (typeof TIMED_KINDS)[number];

const TIMED_LETTERS = {
  ...STATE_LETTERS,
  idleKey: "z",
  ending: "s",
  notice: "!",
  tenant: "Tt",
} as const;

/** What the keys of each range begin with. */
export const ranges = {
  jobs: "j",
  history: "H",
  tenants: "t",
  largest: "Ts",
  pausedTenants: "Tp",
  pausing: "Tr",
  overridden: "To",
  pauses: "Z",
  timers: "D",
  gates: "G",
  ofTenant: (tenant: string): string => `Tj${tenant}/`,
  workers: "w",
  idle: "b",
  cancelled: "x",
  families: "m",
  refused: "y",
  demoted: "a/",
  rateWaits: "i/",
  ready: (tenant: string): string => `${STATE_LETTERS.ready}${tenant}/`,
  parked: (key: string): string => `${STATE_LETTERS.parked}${key}/`,
  claims: (worker: string): string => `${STATE_LETTERS.running}${worker}/`,
  timed: (kind: TimedKind): string => TIMED_LETTERS[kind],
  children: (job: string): string => `o${job}/`,
} as const;

/** The keys that the header describes. `job` is a job's name, and `key` is an ordering key. */
export const keys = {
  job: (job: string): string => ranges.jobs + job,
  payload: (job: string): string => `J${job}`,
  sharers: (job: string): string => `N${job}`,
  ready: (tenant: string, priority: number | undefined, job: string): string =>
    ranges.ready(tenant) + priorityText(priority) + job,
  timed: (kind: TimedKind, atMs: number, jobOrKey: string): string =>
    ranges.timed(kind) + encodeInstant(atMs) + jobOrKey,
  delay: (job: string): string => `i${job}`,
  parked: (key: string, job: string, place?: number): string =>
    ranges.parked(key) + (place === undefined ? job : `${jobName(place)}/${job}`),
  parkedForId: (job: string): string => ranges.parked("") + job,
  atGate: (gate: string, { tenant = "", priority }: Job, job: string): string =>
    `${ranges.parked(gate)}${tenant}/${priorityText(priority)}/${job}`,
  gate: (gate: string): string => ranges.gates + gate,
  lastOfSchedule: (schedule: string): string => `Y${schedule}`,
  blocked: (job: string): string => STATE_LETTERS.blocked + job,
  claim: (worker: string, job: string): string => ranges.claims(worker) + job,
  handedOver: (worker: string, job: string): string => `C${worker}/${job}`,
  lastNumber: "n",
  tombstone: "nb",
  running: "nr",
  waiting: "nw",
  salt: "ns",
  lastDeleted: "nd",
  id: (id: string): string => `u${id}`,
  failedWithId: (id: string): string => `F${id}`,
  ending: (job: string): string => `v${job}`,
  keyUsage: (key: string): string => `k${key}`,
  tenant: (ticket: string, tenant: string): string => `${ranges.tenants}${ticket}/${tenant}`,
  usage: (tenant: string): string => `g${tenant}`,
  pausedTenant: (tenant: string, hasReady: boolean): string =>
    `${ranges.pausedTenants}${hasReady ? 0 : 1}/${tenant}`,
  worker: (worker: string): string => ranges.workers + worker,
  idle: (worker: string): string => `${ranges.idle}/${worker}`,
  cancelled: (job: string): string => ranges.cancelled + job,
  refused: (job: string): string => ranges.refused + job,
  notes: (job: string): string => `l${job}`,
  family: (job: string): string => ranges.families + job,
  child: (job: string, index: number): string => ranges.children(job) + jobName(index),
  policy: "P",
  paused: "q",
  rate: "a",
  demoted: (atMs: number, job: string): string => ranges.demoted + encodeInstant(atMs) + job,
  promotion: "ap",
} as const;

/** Delays that end within this many ms share a deadline. */
export const DELAYED_STEP_MS = 100;

/** The value of `keys.paused` during a pause that a snooze has begun. */
export const SNOOZED = "z";

export const CHILD_POLICIES = ["fail-parent", "start-parent", "ignore", "remove"] as const;
export type ChildPolicy = (typeof CHILD_POLICIES)[number];

/** A reference to a job in any queue. */
export const refFields = { prefix: is.prefix, name: is.key };
export type JobRef = is.Shape<typeof refFields>;

export interface Job {
  /** If the job has `payloadBytes`, only `Jobs.withPayload` sets this. */
  readonly payload?: unknown;
  /** The size of a payload that has a key of its own. */
  readonly payloadBytes?: number | undefined;
  readonly addedAt: number;
  /** The time of the first `add` of its debounce. Only with `maxDelayMs`. */
  readonly firstAddedAt?: number | undefined;
  readonly startWithinMs?: number | undefined;
  /** The idempotency key of the saga's step that waits for the job. It is also the job's `effectKey`. */
  readonly stepKey?: string | undefined;
  /** The gate at which the job last had to wait. */
  readonly gate?: string | undefined;
  /** When `retry` or a debounce last replaced the payload. Each edit gets a later time. */
  readonly editedAt?: number | undefined;
  /** How often `retry` has requeued the job, and so reset its attempts. */
  readonly resets?: number | undefined;
  /** The end of the delay that it was added with. */
  readonly dueAt?: number | undefined;
  readonly plannedAt?: number | undefined;
  /** Set if its schedule has more than one planned time. */
  readonly recurs?: boolean | undefined;
  /** The trace context of the producer. */
  readonly traceparent?: string | undefined;
  /** The id that the caller chose. */
  readonly id?: string | undefined;
  readonly priority?: number | undefined;
  /** When a message of an outbox last failed. */
  readonly demotedAt?: number | undefined;
  readonly tenant?: string | undefined;
  readonly weight?: number | undefined;
  /**
   * The ordering key. `slots` limits how many jobs with this key run at once. `rate` replaces the
   * policy's per-key rate. It is set only if the producer's definition is new to the queue.
   */
  readonly key?: string | undefined;
  readonly slots?: number | undefined;
  readonly rate?: readonly number[] | undefined;
  /** The number that orders it among the parked jobs of its key, if that is not its own. */
  readonly place?: number | undefined;
  /** Set if the queue had no policy when the job was added. It has the producer's own `retry`. */
  readonly provisional?: RetryOptions | undefined;
  /** The retry policy: `[attempts, minMs, maxMs]`. */
  readonly retry: readonly number[];
  readonly timeoutMs?: number | undefined;
  /** The retention periods: `[keepResultMs, keepFailedMs]`. */
  readonly keep: readonly number[];
  readonly parent?: (JobRef & { readonly index: number }) | undefined;
  /**
   * `isParent` is set if the job has children, and `hasNotes` if it has progress or a log. The keys
   * for that data are accessed only if the flag is set.
   */
  readonly isParent?: boolean | undefined;
  readonly hasNotes?: boolean | undefined;
  /** Set if the record or the payload is unreadable. Such a job is never run or stored. */
  readonly isUnreadable?: true | undefined;
  /** How the job ended. `until` is when the record is deleted, in ms. */
  readonly end?:
    | { readonly is: "done" | "failed"; readonly until: number; readonly result?: unknown }
    | undefined;
}

/** The fields of a job that its producer chooses. The policy and the procedures give the others. */
type Chosen = Pick<
  Job,
  | "payload"
  | "plannedAt"
  | "recurs"
  | "traceparent"
  | "id"
  | "priority"
  | "tenant"
  | "weight"
  | "key"
  | "timeoutMs"
  | "startWithinMs"
  | "stepKey"
  | "isParent"
>;

export interface JobRequest extends Chosen {
  readonly retry?: RetryOptions | undefined;
  /** The policy of the producer's definition, if it has one. */
  readonly policy?: DefinedPolicy | undefined;
  /** Set if the caller can handle a refusal. Jobs from `tx`, schedules and `onSuccess` are already accepted. */
  readonly mayRefuse?: boolean | undefined;
}

export const tenantFields = {
  tenant: is.optional(is.bytes),
  weight: is.optional(is.between(0.1, 10_000)),
};

export const PRIORITY_MAX = 500;
/** Leaves room beside a payload for the job's progress, log and 128 KiB of history. */
const JOB_MARGIN_BYTES: number = 512 << 10;
const REPLY_MARGIN_BYTES: number = 8 << 10;
/** What parsing a new job may cost. The rest of a record's budget is for its end. */
export const JOB_STEPS_MAX: number = 0.9 * RECORD_STEPS_MAX;
export const PROGRESS_BYTES_MAX: number = 64 << 10;
export const LOG_BYTES_MAX: number = 256 << 10;

/** Throws TOO_LARGE unless one transaction has room for `copies` of a job's record, and its end. */
export function requireRoom(tx: Tx, stored: Bytes, copies = 1): void {
  requireParsable("queue", stored, JOB_STEPS_MAX / copies);
  requireBytes(tx, stored.length, copies);
}

export function requireBytes(tx: Tx, bytes: number, copies = 1): void {
  const most = (tx.writeBytesMax - JOB_MARGIN_BYTES) / copies;
  if (bytes <= most) return;
  const what = `the limit is ${most / 2 ** 20} MiB for a job`;
  throw fail("TOO_LARGE", { object: "queue", what, remedy: "Store large data elsewhere." });
}

/** Throws TOO_LARGE unless one reply has room for all of a job. Its record and notes have `bytes`. */
export function requireOneReply(job: Job, tries: Tries, bytes: number): void {
  const rest = (job.payloadBytes ?? 0) + jsonBytes(tries) + REPLY_MARGIN_BYTES;
  if (bytes + rest <= WRITE_BYTES_MAX) return;
  const what = `the limit is ${WRITE_BYTES_MAX / 2 ** 20} MiB for a job with its result`;
  throw fail("TOO_LARGE", { object: "queue", what, remedy: "Store large data elsewhere." });
}

export function jsonBytes(value: unknown): number {
  return utf8(JSON.stringify(value) ?? "").length;
}

const rateSchema: is.Schema<readonly number[]> = is.tuple(is.positive, is.positive);

const requestFields: is.FieldsOf<Chosen> = {
  payload: is.optional(is.json),
  plannedAt: is.optional(is.instantMs),
  recurs: is.optional(is.flag),
  traceparent: traceparentField,
  id: is.optional(is.bytes),
  priority: is.optional(is.integerBetween(-PRIORITY_MAX, PRIORITY_MAX)),
  ...tenantFields,
  key: is.optional(is.bytes),
  timeoutMs: is.optional(is.durationMs),
  startWithinMs: is.optional(is.between(1, 1e13)),
  stepKey: is.optional(is.text),
  isParent: is.optional(is.flag),
};

export const newJobSchema: is.Schema<JobRequest> = is.struct({
  ...requestFields,
  retry: is.optional(retrySchema),
  policy: is.optional(policySchema),
  mayRefuse: is.optional(is.flag),
});
export const addFields: is.FieldsOf<Start & { readonly job: JobRequest }> = {
  job: newJobSchema,
  atMs: is.optional(is.instantMs),
  delayMs: is.durationMs,
};

const jobFields: is.FieldsOf<Omit<Job, "isUnreadable">> = {
  ...requestFields,
  payloadBytes: is.optional(is.count),
  slots: is.optional(is.positive),
  rate: is.optional(rateSchema),
  place: is.optional(is.positive),
  provisional: is.optional(retrySchema),
  retry: is.list(is.durationMs, 3),
  keep: is.list(is.durationMs, 2),
  addedAt: is.instantMs,
  firstAddedAt: is.optional(is.instantMs),
  gate: is.optional(is.key),
  editedAt: is.optional(is.number),
  resets: is.optional(is.count),
  dueAt: is.optional(is.number),
  demotedAt: is.optional(is.instantMs),
  parent: is.optional(is.shape({ ...refFields, index: is.count })),
  hasNotes: is.optional(is.flag),
  end: is.optional(
    is.shape({ is: is.oneOf("done", "failed"), until: is.number, result: is.optional(is.json) }),
  ),
};

export const jobRecord: StoredRecord<Job> = record(
  "job",
  is.struct<Omit<Job, "isUnreadable">>(jobFields),
);
export const payloadRecord: StoredRecord<Pick<Job, "payload">> = record(
  "job",
  is.shape({ payload: is.json }),
);

/**
 * Decodes a job. For an unreadable record, returns the fields that are still valid. They let the
 * queue find the job's state entry and free its ordering key.
 */
export function readJob(kv: { readonly value: Bytes }): Job {
  const job = jobRecord.read(kv);
  if (job !== undefined) return job;
  const stored = fieldsOf(kv.value);
  const valid = Object.entries(jobFields)
    .map(([name, schema]) => [name, schema.read(stored.get(name))] as const)
    .filter(([, value]) => value !== undefined);
  return { addedAt: 0, retry: [], keep: [], ...Object.fromEntries(valid), isUnreadable: true };
}

export const LOG_LINES_MAX = 100;

export const linesSchema: is.Schema<readonly string[]> = is.list(is.text, LOG_LINES_MAX);

/**
 * The progress and log of a job. `lines` is the log of the attempt that reported most recently.
 * Each report replaces `lines`, so a resent report adds no duplicates.
 */
export const notesSchema = is.shape({
  claim: is.count,
  progress: is.optional(is.json),
  earlier: linesSchema,
  lines: linesSchema,
});
export type Notes = is.Read<typeof notesSchema>;

/** The attempts of a job. This is the value of the key that records the job's state. */
export interface Tries {
  /** The number of attempts started, including the `lost` ones. */
  readonly count: number;
  /** The number of attempts that ended because their claim was lost. */
  readonly lost?: number | undefined;
  /** The revision of the expired claim, until the job is claimed again. Its outcome still counts. */
  readonly lostClaim?: number | undefined;
  /** The value of `lost` when the job last ran alone, and its process survived. */
  readonly cleared?: number | undefined;
  /** The latest outcome that was reported by claim id, so that a repetition is recognised. */
  readonly receipt?: string | undefined;
  /** When the job became or becomes due, after an attempt, a retry or its children. */
  readonly dueAt?: number | undefined;
  /** When the running attempt was claimed. */
  readonly startedAt?: number | undefined;
  /** When a worker first refused the payload. Cleared when a handler may have run. */
  readonly refusedAt?: number | undefined;
  /** When the job expires. Cleared when a handler may have run. */
  readonly startBy?: number | undefined;
  /** How often the job has snoozed. */
  readonly snoozes?: number | undefined;
  /** When the snoozes since the last failure began, and the reason of the latest. */
  readonly snoozed?: { readonly since: number; readonly reason?: string | undefined } | undefined;
  /** In a claim: the gate whose concurrency it counts against. */
  readonly gate?: string | undefined;
  /** Set if a gate has made this job ready, so it may pass those that wait there. */
  readonly hasTurn?: true | undefined;
  /** The most recent error. */
  readonly error?: string | undefined;
  readonly history?: readonly AttemptRecord[] | undefined;
  /** Set once a worker has claimed the job. Unlike `count`, it is never taken back. */
  readonly wasClaimed?: true | undefined;
  /** Set if this delayed job still counts against the concurrency limit of its ordering key. */
  readonly slot?: true | undefined;
  /** A copy of the job's tenant, whose counts must stay right if the record is damaged. */
  readonly tenant?: string | undefined;
}

/**
 * How long a job runs alone, and how long it waits for each other handler. A handler may hang, and
 * must not block its worker for ever.
 */
export const ALONE_MS = 300_000;

/** Returns how many claims a job has lost since an attempt last failed while it ran alone. */
export function suspectLossesOf({ lost = 0, cleared = 0 }: Tries): number {
  return lost - cleared;
}

/** Returns how long a job must run alone, or undefined if it is not suspected of crashing its workers. */
export function aloneMsOf(tries: Tries): number | undefined {
  return suspectLossesOf(tries) < LOST_BEFORE_ALONE ? undefined : ALONE_MS;
}

export function triesText(tries: Tries): Bytes {
  const { count, error, slot, history, wasClaimed, tenant, dueAt, startBy, hasTurn } = tries;
  const detail = error ?? slot ?? history ?? wasClaimed ?? tenant ?? dueAt ?? startBy ?? hasTurn;
  return utf8(count === 0 && detail === undefined ? "0" : JSON.stringify(tries));
}

const triesSchema = is.either(
  is.count,
  is.struct<Tries>({
    count: is.count,
    lost: is.optional(is.count),
    lostClaim: is.optional(is.count),
    cleared: is.optional(is.count),
    receipt: is.optional(is.shortText),
    dueAt: is.optional(is.number),
    startedAt: is.optional(is.instantMs),
    refusedAt: is.optional(is.instantMs),
    startBy: is.optional(is.instantMs),
    snoozes: is.optional(is.count),
    snoozed: is.optional(is.shape({ since: is.instantMs, reason: is.optional(is.shortText) })),
    gate: is.optional(is.key),
    hasTurn: is.optional(is.oneOf(true)),
    error: is.optional(is.text),
    history: is.optional(historySchema),
    wasClaimed: is.optional(is.oneOf(true)),
    slot: is.optional(is.oneOf(true)),
    tenant: is.optional(is.bytes),
  }),
);

/**
 * Returns the value of a claim. Most claims are a job's first, and store only `@<startedAt>`. The
 * sign is `PLAIN` instead if the job's success needs nothing from its record.
 */
export function claimText(job: Job, before: Tries, startedAt: number): Bytes {
  if (before === NO_TRIES) return `${isPlain(job) ? PLAIN : "@"}${Math.floor(startedAt)}` as Bytes;
  const started = { count: before.count + 1, startedAt, wasClaimed: true } as const;
  return triesText({ ...before, ...started, lostClaim: undefined });
}

export const PLAIN = "!";

function isPlain(job: Job): boolean {
  const { id, key, tenant, parent, isParent, hasNotes, payloadBytes, keep } = job;
  const needs = id ?? key ?? tenant ?? parent ?? isParent ?? hasNotes ?? payloadBytes;
  return needs === undefined && (keep[0] ?? 0) === 0;
}

const NO_TRIES: Tries = { count: 0 };

/** An unreadable history counts as empty, so that the job can still run. */
export function triesOf(value: Bytes): Tries {
  if (value === "0") return NO_TRIES;
  if (value.startsWith("@") || value.startsWith(PLAIN))
    return { count: 1, startedAt: is.instantMs.read(Number(value.slice(1))), wasClaimed: true };
  const read = readJson(value, triesSchema) ?? 0;
  return typeof read === "number" ? { count: read } : read;
}

/** A worker id cannot contain `/`, which separates it from the job in the key of a claim. */
export const workerId: is.Schema<string> = is.where(
  is.key,
  "an id without /",
  (id) => !id.includes("/"),
);

/** The maximum number of worker records that one operation reads. */
export const WORKERS_MAX = 900;

const workerSchema = is.shape({
  /** The worker's process, such as `billing@pod-7`. */
  by: is.shortText,
  /** Set for a claim by id whose caller got further jobs, and so may not have begun this one. */
  isOneOfMany: is.optional(is.flag),
  /** The time limit of the job of a claim by id. A heartbeat then need not read the payload. */
  timeoutMs: is.optional(is.number),
  /** The length with which a claim by id began. */
  claimMs: is.optional(is.durationMs),
  /** The number of the worker's latest turn, and of the jobs that it holds. */
  turn: is.count,
  claims: is.count,
  /** When the claims expire, and when the deadline that checks this fires next. */
  until: is.number,
  dueAt: is.number,
  /** How long the claims are extended after an outage. Set to 0 once they have been extended. */
  graceMs: is.durationMs,
  /** Identifies the worker's code, for the owner of the jobs. */
  version: is.optional(is.shortText),
  /** The id of its definition, if it has one. */
  definition: is.optional(is.shortText),
  /** The job that the worker runs alone once its handlers have ended. See `alone.ts`. */
  awaits: is.optional(is.key),
  /** See `ClaimResult`. */
  passedTo: is.optional(is.key),
  /** 1 while the store refuses its outcomes, or else 0. Setting it takes no room, so a full store allows that. */
  lacksRoom: is.optional(is.count),
});
export type WorkerRecord = is.Read<typeof workerSchema>;
/** The `turn` of a record that stands for no worker. It only keeps a late first turn from registering one. */
export const RETIRED_TURN: number = Number.MAX_SAFE_INTEGER;

/**
 * Callers of `claim` are stored as workers whose names start with these signs. Each job that they
 * hold has a worker of its own, and so a deadline of its own. The signs sort after all other names.
 */
export const CALLER_SIGN = "|";
const HOLDER_SIGN = "~";

/** Returns the worker that holds the job `name` for a caller of `claim`. */
export function holderOf(name: string): string {
  return HOLDER_SIGN + name;
}

/** The inverse of `holderOf`. Returns undefined for any other worker. */
export function jobOfHolder(worker: string): string | undefined {
  return worker.startsWith(HOLDER_SIGN) ? worker.slice(HOLDER_SIGN.length) : undefined;
}

export function isCaller(worker: string): boolean {
  return worker.startsWith(CALLER_SIGN) || worker.startsWith(HOLDER_SIGN);
}

/** An unreadable worker counts as gone. */
export function workerOf(kv: { readonly value: Bytes } | undefined): WorkerRecord | undefined {
  return kv && readJson(kv.value, workerSchema);
}

const RETIRED_READS_MAX = 8;

/** True if `range`, the full prefix of a queue's workers, has a record that is not retired. */
export function hasWorkers(tx: Tx, range: Bytes): boolean {
  // Each turn changes its worker's record, so this reads no more of them than it must.
  for (let [from, reads] = [range, 0]; reads < RETIRED_READS_MAX; reads++) {
    const [kv] = tx.range(from, prefixEnd(range), { limit: 1 });
    if (kv === undefined) return false;
    if (workerOf(kv)?.turn !== RETIRED_TURN) return true;
    from = after(kv.key);
  }
  return true;
}

/** Encodes a job number as the name used in keys. Names sort in numeric order. */
export function jobName(number: number): string {
  const digits = number.toString(36);
  return String.fromCharCode(96 + digits.length) + digits;
}

export function jobNumber(name: string): number {
  return Number.parseInt(name.slice(1), 36);
}

/** Formats a job name as the number that users see, such as `#17`. */
export function formatJobNumber(name: string): string {
  return `#${jobNumber(name)}`;
}

/** Returns the id that the caller chose, or else the job number. */
export function formatJobId(name: string, { id }: Pick<Job, "id">): string {
  return id === undefined ? formatJobNumber(name) : text(id as Bytes);
}

/** Decodes a job's tenant or ordering key. */
export function partText(part: string | undefined): string | undefined {
  return part && decodeKeyPart(text(part as Bytes));
}

/** Returns the number of a job's last attempt. A lost claim uses up no attempt. */
export function maxAttemptsOf(job: { attempts: number; lost?: number | undefined }): number {
  return Math.min(job.attempts + (job.lost ?? 0), Number.MAX_SAFE_INTEGER);
}

/** Includes `addedAt`, because job numbers can repeat after a restore or in a copy of the store. */
export function effectKeyOf(job: {
  salt?: string | undefined;
  name: string;
  addedAt: number;
  stepKey?: string | undefined;
}): string {
  return job.stepKey ?? `${job.salt}-${Math.floor(job.addedAt).toString(36)}-${job.name}`;
}

/** Returns when the job's next or running attempt became due, in ms. */
export function dueAtOf(job: Job, tries: Tries): number {
  return tries.dueAt ?? job.dueAt ?? job.addedAt;
}

/** Returns since when a due job has waited, in ms. A snooze does not end that wait. */
export function waitingSince(job: Job, tries: Tries): number {
  return tries.snoozed?.since ?? dueAtOf(job, tries);
}

/** Returns when a job that is kept has ended, in ms. */
export function endedAtOf({ end, keep }: Job): number | undefined {
  return end && end.until - (keep[end.is === "done" ? 0 : 1] ?? 0);
}

export function queueOf({ prefix }: Pick<JobRef, "prefix">): string {
  return decodeKeyPart(text(prefix.slice(prefix.indexOf("/") + 1, -1) as Bytes));
}

/** Returns the job name in an entry's key. `rest` is the key after its first letter. */
export function jobAt(letter: string, rest: string): string {
  if (TIMED_KINDS.some((kind) => ranges.timed(kind) === letter)) return afterInstant(rest);
  const priority = letter === STATE_LETTERS.ready ? priorityText() : "";
  return rest.slice(rest.lastIndexOf("/") + 1 + priority.length);
}

const INSTANT_DIGITS = 9;

/** The start of the state entries of jobs that are set aside. */
export const SET_ASIDE: string = STATE_LETTERS.failed + encodeInstant(Infinity);

/** Encodes a time for use in keys. Encoded times sort chronologically. */
export function encodeInstant(atMs: number): string {
  return Math.ceil(Math.min(atMs, 36 ** INSTANT_DIGITS - 1))
    .toString(36)
    .padStart(INSTANT_DIGITS, "0");
}

/** Returns the time in an `<instant><job>` key, in ms. */
export function instantOf(part: string): number {
  return Number.parseInt(part.slice(0, INSTANT_DIGITS), 36);
}

/** Returns the job name in an `<instant><job>` key. */
export function afterInstant(part: string): string {
  return part.slice(INSTANT_DIGITS);
}

/** Encodes a priority so that the highest priority sorts first. */
export function priorityText(priority = 0): string {
  return (PRIORITY_MAX - priority).toString(36).padStart(2, "0");
}

/**
 * Returns the delay before the next attempt, in ms. The delay doubles with each attempt, never
 * decreases, and never exceeds `maxMs`.
 */
export function retryDelay(
  name: string,
  attempt: number,
  [, minMs = 0, maxMs = 0]: readonly number[],
): number {
  // Each job has a fixed jitter factor, so jobs that fail together do not retry together.
  const jitter = jitterOf(jobNumber(name));
  return Math.ceil(Math.min(maxMs, minMs * 2 ** Math.min(attempt - 1, 64)) * jitter);
}

/** Returns a factor from 0.5 to 1. The factors of different seeds spread evenly. */
export function jitterOf(seed: number): number {
  return 0.5 + ((Math.abs(seed) * 0.618_033_988_749_895) % 1) / 2;
}
