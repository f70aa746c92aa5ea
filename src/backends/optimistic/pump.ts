/**
 * The commit pump: runs procedures in the client and commits their writes optimistically. It is
 * used on etcd and on a user's own storage, where a transaction has one revision and at most 128
 * operations.
 *
 * Calls with the same contention key share a queue. A process therefore does not conflict with
 * itself, and many calls share one commit.
 *
 * Invariants:
 * - I1 A call's writes are committed at most once. A commit with an unknown outcome is never
 *   retried, and its calls fail as indefinite.
 * - I2 A call's result or error reflects the state at a single point after the call began. Its
 *   reads were either fetched after the call began or validated by a commit.
 * - I3 Calls with the same contention key complete in order, except that urgent calls pass a backlog,
 *   a pause or calls that keep conflicting.
 * - I4 A commit is not sent, or sent again, after one of its writing calls has timed out or was
 *   aborted. This needs a backend that provides `transact`.
 *
 * Cost: 1 round trip if the reads are cached from the last commit. A stale cache makes it 2 round
 * trips, because the failed commit returns the new values. Uncached reads add 1 round trip per
 * level of dependent reads.
 *
 * Source: Kung and Robinson (TODS 1981). Batching follows group commit (DeWitt et al., SIGMOD
 * 1984).
 */
import type { Bytes } from "../../base/bytes.ts";
import { asFailure, failure, QuorateError, type Failure } from "../../base/errors.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import { encodeArgs, decodeData } from "../../contract/json-data.ts";
import {
  HEARTBEAT,
  TIMEOUT_MS,
  type CallOptions,
  type Keyspace,
  type ProcedureResult,
  type RunOptions,
} from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { RangeRequest, Reply, TxnRequest, TxnResponse } from "../../contract/requests.ts";
import { BatchLimit, bulkOf, totalBulk } from "../../contract/send-window.ts";
import {
  bypassesBatch,
  onlyRenews,
  renewalsBefore,
  Shedding,
  shedFailure,
  toFront,
  urgentFirst,
} from "../../contract/shedding.ts";
import { OPERATIONS_MAX } from "../../contract/validate.ts";
import { type Clock, sleep } from "../../base/ports/clock.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { awaitReply, type CallState } from "../../contract/await-reply.ts";
import {
  conditionsOf,
  evaluate,
  type Call,
  type Evaluation,
  type Outcome,
  type ReadCache,
} from "./batch.ts";
import { Congestion, inheritUrgency } from "./congestion.ts";
import { type Contender, Fairness, mayPause, sendHeartbeats, type Waiter } from "./fairness.ts";
import { LargeValues } from "./large-values.ts";
import { LeasedKeys } from "./leased-keys.ts";
import {
  applyPut,
  applyWrites,
  operation,
  readName,
  rangeFor,
  withReadAhead,
  writesWithin,
  type ReadResult,
  type Read,
} from "./reads.ts";

/** A call fails with CONTENTION after this many conflicts. */
const CONFLICTS_MAX = 64;
/**
 * The number of conflicts that are retried immediately. Later retries use exponential backoff with
 * jitter.
 */
const IMMEDIATE_RETRIES = 2;
const BACKOFF = { minMs: 2, maxMs: 64 };
const GIVE_WAY_MS = 100;
/** After repeated conflicts, a queue uses `transactAlone` or heartbeats for this long. */
const LOSING_MS = 10_000;
/** A batch of `transactAlone` is small, because all other clients wait for it. */
const ALONE_CALLS_MAX = 32;
/** A resting queue looks for urgent calls at this interval. */
const REST_POLL_MS = 50;
/** A call asks other writers to pause after it has conflicted for this long, or for this share of its timeout. */
const STARVING = { ms: 500, share: 1 / 8 };
const TIMEOUT_MARGIN_MS = 10;
/** The maximum number of calls in one batch. */
const CALLS_MAX = 128;
/**
 * The maximum number of successive fetches per batch. A batch needs several if one read depends on
 * the result of another.
 */
const READ_ROUNDS_MAX = 128;
/** Above this number of queues, idle queues and their caches are evicted. */
const QUEUES_MAX = 256;

export interface PumpOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Returns keyspace time, in ms since 1970. */
  readonly now: (options: RunOptions) => number | Promise<number>;
  /**
   * Returns the offset that is added to a revision to form a fencing token. Called only after `now`
   * has resolved. The default offset is 0.
   */
  readonly tokenBase?: (() => number) | undefined;
  /** True if reads run concurrently and are cheap without values, as `Procedure.transfer` needs. */
  readonly usesTransfers?: boolean;
  /** Enables `fairness.ts`. Its requests would overload a backend that runs one request at a time. */
  readonly isFair?: boolean;
  /**
   * Sends a commit. `deadline` returns the monotonic time after which it should not take effect. If
   * the backend drops it for that reason, it throws a definite TIMEOUT. Default: `keyspace.call`.
   */
  readonly transact?:
    | ((request: TxnRequest, options: CallOptions, deadline: () => number) => Promise<TxnResponse>)
    | undefined;
  /** Like `transact`, but nobody else writes from the start of `prepare` until its commit. */
  readonly transactAlone?: (
    prepare: Prepare,
    options: CallOptions,
    deadline: () => number,
  ) => Promise<TxnResponse>;
}

/** Reads the backend inside one of its transactions. */
interface Inside {
  readonly nowMs: number;
  readonly read: (request: TxnRequest) => Promise<TxnResponse>;
}

/** Returns the commit. It may run again after a rollback. */
export type Prepare = (inside: Inside) => Promise<TxnRequest>;

/** Runs a procedure in this process. It serves as `Keyspace.run`. */
export type Evaluate = <A, R>(
  procedure: Procedure<A, R>,
  args: A,
  options?: RunOptions,
) => Promise<ProcedureResult<R>>;

/** After a conflict, renewals wait in their queue for the time of this many such commits. */
const NO_BYPASS_COMMITS = 10;

interface Job extends Call, Waiter {
  readonly state: CallState;
  readonly done: (reply: Reply) => void;
  readonly timeoutMs: number;
  /** The call's sequence number, assigned in order of arrival. */
  readonly number: number;
  readonly isUrgent: boolean;
  readonly renewal: RunOptions["renewal"];
  readonly bulk: number;
  conflicts: number;
  /** The monotonic time at which its first losing commit was sent. */
  conflictedAt?: number;
  /** True if another call of its batch timed out or was aborted, which can cancel the commit. */
  isSurvivor?: boolean;
}

interface Cache extends ReadCache {
  /**
   * The sequence number of the last call that began before the cached data was fetched. The data is
   * fresh enough for that call and all earlier ones.
   */
  readonly freshFor: number;
}

/** One attempt to complete the calls at the front of a queue. */
interface Round {
  readonly queue: Queue;
  readonly jobs: readonly Job[];
  readonly inside?: Inside;
}

interface Queue extends Contender {
  jobs: Job[];
  pumping: boolean;
  readonly shedding: Shedding;
  readonly congestion: Congestion;
  /** The read results cached by this queue's previous batch, if any. */
  cache?: Cache | undefined;
  /**
   * True if the next batch is limited to a single call. Set after the backend rejects a commit, to
   * find the call that caused the rejection.
   */
  runsSingleCall: boolean;
  /** True if the last batch came from `renewalsBefore`. */
  hasRenewed?: boolean;
  /** When the current attempt began, by the monotonic clock. */
  beganAt?: number | undefined;
  /** Until this time, no renewal bypasses the queue. */
  bypassFrom?: number;
  /** The delays between the conflicts of the first call. */
  backoff?: Backoff | undefined;
  /** The queue keeps its pause request until the calls up to this sequence number have ended. */
  requestedFor?: number;
  losingUntil?: number;
  /** True if the last attempt ended in a pause. The calls that cannot pause then go alone. */
  hasPaused?: boolean;
}

/** `isContended` serves as `Keyspace.checkHealth`. */
export type Evaluator = Evaluate & { readonly isContended: () => boolean };

export function optimistic(keyspace: Keyspace, options: PumpOptions): Evaluator {
  const pump = new Pump(keyspace, options);
  const run: Evaluate = (procedure, args, given) => pump.run(procedure, args, given ?? {});
  return Object.assign(run, { isContended: () => pump.isContended });
}

class Pump {
  readonly #keyspace: Keyspace;
  readonly #options: PumpOptions;
  readonly #queues = new Map<string, Queue>();
  /** The queues whose first call is a deadline that keeps conflicting, with its reads. */
  readonly #starving = new Map<Queue, readonly Read[]>();
  readonly #leased = new LeasedKeys();
  readonly #large: LargeValues;
  readonly #limit: BatchLimit;
  readonly #fairness: Fairness | undefined;
  #lastNow = 0;
  #calls = 0;

  constructor(keyspace: Keyspace, options: PumpOptions) {
    this.#keyspace = keyspace;
    this.#options = options;
    this.#large = new LargeValues(keyspace);
    const { clock, entropy, isFair } = options;
    this.#limit = new BatchLimit(clock);
    if (isFair) this.#fairness = new Fairness(keyspace, clock, entropy, () => this.#lastNow);
  }

  get isContended(): boolean {
    return this.#fairness?.isContended === true;
  }

  async run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options: RunOptions,
  ): Promise<ProcedureResult<R>> {
    const prefix = options.prefix ?? ("" as Bytes);
    const contention = `${prefix}\n${procedure.contention(args)}`;
    const text = encodeArgs(args, procedure.name);
    const request = { kind: "run" as const, procedure: procedure.name, args: text, prefix };
    const { timeoutMs = TIMEOUT_MS } = options;
    let job: Job | undefined;
    const result = await awaitReply(
      this.#options.clock,
      this.#keyspace.label,
      request,
      options,
      (state, done) => {
        job = {
          procedure: procedure as never,
          args: text,
          prefix,
          state,
          done,
          timeoutMs,
          deadline: this.#options.clock.monotonicMs() + timeoutMs,
          number: ++this.#calls,
          isUrgent: options.isUrgent === true,
          renewal: options.renewal,
          bulk: options.renewal === undefined ? bulkOf(text) : 0,
          mayPause: mayPause(procedure, options),
          heartbeat: options[HEARTBEAT],
          conflicts: 0,
          abandoned: false,
        };
        // On a slow storage, even the batch in flight can wait for seconds behind other queues.
        const isApart = onlyRenews(job) && this.#keyspace.keysMax?.() !== undefined;
        const name = isApart ? `${contention}\nrenewals` : contention;
        const { beganAt = Infinity, bypassFrom = 0 } = this.#queues.get(name) ?? {};
        const now = this.#options.clock.monotonicMs();
        const bypasses = now >= bypassFrom && bypassesBatch(options, now - beganAt);
        this.#enqueue(bypasses ? `${name}\nbypass` : name, job);
      },
      () => {
        if (job !== undefined) job.abandoned = true;
        // A turn can time out before its first commit, and so can each of its retries.
        if (this.#fairness !== undefined && job?.heartbeat?.mayPause) void job.heartbeat.send(true);
        return this.#keyspace.connectionError?.();
      },
    );
    return { result: decodeData(result.result) as R, revision: result.revision };
  }

  #enqueue(contention: string, job: Job): void {
    const queue: Queue = this.#queues.get(contention) ?? {
      jobs: [],
      pumping: false,
      shedding: new Shedding(),
      congestion: new Congestion(this.#keyspace, this.#options.clock),
      runsSingleCall: false,
    };
    // Reinsert the queue to keep the map in least-recently-used order.
    this.#queues.delete(contention);
    this.#queues.set(contention, queue);
    queue.jobs.push(job);
    if (queue.pumping) return;
    queue.pumping = true;
    // Defer, so that calls made in the same event-loop turn share a commit.
    this.#options.clock.soon(() => void this.#pump(queue));
  }

  async #pump(queue: Queue): Promise<void> {
    for (;;) {
      this.#remove(
        queue,
        queue.jobs.filter((job) => job.abandoned),
      );
      if (queue.jobs.length === 0) break;
      await this.#attempt(queue);
    }
    queue.pumping = false;
    queue.beganAt = undefined;
    for (const [contention, each] of this.#queues) {
      if (this.#queues.size <= QUEUES_MAX) break;
      if (!each.pumping) this.#queues.delete(contention);
    }
  }

  async #attempt(queue: Queue): Promise<void> {
    const { clock } = this.#options;
    const beganAt = (queue.beganAt = clock.monotonicMs());
    const late = queue.shedding.select(queue.jobs, beganAt);
    if (late.length > 0) this.#fail(queue, late, shedFailure(this.#keyspace.label));
    const isResting = queue.congestion.isResting(beganAt);
    if (isResting && !queue.jobs.some((job) => job.isUrgent))
      return await sleep(clock, REST_POLL_MS);
    const isSlow = this.#keyspace.keysMax?.() !== undefined;
    queue.jobs = urgentFirst(queue.jobs, this.#limit, queue.shedding.batchSize, isSlow);
    // Survivors go without later calls. Otherwise new calls with short timeouts could cancel every commit.
    const survivors = queue.jobs.slice(0, CALLS_MAX).findLastIndex((job) => job.isSurvivor) + 1;
    const passes = (job: Job): boolean => (queue.hasPaused ? !job.mayPause : job.isUrgent);
    const mayPass = queue.hasPaused || isResting || hasStarvedHolder(queue, beganAt);
    const passing = mayPass ? queue.jobs.filter(passes).length : 0;
    if (passing > 0) queue.jobs = toFront(queue.jobs, passes);
    queue.hasPaused = false;
    const most = Math.min(passing, CALLS_MAX) || survivors || CALLS_MAX;
    const count = queue.runsSingleCall ? 1 : this.#limit.count(queue.jobs, most);
    const sizeOf = ({ args }: Job): number => args.length;
    const renewals = new Set(
      queue.hasRenewed ? [] : renewalsBefore(queue.jobs, count, sizeOf, queue.runsSingleCall),
    );
    queue.hasRenewed = renewals.size > 0;
    if (queue.hasRenewed) queue.jobs = toFront(queue.jobs, (job) => renewals.has(job));
    else queue.runsSingleCall = false;
    const jobs = queue.jobs.slice(0, Math.min(renewals.size, CALLS_MAX) || count);
    try {
      await this.#round({ queue, jobs });
    } catch (error) {
      queue.cache = undefined;
      this.#fail(queue, jobs, asFailure(error, this.#keyspace.label));
    }
    if (earliestDeadline(jobs) <= clock.monotonicMs())
      for (const job of jobs) job.isSurvivor = true;
    // The calls that did not fit into the transaction are still at the front of the queue.
    const ended = jobs.findIndex((job) => job === queue.jobs[0]);
    queue.shedding.noteBatch(ended < 0 ? jobs.length : ended, clock.monotonicMs() - beganAt);
  }

  /** Evaluates and commits as many calls as fit into one transaction. */
  async #round(round: Round): Promise<void> {
    const { queue, jobs } = round;
    const { transactAlone } = this.#options;
    // On a slow backend, this saves reading each key again for the commit.
    if (transactAlone && this.#keyspace.keysMax?.() !== undefined)
      return await this.#roundAlone(round, transactAlone);
    if (transactAlone && this.#options.clock.monotonicMs() < (queue.losingUntil ?? -Infinity))
      return await this.#roundAlone({ queue, jobs: jobs.slice(0, ALONE_CALLS_MAX) }, transactAlone);
    const { cache, evaluation } = await this.#fetchAndEvaluate(round);
    const { outcomes, writes } = evaluation;
    const batch = jobs.slice(0, outcomes.length);
    queue.cache = cache;
    if (writes.size === 0) {
      queue.cache = cacheAfterCommit(evaluation, cache.revision, cache.freshFor);
      this.#leased.remember(queue.cache);
      return this.#complete(queue, batch, outcomes, cache.revision);
    }
    // A call that timed out or was aborted has already reported that it had no effect, so it must
    // not commit. The batch will be evaluated again without it.
    if (batch.some((job) => job.abandoned)) return;
    const readers = jobs.slice(0, outcomes.findIndex(wrote));
    if (isFreshFor(cache, readers)) {
      // Complete the read-only calls at the front of the batch now. Including their reads would
      // only make the commit more likely to conflict.
      const seen = outcomes.map((outcome) => ({ ...outcome, overtaken: false }));
      return this.#complete(queue, readers, seen, cache.revision);
    }
    const pause = this.#fairness?.pauseBefore(queue, batch, writes);
    queue.hasPaused = pause !== undefined;
    if (pause !== undefined) return await pause;
    await this.#commit({ ...round, jobs: batch }, evaluation, cache.revision);
  }

  /** Reads, evaluates and commits in one transaction of the backend, which cannot conflict. */
  async #roundAlone(
    { queue, jobs }: Round,
    transact: NonNullable<PumpOptions["transactAlone"]>,
  ): Promise<void> {
    let [outcomes, hasFailed]: [readonly Outcome[], boolean] = [[], false];
    const { clock } = this.#options;
    const sentAt = clock.monotonicMs();
    let waitedMs = 0;
    const prepare: Prepare = async (inside) => {
      waitedMs = clock.monotonicMs() - sentAt;
      const { evaluation } = await this.#fetchAndEvaluate({ queue, jobs, inside });
      ({ outcomes } = evaluation);
      if (!hasFailed) jobs.forEach((job, at) => (job.state.sent = wrote(outcomes[at])));
      const success = [...evaluation.writes.values()].map(operation);
      return { kind: "txn", compare: [], success, failure: [] };
    };
    const deadline = (): number => earliestDeadline(jobs.filter((_, at) => wrote(outcomes[at])));
    queue.cache = undefined;
    try {
      const options = inheritUrgency(queue, this.#optionsOf(jobs));
      const { revision } = await transact(prepare, options, deadline);
      const batch = jobs.slice(0, outcomes.length);
      const hadNewCalls = batch.some((job) => !job.isUrgent);
      queue.congestion.noteBatch(waitedMs, batch.length < jobs.length, hadNewCalls);
      this.#complete(queue, batch, outcomes, revision);
    } catch (error) {
      hasFailed = true;
      const reason = asFailure(error, this.#keyspace.label);
      const outcome = outcomes.some(wrote) ? reason.outcome : "definite";
      this.#handleCommitError(queue, jobs, outcomes, { ...reason, outcome });
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    this.#limit.note(
      totalBulk(jobs.slice(0, outcomes.length)),
      clock.monotonicMs() - sentAt,
      !hasFailed,
    );
  }

  /**
   * Evaluates the calls, fetches the reads that missed the cache, and repeats until no read misses.
   * Uses possibly stale data only if a commit will validate that data.
   */
  async #fetchAndEvaluate(
    round: Round,
  ): Promise<{ readonly cache: Cache; readonly evaluation: Evaluation }> {
    const { queue, jobs, inside } = round;
    // No condition validates the reads inside a transaction, so they use neither cache nor guesses.
    const empty: Cache = { revision: 0, results: new Map(), freshFor: inside ? this.#calls : 0 };
    let cache = inside ? empty : (queue.cache ?? empty);
    let isPinned = false;
    let keysMax = this.#keyspace.keysMax?.();
    if (keysMax !== undefined && !jobs[0]?.isUrgent) keysMax = queue.congestion.keysOf(keysMax);
    for (let rounds = 0; rounds < READ_ROUNDS_MAX; rounds++) {
      const evaluation = evaluate(jobs, cache, {
        now: await this.#now(round),
        tokenBase: this.#options.tokenBase?.() ?? 0,
        keysMax,
      });
      const { missing, allReads, writes, outcomes } = evaluation;
      const isFresh = isFreshFor(cache, jobs.slice(0, outcomes.length));
      const isUsable = isPinned || allReads.length === 0 || isFresh || writes.size > 0;
      if (missing.length === 0 && isUsable) return { cache, evaluation };
      if (cache.freshFor === 0 && this.#leased.guess(cache, missing)) continue;
      // The cached values may be stale, but evaluating against them showed which reads are needed.
      // Discard the cache and fetch all those reads in one round trip.
      if (!isPinned) cache = { revision: 0, results: new Map(), freshFor: this.#calls };
      try {
        await this.#fetch(round, cache, isPinned ? missing : allReads);
        isPinned = true;
      } catch (error) {
        // If the revision being read has been compacted, start again at the current revision.
        if (!QuorateError.is(error, "COMPACTED")) throw error;
        isPinned = false;
      }
    }
    throw new QuorateError(this.#contentionError(jobs[0] as Job, "reads data that keeps changing"));
  }

  /**
   * Fetches `reads` into `cache` at the cache's revision. If the cache has no revision yet, the
   * first reply sets it.
   */
  async #fetch({ jobs, inside }: Round, cache: Cache, reads: readonly Read[]): Promise<void> {
    for (let from = 0; from < reads.length; from += OPERATIONS_MAX) {
      const page = reads.slice(from, from + OPERATIONS_MAX).map(withReadAhead);
      const revision = cache.revision === 0 ? undefined : cache.revision;
      const success = page.map((read) => this.#large.shorten(rangeFor(read, revision)));
      const request = { kind: "txn" as const, compare: [], success, failure: [] };
      const read = await (inside?.read(request) ??
        this.#transfer(jobs, request, (...all) => this.#keyspace.call(...all)));
      if (cache.revision === 0) cache.revision = read.revision;
      this.#cacheResults(cache, page, success, read);
    }
  }

  #transfer(
    jobs: readonly Job[],
    request: TxnRequest,
    send: (request: TxnRequest, options: CallOptions) => Promise<TxnResponse>,
  ): Promise<TxnResponse> {
    const [transfer, options] = [jobs[0]?.procedure.transfer, this.#optionsOf(jobs)];
    if (transfer === undefined || !this.#options.usesTransfers) return send(request, options);
    return transfer(request, (each, own) => send(each, { ...options, ...own }));
  }

  /** A large value that has changed stays out of the cache, so the next evaluation misses it. */
  #cacheResults(
    cache: ReadCache,
    reads: readonly Read[],
    requests: readonly RangeRequest[],
    { responses }: TxnResponse,
  ): void {
    reads.forEach((read, at) => {
      const result = responses[at];
      const kvs =
        result?.kind === "range" && this.#large.fill(requests[at] as RangeRequest, result.kvs);
      if (kvs) cache.results.set(readName(read), { read, kvs });
    });
  }

  async #commit(round: Round, evaluation: Evaluation, readAt: number): Promise<void> {
    const { queue, jobs } = round;
    const { outcomes, writes, used } = evaluation;
    const reads = [...used.values()].map((result) => withReadAhead(result.read));
    const rereads = reads.map((read) => this.#large.shorten(rangeFor(read)));
    const request: TxnRequest = {
      kind: "txn",
      compare: conditionsOf(used.values(), readAt),
      success: [...writes.values()].map(operation),
      failure: rereads,
    };
    jobs.forEach((job, at) => (job.state.sent = wrote(outcomes[at])));
    const writers = jobs.filter((job) => job.state.sent);
    const deadline = (): number => earliestDeadline(writers);
    const { transact = (txn, options) => this.#keyspace.call(txn, options) } = this.#options;
    const freshFor = this.#calls;
    const sentAt = this.#options.clock.monotonicMs();
    let committed: TxnResponse | undefined;
    try {
      committed = await this.#transfer(jobs, request, (...all) => transact(...all, deadline));
    } catch (error) {
      queue.cache = undefined;
      this.#handleCommitError(queue, jobs, outcomes, asFailure(error, this.#keyspace.label));
      // Yield to the event loop, because only a timer removes a call that has timed out. On a
      // backend without I/O, the retries would otherwise keep that timer from firing.
      return new Promise((resolve) => this.#options.clock.soon(resolve));
    } finally {
      const tookMs = this.#options.clock.monotonicMs() - sentAt;
      this.#limit.note(totalBulk(jobs), tookMs, committed !== undefined);
    }
    if (committed.succeeded) {
      const { revision } = committed;
      for (const [key, write] of writes)
        this.#large.set(
          key,
          write.kind === "put" ? applyPut(write, undefined, revision) : undefined,
        );
      queue.cache = cacheAfterCommit(evaluation, revision, freshFor);
      this.#leased.remember(queue.cache);
      this.#complete(queue, jobs, outcomes, revision);
      if (this.#needsHeartbeats(queue)) await sendHeartbeats(queue);
      return this.#starving.size > 0 ? await this.#giveWay(writes) : undefined;
    }
    queue.cache = { revision: committed.revision, results: new Map(), freshFor };
    this.#cacheResults(queue.cache, reads, rereads, committed);
    // A renewal may have overtaken this slow commit, and the next one would do so again.
    const now = this.#options.clock.monotonicMs();
    queue.bypassFrom = Math.max(queue.bypassFrom ?? 0, now + NO_BYPASS_COMMITS * (now - sentAt));
    await this.#handleConflict(queue, jobs, reads, now - sentAt);
    if (!this.#needsHeartbeats(queue) || !(await sendHeartbeats(queue))) return;
    // A heartbeat changes a key that its call reads. Without new reads, it would cause the next conflict.
    if (jobs.every((job) => job.abandoned)) return;
    queue.cache = { revision: 0, results: new Map(), freshFor: this.#calls };
    await this.#fetch(
      round,
      queue.cache,
      [...used.values()].map(({ read }) => read),
    );
  }

  /** A single conflict often comes from a stale cache. Its retry is faster than a heartbeat. */
  #needsHeartbeats({ losingUntil = -Infinity }: Queue): boolean {
    return this.#fairness !== undefined && this.#options.clock.monotonicMs() < losingUntil;
  }

  /** Pauses a queue whose `writes` have made a deadline conflict again, so that the deadline can commit. */
  async #giveWay(writes: Evaluation["writes"]): Promise<void> {
    const { clock } = this.#options;
    const until = clock.monotonicMs() + GIVE_WAY_MS;
    for (const [queue, reads] of [...this.#starving])
      if (reads.some((read) => writesWithin(read, writes).length > 0))
        while (this.#starving.has(queue) && clock.monotonicMs() < until)
          await sleep(clock, BACKOFF.minMs);
  }

  /** Handles a commit that the backend rejected or whose outcome is unknown. */
  #handleCommitError(
    queue: Queue,
    jobs: readonly Job[],
    outcomes: readonly Outcome[],
    reason: Failure,
  ): void {
    // After a definite timeout, the calls that still have time are evaluated again.
    const isLate = reason.code === "TIMEOUT";
    if (reason.outcome === "definite" && (isLate || jobs.length > 1)) {
      for (const job of jobs) job.state.sent = false;
      queue.runsSingleCall = !isLate;
      return;
    }
    const lost = jobs.filter((_job, at) => reason.outcome === "definite" || wrote(outcomes[at]));
    // If the commit's outcome is unknown, fail the writing calls and retry the read-only calls. If
    // all calls are read-only, fail them all to avoid retrying forever.
    this.#fail(queue, lost.length > 0 ? lost : jobs, reason);
  }

  async #handleConflict(
    queue: Queue,
    jobs: readonly Job[],
    reads: readonly Read[],
    roundTripMs: number,
  ): Promise<void> {
    const now = this.#options.clock.monotonicMs();
    for (const job of jobs) {
      job.state.sent = false;
      job.conflictedAt ??= now - roundTripMs;
      job.conflicts++;
    }
    if (jobs.some((job) => job.conflicts >= IMMEDIATE_RETRIES)) queue.losingUntil = now + LOSING_MS;
    const spent = jobs.filter((job) => job.conflicts >= CONFLICTS_MAX);
    for (const job of spent)
      this.#fail(
        queue,
        [job],
        this.#contentionError(job, `conflicted with other clients ${CONFLICTS_MAX} times`),
      );
    for (const job of jobs) {
      if (job.conflicts !== IMMEDIATE_RETRIES || job.procedure.separate === undefined) continue;
      this.#remove(queue, [job]);
      this.#enqueue(`${job.prefix}\n${job.procedure.separate()}`, job);
    }
    const { conflicts: most = 0, conflictedAt = now, timeoutMs = Infinity } = queue.jobs[0] ?? {};
    const needsPause =
      most > 1 && now - conflictedAt >= Math.min(STARVING.ms, STARVING.share * timeoutMs);
    this.#fairness?.noteContention();
    if (needsPause && this.#fairness?.request(queue, reads, roundTripMs, now - conflictedAt))
      queue.requestedFor = this.#calls;
    const isStarving = most > IMMEDIATE_RETRIES && queue.jobs[0]?.procedure.separate !== undefined;
    if (isStarving) this.#starving.set(queue, reads);
    if (most <= IMMEDIATE_RETRIES || isStarving) queue.backoff = undefined;
    else await (queue.backoff ??= new Backoff(this.#options, BACKOFF)).pause();
  }

  /**
   * Returns the options of a request that several calls share. Its timeout is the longest time that
   * one of them has left. The margin lets each call time out on its own first.
   */
  #optionsOf(jobs: readonly Job[]): RunOptions {
    const leftMs = Math.max(...jobs.map((job) => job.deadline)) - this.#options.clock.monotonicMs();
    const isUrgent = jobs.some((job) => job.isUrgent);
    return { isUrgent, timeoutMs: Math.max(0, Math.ceil(leftMs)) + TIMEOUT_MARGIN_MS };
  }

  #complete(
    queue: Queue,
    jobs: readonly Job[],
    outcomes: readonly Outcome[],
    revision: number,
  ): void {
    this.#remove(queue, jobs);
    jobs.forEach((job, at) => job.done(reply(job, outcomes[at] as Outcome, revision)));
  }

  #fail(queue: Queue, jobs: readonly Job[], reason: Failure): void {
    this.#remove(queue, jobs);
    for (const job of jobs) job.done({ ok: false, failure: reason });
  }

  #remove(queue: Queue, jobs: readonly Job[]): void {
    const gone = new Set(jobs);
    if (gone.size === 0) return;
    this.#starving.delete(queue);
    queue.jobs = queue.jobs.filter((job) => !gone.has(job));
    const { request, requestedFor = 0 } = queue;
    if (request && queue.jobs.every((job) => job.number > requestedFor))
      this.#fairness?.withdraw(queue);
  }

  async #now({ queue, inside }: Round): Promise<number> {
    const now = inside?.nowMs ?? (await this.#options.now(inheritUrgency(queue, {})));
    this.#lastNow = Math.max(this.#lastNow, now);
    return this.#lastNow;
  }

  #contentionError(job: Job, what: string): Failure {
    return failure("CONTENTION", {
      object: `procedure ${job.procedure.name} at ${this.#keyspace.label}`,
      what,
      remedy: "Try again later, or make these calls from fewer processes.",
    });
  }
}

/** A call on a claim must not wait for requests for new work, which lose more often. */
function hasStarvedHolder({ jobs }: Queue, now: number): boolean {
  return (
    jobs.some(({ conflictedAt = now }) => now - conflictedAt >= STARVING.ms) &&
    jobs.some(({ heartbeat }) => heartbeat?.mayPause === false)
  );
}

/** Tests every call, because an urgent call can precede older ones (I2). */
function isFreshFor({ freshFor }: Cache, jobs: readonly Job[]): boolean {
  return jobs.length > 0 && jobs.every((job) => job.number <= freshFor);
}

function earliestDeadline(jobs: readonly Job[]): number {
  return Math.min(...jobs.map((job) => (job.abandoned ? -Infinity : job.deadline)));
}

function wrote(outcome: Outcome | undefined): boolean {
  return outcome?.kind === "returned" && outcome.wrote;
}

/**
 * Returns the cache after a commit at `revision`: the validated reads with the commit's writes
 * applied.
 */
function cacheAfterCommit({ used, writes }: Evaluation, revision: number, freshFor: number): Cache {
  const results = new Map<string, ReadResult>();
  for (const [name, result] of used) {
    const left = applyWrites(result, writes, revision);
    if (left !== undefined) results.set(name, left);
  }
  return { revision, results, freshFor };
}

function reply(job: Job, outcome: Outcome, revision: number): Reply {
  if (outcome.kind === "thrown") return { ok: false, failure: outcome.failure };
  try {
    const result = encodeResult(outcome.result, revision, job.procedure.name);
    // If a later call in the same commit changed this call's keys, report the previous revision. A
    // watch that starts after the reported revision then sees that change.
    const seen = outcome.overtaken ? revision - 1 : revision;
    return { ok: true, response: { revision: seen, result } };
  } catch (error) {
    return { ok: false, failure: asFailure(error, `procedure ${job.procedure.name}`) };
  }
}
