/**
 * The state transitions of a queue's jobs within a transaction. `key-slots.ts` and
 * `tenants.ts` decide their order.
 *
 * Invariants:
 * - I1 Each job has a record and exactly one state entry.
 * - I2 An unreadable record is never rewritten. Only a cancellation deletes it.
 * - I3 A large payload is written once. It is read only for a worker, a notice or a user.
 */
import { after, type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import {
  type Procedure,
  type ProcedureName,
  READ_BYTES_MAX,
  type Tx,
} from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { IdleWorkers } from "../../kit/worker/idle-workers.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { PAGE_BYTES } from "../../kit/records/procedure.ts";
import { readJson } from "../../kit/records/record.ts";
import { count, type Schema } from "../../kit/records/schema.ts";
import { StoredPolicy, definitionId } from "../../kit/records/stored-policy.ts";
import type { Start } from "../../kit/values/when.ts";
import { Backlog } from "./backlog.ts";
import { endingOf, type HowEnded, storeEnding } from "./endings.ts";
import { countFailed } from "./failed-ids.ts";
import { block, detachChildren, newFamily, notifyParent } from "./flows.ts";
import { leaveGate } from "./gates.ts";
import { retentionDeadlineAt } from "./retention.ts";
import { History } from "./history.ts";
import type { JobOwner } from "./job-owner.ts";
import { freeSlot, takeSlot } from "./key-slots.ts";
import {
  afterInstant,
  DELAYED_STEP_MS,
  encodeInstant,
  instantOf,
  type Job,
  jobName,
  jobNumber,
  jobRecord,
  type JobRequest,
  type JobState,
  keys,
  type Notes,
  payloadRecord,
  queueOf,
  ranges,
  readJob,
  requireOneReply,
  requireRoom,
  RETIRED_TURN,
  SET_ASIDE,
  STATE_LETTERS,
  type TimedKind,
  type Tries,
  triesOf,
  triesText,
  workerOf,
} from "./layout.ts";
import { addNotice, type FailedJob } from "./notices.ts";
import { clearExpiry, setExpiry } from "./expiry.ts";
import { Tenants } from "./tenants.ts";
import {
  applyDefaults,
  type DefinedPolicy,
  type JobPart,
  keepOf,
  missingParts,
  policySchema,
  type QueuePolicy,
  withRetry,
} from "./policy.ts";

/**
 * A deadline may make 96 reads and 96 writes. It starts no further job after this many, so that the
 * last job still fits.
 */
const PAGE_KEYS = 44;
/** A larger payload gets a key of its own. For a smaller one, that key would cost more than it saves. */
const INLINE_BYTES_MAX = 1_024;
const SALT_LENGTH = 10;
/** The parsed policy of a record. The steps of a batch share the record. */
const APPLIED = new WeakMap<object, { readonly prefix: string; readonly policy: QueuePolicy }>();

export interface Entry {
  /** The rest of the key, after the queue's prefix and the scanned prefix. */
  readonly rest: string;
  readonly value: Bytes;
  readonly modRevision: number;
}

/** How a job ended. A job that is cancelled or replaced is deleted immediately. */
export interface End {
  readonly is: "done" | "failed" | "cancelled";
  /** Set if the job is cancelled because a later job has taken its id, or because it has not started in time. */
  readonly as?: "replaced" | "expired" | undefined;
  /** Why a job that was not running is cancelled. */
  readonly reason?: string | undefined;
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

export interface JobToAdd extends Start {
  readonly job: JobRequest;
}

export interface QueueArgs {
  readonly prefix: string;
}

export interface RipenArgs extends QueueArgs {
  /** If set, the deadline applies a new policy instead. It has reached this tenant. */
  readonly reviewed?: string | undefined;
  /** If set, the deadline deletes the payload of this deleted job instead. Only data format 2 has it. */
  readonly orphan?: string | undefined;
  /** If set, the deadline deletes the tombstone of a deleted queue instead. */
  readonly isTombstone?: boolean | undefined;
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
  /** The id of its definition, in case its record is damaged. */
  readonly definition?: string | undefined;
  /** The worker's process. Set after the first page of claims, when its record is gone. */
  readonly by?: string | undefined;
  /** If set, the deadline applies the outcome of this job instead. See `hand-over.ts`. */
  readonly handedOver?: string | undefined;
}

/** The procedures that `Jobs` schedules to run later. */
export interface Deadlines {
  readonly ripen: Procedure<RipenArgs, void>;
  readonly settle: Procedure<SettleArgs, void>;
  readonly expire: ProcedureName<ExpireArgs>;
}

export class Jobs {
  readonly tx: Tx;
  readonly prefix: string;
  readonly idle: IdleWorkers;
  readonly tenants: Tenants = new Tenants(this);
  readonly backlog: Backlog = new Backlog(this);
  readonly history: History = new History(this);
  /** Set during a turn. Jobs that become ready wake nobody, because that turn may claim them. */
  isInTurn = false;
  /** Set in a step that deletes the queue. Its jobs leave no endings. */
  isDeleting = false;
  /** Set during a worker's turn. That worker gets the failures that its reports cause. */
  reporter: { worker: string; failures: FailedJob[]; claims: number } | undefined;
  readonly deadlines: Deadlines;
  readonly owner: JobOwner | undefined;
  /** Shared by all queues of a step. */
  used = { bytes: 0, reads: 0, writes: 0 };
  #queues: Map<string, Jobs> | undefined;
  /** Whether any running job is cancelled. One read of this replaces a read for each job. */
  #hasCancelled: boolean | undefined;
  /** False once it is known that the queue does not count its claims. */
  #mayCountClaims = true;
  /** The number of claims, if they were counted and no counter is stored yet. */
  #claims: number | undefined;
  readonly #parsed = new Map<string, { readonly value: Bytes; readonly job: Job }>();
  #salt: string | undefined;
  #stored: StoredPolicy<DefinedPolicy> | undefined;

  constructor(tx: Tx, prefix: string, deadlines: Deadlines, owner?: JobOwner) {
    [this.tx, this.prefix, this.deadlines, this.owner] = [tx, prefix, deadlines, owner];
    this.idle = new IdleWorkers(tx, prefix + ranges.idle);
  }

  /** Returns the jobs of another queue in the same transaction. */
  other(prefix: string): Jobs {
    if (prefix === this.prefix) return this;
    return this.#queues?.get(prefix) ?? this.share(new Jobs(this.tx, prefix, this.deadlines));
  }

  /** Makes another queue part of this step. Each instance remembers counts, so a queue must have only one. */
  share(other: Jobs): Jobs {
    this.#queues ??= new Map<string, Jobs>([[this.prefix, this]]);
    other.used = this.used;
    other.#queues = this.#queues.set(other.prefix, other);
    return other;
  }

  /** Ends a step that began with this queue. */
  finish(isDeadline: boolean): void {
    this.history.store(this.#queues ? [...this.#queues.values()] : [], isDeadline);
  }

  get stored(): StoredPolicy<DefinedPolicy> {
    if (this.#stored !== undefined) return this.#stored;
    const stored = new StoredPolicy(this.tx, this.prefix + keys.policy, policySchema);
    stored.onChange = (before) => {
      const { maxWaiting, perTenant } = stored.policy ?? {};
      const recounts = (maxWaiting === undefined) !== (before?.maxWaiting === undefined);
      if (recounts) this.backlog.reset();
      const hasOtherCaps = JSON.stringify(perTenant) !== JSON.stringify(before?.perTenant);
      if ((recounts || hasOtherCaps) && this.lastNumber !== 0) this.scheduleReview();
    };
    return (this.#stored = stored);
  }

  /** The policy in force, with the override and the defaults. */
  get policy(): QueuePolicy {
    const { stored, prefix } = this;
    const known = APPLIED.get(stored.record);
    if (known?.prefix === prefix) return known.policy;
    const policy = applyDefaults(prefix, stored.policy, stored.override);
    APPLIED.set(stored.record, { prefix, policy });
    return policy;
  }

  /**
   * Returns the policy for the jobs of one caller. The caller's options override the stored policy
   * if its definition is new to the queue, as during a deployment. See `StoredPolicy.isAhead`.
   */
  policyFor(own: DefinedPolicy | undefined): QueuePolicy {
    const { stored, prefix } = this;
    return own && stored.isAhead(own) ? applyDefaults(prefix, stored.policy, own) : this.policy;
  }

  /** True once a deadline has done so much that it must leave other jobs to its next run. */
  get isPageFull(): boolean {
    const { bytes, reads, writes } = this.used;
    return bytes >= PAGE_BYTES || Math.max(reads, writes) >= PAGE_KEYS;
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
    this.used.reads++;
    this.used.bytes += kv?.value.length ?? 0;
    return kv;
  }
  put(part: string, value: string): void {
    this.tx.put((this.prefix + part) as Bytes, value as Bytes);
    this.used.writes++;
    this.backlog.note(part, 1);
  }
  delete(part: string): void {
    this.tx.delete((this.prefix + part) as Bytes);
    this.used.writes++;
    this.backlog.note(part, -1);
  }
  /** Returns the first `limit` entries whose keys start with `part`, and whose rest is within the bounds. */
  scan(part: string, limit: number, before?: string, last?: string): readonly Entry[] {
    const from = (this.prefix + part) as Bytes;
    this.used.reads++;
    const start = last === undefined ? from : after((from + last) as Bytes);
    return this.tx
      .range(start, before === undefined ? prefixEnd(from) : ((from + before) as Bytes), { limit })
      .map(({ key, value, modRevision }) => ({ rest: key.slice(from.length), value, modRevision }));
  }

  /** Returns the last key that starts with `part`. */
  last(part: string): KeyValue | undefined {
    const from = (this.prefix + part) as Bytes;
    this.used.reads++;
    return this.tx.range(from, prefixEnd(from), { limit: 1, reverse: true })[0];
  }

  /** Returns a job without its payload, if that is large. */
  job(name: string): Job | undefined {
    const kv = this.get(keys.job(name));
    return kv && this.parse(name, kv);
  }

  /** Returns the job with its payload. The result is unreadable if the payload is. */
  withPayload(name: string, job: Job): Job {
    if (job.payloadBytes === undefined) return job;
    return { ...job, ...(this.largePayload(name) ?? { isUnreadable: true }) };
  }

  largePayload(name: string): Pick<Job, "payload"> | undefined {
    const kv = this.get(keys.payload(name));
    return kv && payloadRecord.read(kv);
  }

  /** Decodes a job's record, at most once in a step. A large result makes that costly. */
  parse(name: string, { value }: KeyValue): Job {
    const known = this.#parsed.get(name);
    if (known?.value === value) return known.job;
    const job = readJob({ value });
    this.#parsed.set(name, { value, job });
    return job;
  }

  /** Stores a job with a new payload. Throws TOO_LARGE. */
  putWithPayload(name: string, job: Job): void {
    const value = jobRecord.encode(job);
    requireRoom(this.tx, value);
    // An owner reads the payloads of its jobs at each event, and keeps them small.
    const mayBeLarge = value.length > INLINE_BYTES_MAX && this.owner === undefined;
    const apart = mayBeLarge ? payloadRecord.encode({ payload: job.payload }) : "";
    if (apart.length <= INLINE_BYTES_MAX) return this.put(keys.job(name), value);
    this.put(keys.payload(name), apart);
    this.putJob(name, { ...job, payload: undefined, payloadBytes: apart.length });
  }

  /** Stores a changed record, and returns its size. `job` must not be a result of `withPayload`. */
  putJob(name: string, job: Job): number {
    const value = jobRecord.encode(job);
    this.put(keys.job(name), value);
    this.#parsed.set(name, { value, job });
    return value.length;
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
    const kv = this.get(keys.worker(worker));
    return kv !== undefined && workerOf(kv)?.turn !== RETIRED_TURN;
  }

  /** Returns the name of a job that workers refuse. */
  firstRefused(): string | undefined {
    return this.scan(ranges.refused, 1)[0]?.rest;
  }

  /** The number of the latest job. Not a valid number if its key is damaged. */
  get lastNumber(): number {
    return Number(this.get(keys.lastNumber)?.value ?? this.numbers(keys.tombstone)[0] ?? 0);
  }

  /**
   * Returns the number of claimed jobs. Without a counter, it counts up to `most` of them. If there
   * are fewer, the next claim starts the counter.
   */
  countClaims(most: number): number {
    const [stored] = this.numbers(keys.running);
    // If a counter is damaged, it must not stop the queue for ever.
    if (stored !== undefined && (stored < most || this.scan(STATE_LETTERS.running, 1).length > 0))
      return stored;
    const found = this.scan(STATE_LETTERS.running, most).length;
    if (found < most) [this.#claims, this.#mayCountClaims] = [found, true];
    return found;
  }

  /** Returns the salt of the effect keys. If there is none yet, it is a hash of `random`. */
  salt(random?: string): string | undefined {
    // An owner, such as a saga, makes its own effect keys.
    if (this.owner !== undefined) return undefined;
    this.#salt ??= this.get(keys.salt)?.value.slice(0, SALT_LENGTH);
    if (this.#salt === undefined && random !== undefined)
      this.put(keys.salt, (this.#salt = definitionId(random).slice(0, SALT_LENGTH)));
    return this.#salt;
  }

  /** Stores a claim. `entry` is its key without the queue's prefix. */
  addClaim(entry: string, value: Bytes): void {
    this.put(entry, value);
    this.#changeClaims(1);
  }

  /** Deletes a claim. `key` is its whole key. Its `value` names its tenant. */
  removeClaim(key: string, value: Bytes | undefined): void {
    const { tenant, gate, startedAt = this.tx.now } = triesOf(value ?? ("0" as Bytes));
    this.history.count("attempts");
    this.history.count("workedMs", Math.floor(this.tx.now) - Math.floor(startedAt));
    this.tenants.track(tenant, key.slice(key.lastIndexOf("/") + 1), "", STATE_LETTERS.running);
    this.tx.delete(key as Bytes);
    this.#changeClaims(-1);
    if (gate !== undefined) leaveGate(this, gate);
  }

  #changeClaims(by: number): void {
    if (!this.#mayCountClaims) return;
    const before = this.#claims ?? this.numbers(keys.running)[0];
    [this.#claims, this.#mayCountClaims] = [undefined, before !== undefined];
    if (before === undefined) return;
    if (before + by > 0) this.put(keys.running, String(before + by));
    else this.delete(keys.running);
  }

  /** Changes the priority of a claimed job. It applies when the job becomes ready again. */
  setPriority(name: string, priority: number, demotedAt?: number): void {
    const job = this.job(name);
    if (job === undefined || job.isUnreadable === true) return;
    if (job.demotedAt !== undefined) this.delete(keys.demoted(job.demotedAt, name));
    this.putJob(name, { ...job, priority, demotedAt });
  }

  /** Returns the name of the latest job with this id. It may have ended or been deleted. */
  ownerOf(id: string): string | undefined {
    return this.holdersOf(id)[0];
  }

  /** Returns the latest job with this id, and the earlier one if that still runs. */
  holdersOf(id: string | undefined): readonly [latest?: string, earlier?: string] {
    const names = id === undefined ? undefined : this.get(keys.id(id))?.value.split(" ", 2);
    return (names ?? []) as [string?, string?];
  }

  /** Makes a job the latest holder of `id`. It cannot start until the running job `earlier` has ended. */
  giveId(name: string, id: string | undefined, earlier?: string): void {
    if (id !== undefined)
      this.put(keys.id(id), earlier === undefined ? name : `${name} ${earlier}`);
  }

  /** Frees the id of a deleted job, unless another job has it too. */
  dropId(name: string, id: string | undefined): void {
    if (id !== undefined && this.get(keys.id(id))?.value === name) this.delete(keys.id(id));
  }

  /** Reports whether a later job has taken the id of this running job. */
  isReplaced(name: string, { id }: Job): boolean {
    return this.holdersOf(id)[1] === name;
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
      return at("delayed", keys.timed("delayed", instantOf(delayed), name), instantOf(delayed));
    const waits =
      at("ready", keys.ready(tenant, priority, name)) ??
      (key === undefined ? undefined : at("parked", keys.parked(key, name, job.place))) ??
      (job.gate === undefined ? undefined : at("parked", keys.atGate(job.gate, job, name))) ??
      (job.id === undefined ? undefined : at("parked", keys.parkedForId(name))) ??
      (job.isParent === true ? at("blocked", keys.blocked(name)) : undefined) ??
      at("failed", SET_ASIDE + name);
    return waits ?? { name, state: "running", job, tries: { count: 0 } };
  }

  /** Stores the state entry of a job that has none, and is not running. */
  addEntry(
    entry: string,
    name: string,
    tries: Tries,
    tenant: string | undefined = tries.tenant,
  ): void {
    this.put(entry, triesText(tenant === tries.tenant ? tries : { ...tries, tenant }));
    this.tenants.track(tenant, name, entry.charAt(0));
  }

  /** Deletes the state entry of a job that is not running. */
  removeEntry({ name, state, job, tries, entry = "" }: FoundJob): void {
    this.delete(entry);
    if (state === "ready") this.tenants.requeue(job.tenant ?? "", 0);
    if (state === "delayed") this.endDelay(name, tries);
  }

  /**
   * Returns the job that a producer gets under the policy in force. Throws INVALID if the producer has
   * no definition, and has left out what a definition would compute. See also `Backlog.requireRoom`.
   */
  withPolicy(
    { policy: own, mayRefuse, retry: ownRetry, ...job }: JobRequest,
    replaced?: Pick<Job, "tenant">,
  ): NewJob {
    this.stored.offer(own);
    if (own === undefined && mayRefuse && this.stored.policy)
      this.requireParts(missingParts([job]));
    if (mayRefuse) this.backlog.requireRoom(job.tenant, replaced);
    const { retry, keep, timeoutMs, slots, keyRate } = this.policyFor(own);
    const rate = String(keyRate) === String(this.policy.keyRate) ? undefined : keyRate;
    const applied = {
      retry: withRetry(retry, ownRetry),
      keep: keepOf(job, keep),
      timeoutMs: job.timeoutMs ?? timeoutMs,
      provisional: this.stored.policy === undefined ? (ownRetry ?? {}) : undefined,
    };
    return Object.assign(job, applied, job.key === undefined ? undefined : { slots, rate });
  }

  /** Gives a job the policy that the queue has got since the job was added. Call it at its first claim. */
  settlePolicy(name: string, job: Job): Job {
    if (job.provisional === undefined || Object.keys(this.stored.policy ?? {}).length === 0)
      return job;
    const { retry, keep, timeoutMs } = this.policy;
    const settled = {
      ...job,
      retry: withRetry(retry, job.provisional),
      keep: keepOf(job, keep),
      timeoutMs: job.timeoutMs ?? timeoutMs,
      provisional: undefined,
    };
    this.putJob(name, settled);
    return settled;
  }

  /** Throws INVALID if the policy needs one of the parts that a caller has left out. */
  requireParts(missing: readonly JobPart[] = []): void {
    const problem = this.lackOf(missing);
    if (problem !== undefined) throw fail("INVALID", { object: "queue", ...problem });
  }

  lackOf(missing: readonly JobPart[]): { what: string; remedy: string } | undefined {
    const part = missing.find((each) => this.stored.policy?.[each]);
    if (part === undefined) return undefined;
    const what = `the policy of ${queueOf(this)} needs a ${part}`;
    return { what, remedy: `Give ${part}, or use the definition.` };
  }

  /** Creates a job and returns its name. See `giveId` for `earlier`. */
  create(given: NewJob, { atMs, delayMs }: Start, earlier?: string): string {
    const runAt = atMs ?? this.tx.now + delayMs;
    const number = this.lastNumber + 1;
    if (count.read(number) === undefined)
      throw fail("LAYOUT", {
        object: `queue ${text(this.prefix as Bytes)}${keys.lastNumber}`,
        what: "is not a job number",
        remedy: "Set the key to the highest job number in use.",
      });
    const [name, job] = [jobName(number), { ...given, addedAt: this.tx.now }];
    if (runAt > this.tx.now) job.dueAt = runAt;
    this.putWithPayload(name, job);
    this.put(keys.lastNumber, String(number));
    this.giveId(name, job.id, earlier);
    if (this.owner === undefined) this.history.count("added");
    this.tenants.track(job.tenant, name, "", "");
    const tries = { count: 0, tenant: job.tenant, startBy: setExpiry(this, name, job) };
    if (job.isParent === true) block(this, name, newFamily(this.tx.now, runAt, job), tries);
    else if (runAt > this.tx.now) this.delay(name, tries, runAt);
    else this.admit(name, job, tries);
    return name;
  }

  /**
   * Makes a job ready to run. It is parked instead while an earlier job with its id runs, or if it
   * gets no slot of its ordering key.
   */
  admit(name: string, job: Job, before: Tries): void {
    const [{ key }, { slot }] = [job, before];
    const tries = slot === true ? { ...before, slot: undefined } : before;
    const [, earlier] = this.holdersOf(job.id);
    // Only a damaged id names a job that has ended. A step without room for that job trusts the id.
    const trustsId = this.used.bytes > READ_BYTES_MAX / 2;
    if (earlier !== undefined && (trustsId || this.find(earlier)?.state === "running"))
      return this.addEntry(keys.parkedForId(name), name, tries, job.tenant);
    if (key !== undefined && slot !== true && !takeSlot(this, name, key, job.slots))
      return this.addEntry(
        keys.parked(key, name, this.#placeOf(name, job)),
        name,
        tries,
        job.tenant,
      );
    this.ready(name, job, tries);
  }

  /** A job that has waited for a delay or for its children goes behind the jobs that were added meanwhile. */
  #placeOf(name: string, job: Job): number | undefined {
    const hasWaited = job.dueAt !== undefined || job.isParent === true;
    if (!hasWaited || job.place !== undefined || job.resets !== undefined) return job.place;
    const place = this.lastNumber + 1;
    if (place === jobNumber(name) + 1) return undefined;
    this.put(keys.lastNumber, String(place));
    // After an edit, `job` has a payload that is stored apart.
    this.putJob(name, { ...(this.job(name) ?? job), place });
    return place;
  }

  /** Marks a job as ready to be claimed, and wakes a worker if one is needed. See `addReady`. */
  ready(name: string, job: Job, tries: Tries, ticket = 0): void {
    const { tenant = "", weight, priority, demotedAt } = job;
    if (demotedAt !== undefined) this.put(keys.demoted(demotedAt, name), "");
    this.addEntry(keys.ready(tenant, priority, name), name, tries, job.tenant);
    this.tenants.addReady(tenant, weight, ticket);
  }

  /** Wakes one more worker if jobs are ready, and the queue is not paused. */
  wakeIfReady(): void {
    if (this.hasReady()) this.idle.wakeAnother();
  }

  /** Reports whether a job is ready, and the queue is not paused. */
  hasReady(): boolean {
    return this.scan(ranges.tenants, 1).length > 0 && this.get(keys.paused) === undefined;
  }

  /** `dueAt` is given for a job that is due, and waits for the rate of its key. */
  delay(name: string, tries: Tries, atMs: number, dueAt?: number): void {
    const sinceMs = tries.snoozed?.since ?? dueAt;
    const since = sinceMs === undefined ? "" : encodeInstant(sinceMs);
    this.addEntry(keys.timed("delayed", atMs, name), name, tries);
    this.put(keys.delay(name), encodeInstant(atMs) + since);
    if (since) this.put(ranges.rateWaits + since + name, encodeInstant(atMs));
    this.scheduleRipen(dueAt === undefined ? "delayed" : "rate", atMs);
  }

  /** Deletes the keys that `delay` has stored beside the state entry. */
  endDelay(name: string, { slot, snoozed }: Tries): void {
    const since = (slot ?? snoozed) && afterInstant(this.get(keys.delay(name))?.value ?? "");
    if (since) this.delete(ranges.rateWaits + since + name);
    this.delete(keys.delay(name));
  }

  /**
   * Ends a job. The caller must already have deleted the key that records the job's state.
   * `hasSlot` is true if the job counts against the concurrency limit of its ordering key.
   */
  end(name: string, job: Job, tries: Tries, end: End, hasSlot = true): void {
    const { is } = end;
    // The compensation of a step needs the result of its cancelled job.
    const result = is === "done" || job.stepKey !== undefined ? end.result : undefined;
    if (job.isUnreadable === true && is !== "cancelled")
      return this.setAside(name, job, tries, hasSlot);
    const [keepResultMs = 0, keepFailedMs = 0] = job.keep;
    const keepMs = is === "done" ? keepResultMs : keepFailedMs;
    const reason = this.isCancelled(name) ? this.cancelReason(name) : undefined;
    if (reason !== undefined) this.delete(keys.cancelled(name));
    if (is === "failed" && !this.owner) addNotice(this, name, job, tries);
    const why = is === "failed" ? tries.error : (reason ?? end.reason);
    if (this.owner === undefined && job.end === undefined)
      this.history.ended(name, job, tries, end.as ?? is, why);
    // Admit the replacement before the key's slot is freed, so that later jobs cannot overtake it.
    this.#handOverId(name, job);
    clearExpiry(this, name, tries);
    if (tries.refusedAt !== undefined) this.delete(keys.refused(name));
    if (job.demotedAt !== undefined) this.delete(keys.demoted(job.demotedAt, name));
    if (is !== "cancelled" && keepMs > 0) {
      if (is === "failed") countFailed(this, job, 1);
      const until = this.tx.now + keepMs;
      const bytes = this.putJob(name, { ...job, end: { is, result, until } });
      const notes = result !== undefined && job.hasNotes ? this.get(keys.notes(name)) : undefined;
      if (result !== undefined) requireOneReply(job, tries, bytes + (notes?.value.length ?? 0));
      this.addEntry(keys.timed(is, until, name), name, tries, job.tenant);
      this.scheduleRipen(is, until);
    } else if (is === "done") this.forget(name, job);
    else {
      const how = { is: end.as ?? is, why, endedAt: this.tx.now } as const;
      const tenant = job.tenant ?? tries.tenant;
      this.forget(name, { ...job, tenant }, how, is === "cancelled");
    }
    if (job.key !== undefined && hasSlot) freeSlot(this, name, job.key);
    notifyParent(this, name, job, {
      state: is,
      result,
      error: is === "failed" || end.as === "expired" ? why : undefined,
    });
    this.owner?.ended(name, job, tries, end);
  }

  /** If a later job has taken this job's id and waits for it, admits that later job. */
  #handOverId(name: string, { id }: Job): void {
    const [latest = "", earlier] = this.holdersOf(id);
    if (earlier !== name) return;
    const [next, parked] = [this.job(latest), this.get(keys.parkedForId(latest))];
    this.giveId((next ?? endingOf(this, latest)) === undefined ? name : latest, id);
    if (next === undefined || parked === undefined) return;
    this.delete(keys.parkedForId(latest));
    this.admit(latest, next, triesOf(parked.value));
  }

  /**
   * Lists a job as failed until a user retries or cancels it, because its record or its payload is
   * unreadable. Its parent keeps waiting.
   * The caller must already have deleted the job's state entry.
   */
  setAside(name: string, job: Job, tries: Tries, hasSlot: boolean): void {
    const { count, lost, refusedAt, wasClaimed, tenant } = tries;
    if (refusedAt !== undefined) this.delete(keys.refused(name));
    if (this.isCancelled(name))
      return this.end(name, job, { count, tenant }, { is: "cancelled" }, hasSlot);
    const key = job.isUnreadable === true ? keys.job(name) : keys.payload(name);
    const error = `this version cannot read the record ${text((this.prefix + key) as Bytes)}`;
    this.addEntry(SET_ASIDE + name, name, { count, lost, error, wasClaimed, tenant }, job.tenant);
    this.#handOverId(name, job);
    if (job.key !== undefined && hasSlot) freeSlot(this, name, job.key);
  }

  /** Deletes a job's record and related keys. `how` says how it has ended, unless it is done. */
  forget(name: string, job: Job, how?: HowEnded, cancelsChildren = false): void {
    if (job.end?.is === "failed") {
      this.delete(keys.timed("notice", job.end.until, name));
      countFailed(this, job, -1);
    }
    if (job.isParent === true) detachChildren(this, name, cancelsChildren);
    if (job.hasNotes === true) this.delete(keys.notes(name));
    if (job.payloadBytes !== undefined || job.isUnreadable === true) this.deletePayload(name, job);
    this.delete(keys.job(name));
    this.tenants.track(job.tenant, name, "");
    if (how === undefined || !storeEnding(this, name, job, how)) this.dropId(name, job.id);
  }

  deletePayload(name: string, { payloadBytes = 0 }: Pick<Job, "payloadBytes">): void {
    this.used.bytes += payloadBytes;
    this.delete(keys.payload(name));
  }

  /** Sets the deadline that applies a new policy to the backlog, and to the tenants after `reviewed`. */
  scheduleReview(reviewed = ""): void {
    const { tx, prefix } = this;
    tx.setDeadline(tx.now, prefix + keys.usage(reviewed), this.deadlines.ripen, {
      prefix,
      reviewed,
    });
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
  scheduleRipen(kind: TimedKind | "rate", atMs: number): void {
    // Rounding up a rate wait would lower the rate. Such waits already share 16 deadlines a period.
    const stepMs = kind === "rate" ? 1 : DELAYED_STEP_MS;
    const isWait = kind === "rate" || kind === "delayed";
    const dueAt = isWait
      ? Math.ceil(atMs / stepMs) * stepMs
      : retentionDeadlineAt(this.tx.now, atMs);
    this.tx.setDeadline(dueAt, this.prefix, this.deadlines.ripen, { prefix: this.prefix });
  }
}
