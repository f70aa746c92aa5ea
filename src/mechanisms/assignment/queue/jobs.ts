/**
 * The state transitions of a queue's jobs within a transaction. `key-slots.ts` and
 * `tenants.ts` decide their order.
 *
 * Invariants:
 * - I1 Each job has a record and exactly one state entry.
 * - I2 An unreadable record is never rewritten. Only a cancellation deletes it.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, ProcedureName, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { IdleWorkers } from "../../kit/idle-workers.ts";
import { prefixEnd } from "../../kit/name.ts";
import { PAGE_BYTES } from "../../kit/procedure.ts";
import { readJson } from "../../kit/record.ts";
import { count, type Schema, struct } from "../../kit/schema.ts";
import type { Start } from "../../kit/when.ts";
import { block, detachChildren, notifyParent } from "./flows.ts";
import { freeSlot, takeSlot } from "./key-slots.ts";
import {
  addFields,
  encodeInstant,
  instantOf,
  type Job,
  jobName,
  jobNumber,
  jobRecord,
  type JobState,
  keys,
  type Notes,
  ranges,
  readJob,
  SET_ASIDE,
  STATE_LETTERS,
  type TimedKind,
  type Tries,
  triesOf,
  triesText,
} from "./layout.ts";
import { addTenant, requeueTenant } from "./tenants.ts";

/**
 * Deadlines for delayed jobs are rounded up to a multiple of this interval. Deadlines that delete old
 * entries use `KEPT_STEP_MS` or more.
 */
const DELAYED_STEP_MS = 100;
const KEPT_STEP_MS = 1_000;
/** While jobs are ready, only one new job in this many wakes a worker. */
const JOBS_PER_WAKE_UP = 36;
/** An ended job may be deleted late, by up to this fraction of its retention period. */
const LATE_SHARE = 1 / 64;

export interface Entry {
  /** The rest of the key, after the queue's prefix and the scanned prefix. */
  readonly rest: string;
  readonly value: Bytes;
  readonly modRevision: number;
}

/** How a job ended. A cancelled job is deleted immediately. */
export interface End {
  readonly is: "done" | "failed" | "cancelled";
  /** The handler's result. A cancelled job has one if its handler returned. */
  readonly result?: unknown;
  /** True if the handler itself has failed the job for good, with a `JobError`. */
  readonly isRejected?: boolean | undefined;
}

export interface FoundJob {
  readonly name: string;
  readonly state: JobState;
  readonly job: Job;
  readonly tries: Tries;
  /** The key that records the job's state. Undefined while the job is running. */
  readonly entry?: string | undefined;
  /** When a delayed job becomes due, in ms. */
  readonly runAt?: number | undefined;
  readonly notes?: Notes | undefined;
  /** The process that runs the job. */
  readonly by?: string | undefined;
  /** The job that a parked job waits for. */
  readonly ahead?: string | undefined;
}

export type NewJob = Omit<Job, "addedAt">;

/**
 * A job to add. If it replaces a running job, it is stored in this form until the running job ends.
 */
export interface JobToAdd extends Start {
  readonly job: NewJob;
}

const replacementSchema = struct<JobToAdd>(addFields);

export interface QueueArgs {
  readonly prefix: string;
}

export interface SettleArgs extends QueueArgs {
  readonly name: string;
  /**
   * What `settle` does with the children of a removed parent job. If this field is omitted,
   * `settle` only checks whether the parent must fail.
   */
  readonly children?: "cancel" | "forget" | undefined;
}

export interface ExpireArgs extends QueueArgs {
  readonly worker: string;
  /** The worker's process. Set after the first page of claims, when its record is gone. */
  readonly by?: string | undefined;
}

/**
 * A primitive that runs its work as jobs, such as a saga. It is called in the transaction of each
 * event, and may create and cancel jobs there.
 */
export interface JobOwner {
  ended(name: string, job: Job, tries: Tries, end: End): void;
  /** A worker has claimed the job, and returned it without starting its handler. */
  returned(name: string, job: Job): void;
}

/** The procedures that `Jobs` schedules to run later. */
export interface Deadlines {
  readonly ripen: Procedure<QueueArgs, void>;
  readonly settle: Procedure<SettleArgs, void>;
  readonly expire: ProcedureName<ExpireArgs>;
}

export class Jobs {
  readonly tx: Tx;
  readonly prefix: string;
  readonly idle: IdleWorkers;
  /** Set during a turn. Jobs that become ready wake nobody, because that turn may claim them. */
  isInTurn = false;
  readonly deadlines: Deadlines;
  readonly owner: JobOwner | undefined;
  /** Shared with the queues that `other` returns. */
  #read = { bytes: 0 };
  /** Whether any running job is cancelled. One read of this replaces a read for each job. */
  #hasCancelled: boolean | undefined;

  constructor(tx: Tx, prefix: string, deadlines: Deadlines, owner?: JobOwner) {
    [this.tx, this.prefix, this.deadlines, this.owner] = [tx, prefix, deadlines, owner];
    this.idle = new IdleWorkers(tx, prefix + ranges.idle);
  }

  /** Returns the jobs of another queue in the same transaction. */
  other(prefix: string): Jobs {
    if (prefix === this.prefix) return this;
    const other = new Jobs(this.tx, prefix, this.deadlines);
    other.#read = this.#read;
    return other;
  }

  /** True once a deadline has read so much that it must leave other jobs to its next run. */
  get isPageFull(): boolean {
    return this.#read.bytes >= PAGE_BYTES;
  }

  /** Returns undefined if the key does not exist or its value does not match `schema`. */
  getJson<T>(part: string, schema: Schema<T>): T | undefined {
    const kv = this.get(part);
    return kv === undefined ? undefined : readJson(kv.value, schema);
  }
  putJson(part: string, value: object): void {
    this.put(part, utf8(JSON.stringify(value)));
  }
  /** Reads a value of space-separated numbers. Returns an empty array if there is no such value. */
  numbers(part: string): readonly number[] {
    const numbers = this.get(part)?.value.split(" ").map(Number) ?? [];
    return numbers.every(Number.isFinite) ? numbers : [];
  }
  get(part: string): KeyValue | undefined {
    const kv = this.tx.get((this.prefix + part) as Bytes);
    this.#read.bytes += kv?.value.length ?? 0;
    return kv;
  }
  put(part: string, value: string): void {
    this.tx.put((this.prefix + part) as Bytes, value as Bytes);
  }
  delete(part: string): void {
    this.tx.delete((this.prefix + part) as Bytes);
  }
  /** Returns the first `limit` entries whose keys start with `part`, in key order, up to `part + before`. */
  scan(part: string, limit: number, before?: string): readonly Entry[] {
    const from = (this.prefix + part) as Bytes;
    return this.tx
      .range(from, before === undefined ? prefixEnd(from) : ((from + before) as Bytes), { limit })
      .map(({ key, value, modRevision }) => ({ rest: key.slice(from.length), value, modRevision }));
  }

  job(name: string): Job | undefined {
    const kv = this.get(keys.job(name));
    return kv === undefined ? undefined : readJob(kv);
  }

  /** Reports whether the job was cancelled while it was running. */
  isCancelled(name: string): boolean {
    this.#hasCancelled ??= this.scan(ranges.cancelled, 1).length > 0;
    return this.#hasCancelled && this.get(keys.cancelled(name)) !== undefined;
  }

  cancelReason(name: string): string | undefined {
    const kv = this.get(keys.cancelled(name));
    return kv && text(kv.value);
  }

  markCancelled(name: string, reason: string): void {
    this.#hasCancelled = true;
    this.put(keys.cancelled(name), utf8(reason));
  }

  hasWorker(worker: string): boolean {
    return this.get(keys.worker(worker)) !== undefined;
  }

  /** Returns the name of a job that workers refuse. */
  firstRefused(): string | undefined {
    return this.scan(ranges.refused, 1)[0]?.rest;
  }

  /** The number of the latest job. Not a valid number if its key is damaged. */
  get lastNumber(): number {
    return Number(this.get(keys.lastNumber)?.value ?? 0);
  }

  /** Changes the priority of a claimed job. It applies when the job becomes ready again. */
  setPriority(name: string, priority: number): void {
    const job = this.job(name);
    if (job === undefined || job.isUnreadable === true) return;
    this.put(keys.job(name), jobRecord.encode({ ...job, priority }));
  }

  /** Returns the name of the job that has this id. */
  ownerOf(id: string): string | undefined {
    return this.get(keys.id(id))?.value;
  }

  /**
   * Finds a job and its state. For a running job, `tries` is left empty, because finding it would
   * require a search of all workers.
   */
  find(name: string): FoundJob | undefined {
    const job = this.job(name);
    if (job === undefined) return undefined;
    const { end, tenant = "", priority, key } = job;
    const at = (state: JobState, entry: string, runAt?: number): FoundJob | undefined => {
      const kv = this.get(entry);
      return kv && { name, state, job, tries: triesOf(kv.value), entry, runAt };
    };
    if (end !== undefined)
      return at(end.is, keys.timed(end.is, end.until, name)) ?? at("failed", SET_ASIDE + name);
    const delayed = this.get(keys.delay(name))?.value;
    if (delayed !== undefined)
      return at("delayed", STATE_LETTERS.delayed + delayed + name, instantOf(delayed));
    const waits =
      at("ready", keys.ready(tenant, priority, name)) ??
      (key === undefined ? undefined : at("parked", keys.parked(key, name))) ??
      (job.isParent === true ? at("blocked", keys.blocked(name)) : undefined) ??
      at("failed", SET_ASIDE + name);
    return waits ?? { name, state: "running", job, tries: { count: 0 } };
  }

  /** Deletes the state entry of a job that is not running. */
  removeEntry({ name, state, job, entry = "" }: FoundJob): void {
    this.delete(entry);
    if (state === "ready") requeueTenant(this, job.tenant ?? "", 0);
    if (state === "delayed") this.delete(keys.delay(name));
  }

  /** Creates a job and returns its name. */
  create(given: NewJob, { atMs, delayMs }: Start): string {
    const runAt = atMs ?? this.tx.now + delayMs;
    const number = this.lastNumber + 1;
    if (count.read(number) === undefined)
      throw fail("LAYOUT", {
        object: `queue ${text(this.prefix as Bytes)}${keys.lastNumber}`,
        what: "is not a job number",
        remedy: "Set the key to the highest job number in use.",
      });
    const [name, job] = [jobName(number), { ...given, addedAt: this.tx.now }];
    this.put(keys.lastNumber, String(number));
    this.put(keys.job(name), jobRecord.encode(job));
    if (job.id !== undefined) this.put(keys.id(job.id), name);
    if (job.isParent === true) block(this, name, runAt);
    else if (runAt > this.tx.now) this.delay(name, { count: 0 }, runAt);
    else this.admit(name, job, { count: 0 });
    return name;
  }

  /**
   * Makes a job ready to run. The job waits in the `parked` state instead if its ordering key is at
   * the concurrency limit, or if other jobs already wait for that key.
   */
  admit(name: string, job: Job, before: Tries): void {
    const [{ key }, { slot }] = [job, before];
    const tries = slot === true ? { ...before, slot: undefined } : before;
    if (key !== undefined && slot !== true && !takeSlot(this, name, key, job.slots))
      return this.put(keys.parked(key, name), triesText(tries));
    this.ready(name, job, tries);
  }

  /** Marks a job as ready to be claimed, and wakes a worker if one is needed. */
  ready(name: string, { tenant = "", weight, priority }: Job, tries: Tries): void {
    this.put(keys.ready(tenant, priority, name), triesText(tries));
    const isFirst = addTenant(this, tenant, weight);
    if (this.isInTurn) return;
    if (isFirst) this.idle.wake();
    else if (jobNumber(name) % JOBS_PER_WAKE_UP === 0) this.idle.wakeAnother();
  }

  /** Wakes one more worker if jobs are ready, and the queue is not paused. */
  wakeIfReady(): void {
    if (this.hasReady()) this.idle.wakeAnother();
  }

  /** Reports whether a job is ready, and the queue is not paused. */
  hasReady(): boolean {
    return this.scan(ranges.tenants, 1).length > 0 && this.get(keys.paused) === undefined;
  }

  delay(name: string, tries: Tries, atMs: number): void {
    this.put(keys.timed("delayed", atMs, name), triesText(tries));
    this.put(keys.delay(name), encodeInstant(atMs));
    this.scheduleRipen("delayed", atMs);
  }

  /**
   * Ends a job. The caller must already have deleted the key that records the job's state.
   * `hasSlot` is true if the job counts against the concurrency limit of its ordering key.
   */
  end(name: string, job: Job, tries: Tries, end: End, hasSlot = true): void {
    const { is } = end;
    const result = is === "done" ? end.result : undefined;
    if (job.isUnreadable === true && is !== "cancelled")
      return this.setAside(name, job, tries, hasSlot);
    const [keepResultMs = 0, keepFailedMs = 0] = job.keep;
    const keepMs = is === "done" ? keepResultMs : keepFailedMs;
    if (this.isCancelled(name)) this.delete(keys.cancelled(name));
    if (tries.refusedAt !== undefined) this.delete(keys.refused(name));
    if (is !== "cancelled" && keepMs > 0) {
      const until = this.tx.now + keepMs;
      this.put(keys.job(name), jobRecord.encode({ ...job, end: { is, result, until } }));
      this.put(keys.timed(is, until, name), triesText(tries));
      this.scheduleRipen(is, until);
    } else this.forget(name, job, is === "cancelled");
    if (job.key !== undefined && hasSlot) freeSlot(this, job.key);
    notifyParent(this, name, job, {
      state: is,
      result,
      error: is === "failed" ? tries.error : undefined,
    });
    this.owner?.ended(name, job, tries, end);
    if (job.id === undefined) return;
    const next = this.replacement(job.id);
    if (next === undefined) return;
    this.delete(keys.replacement(job.id));
    this.create(next.job, next);
  }

  /**
   * Lists an unreadable job as failed until a user retries or cancels it. Its parent keeps waiting.
   * The caller must already have deleted the job's state entry.
   */
  setAside(name: string, job: Job, { count, lost, refusedAt }: Tries, hasSlot: boolean): void {
    if (refusedAt !== undefined) this.delete(keys.refused(name));
    if (this.isCancelled(name)) return this.end(name, job, { count }, { is: "cancelled" }, hasSlot);
    const error = `this version cannot read the record ${text((this.prefix + keys.job(name)) as Bytes)}`;
    this.put(SET_ASIDE + name, triesText({ count, lost, error }));
    if (job.key !== undefined && hasSlot) freeSlot(this, job.key);
  }

  /** Returns the job that replaces the running job with this id. */
  replacement(id: string): JobToAdd | undefined {
    return this.getJson(keys.replacement(id), replacementSchema);
  }

  /**
   * Deletes a job's record and related keys. Keeps the id-to-job mapping if another job now has the
   * id.
   */
  forget(name: string, { id, isParent, hasNotes }: Job, isCancelled = false): void {
    if (isParent === true) detachChildren(this, name, isCancelled);
    if (hasNotes === true) this.delete(keys.notes(name));
    this.delete(keys.job(name));
    if (id !== undefined && this.ownerOf(id) === name) this.delete(keys.id(id));
  }

  settleAt(atMs: number, name: string, children?: SettleArgs["children"]): void {
    const { prefix } = this;
    this.tx.setDeadline(atMs, prefix + keys.family(name), this.deadlines.settle, {
      prefix,
      name,
      children,
    });
  }

  /**
   * Sets a deadline for `atMs` or slightly later. The deadline releases delayed jobs and deletes expired
   * entries.
   */
  scheduleRipen(kind: TimedKind, atMs: number): void {
    const delayedAt = Math.ceil(atMs / DELAYED_STEP_MS) * DELAYED_STEP_MS;
    const dueAt = kind === "delayed" ? delayedAt : retentionDeadlineAt(this.tx.now, atMs);
    this.tx.setDeadline(dueAt, this.prefix, this.deadlines.ripen, { prefix: this.prefix });
  }
}

/** Rounds up the end of a retention period, so that many records share one deadline. */
export function retentionDeadlineAt(now: number, atMs: number): number {
  const lateMs = 2 ** Math.floor(Math.log2(Math.max(1, atMs - now) * LATE_SHARE));
  const step = Math.max(KEPT_STEP_MS, lateMs);
  return Math.ceil(atMs / step) * step;
}
