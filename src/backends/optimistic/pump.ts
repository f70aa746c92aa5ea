/**
 * The commit pump: runs procedures in this process over a keyspace that does not know them. Calls that contend go
 * through one queue, so that a process does not conflict with itself and many calls share one commit.
 *
 * Invariants: I1 a call's writes are committed at most once: a commit whose outcome is not known is never tried again,
 * and its calls fail as indefinite. I2 what a call returns or throws was true at one revision after it was made: either
 * nothing it read was cached before, or all of it was validated by a commit. I3 calls of one contention are answered in
 * order.
 * Cost: 1 round trip when what it reads is known from the last commit, 2 when another process has changed it (a failed
 * commit brings what is new), else 1 more for each level of reads that depend on others.
 * Source: Kung and Robinson (TODS 1981); folding as in group commit (DeWitt et al., SIGMOD 1984).
 */
import type { Bytes } from "../../base/bytes.ts";
import { asFailure, failure, QuorateError } from "../../base/errors.ts";
import type { Failure } from "../../base/errors.ts";
import { resultText } from "../../contract/commit-revision.ts";
import { argsText, dataOf } from "../../contract/json-data.ts";
import type {
  CallOptions,
  Keyspace,
  ProcedureResult,
  RunOptions,
} from "../../contract/keyspace.ts";
import { TIMEOUT_MS } from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { Reply, TxnOperation, TxnRequest, TxnResponse } from "../../contract/requests.ts";
import type { Write } from "../../contract/procedure-tx.ts";
import { OPERATIONS_MAX } from "../../contract/validate.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { sleep } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { pending } from "../../contract/pending.ts";
import type { CallState } from "../../contract/pending.ts";
import type { Call, Evaluation, Outcome, ReadCache } from "./batch.ts";
import { conditionsOf, evaluate } from "./batch.ts";
import { LeasedKeys } from "./leased-keys.ts";
import type { Answer, Read } from "./reads.ts";
import { after, readName, rangeFor } from "./reads.ts";

/** How often a call may find that another process was faster before it fails with CONTENTION. */
const CONFLICTS_MAX = 64;
/** Conflicts that are retried at once; after that with a growing, random delay. */
const CONFLICTS_AT_ONCE = 2;
const BACKOFF_MAX_MS = 64;
/** Commits that are made exclusively after those conflicts, where the backend can. Then the pump tries without again. */
const EXCLUSIVE_ROUNDS = 16;
/** Calls that are evaluated together. */
const CALLS_MAX = 128;
/** Keys that are read beyond the limit of a range: a procedure that takes the first ones often looks at the next. */
const READ_AHEAD = 4;
/** Rounds of reads that one batch may need, each depending on the one before. */
const READ_ROUNDS_MAX = 128;
/** Idle contentions whose last reads are remembered. */
const REMEMBERED_MAX = 256;

export interface PumpOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Keyspace time, ms since 1970. */
  readonly now: () => number | Promise<number>;
  /** Of the store, known once `now` has answered; default 0: it keeps none. */
  readonly tokenBase?: (() => number) | undefined;
  /** Conditions, reads and writes that one transaction takes; default 128, as in etcd. */
  readonly operationsMax?: number | undefined;
  /** Default: `keyspace.call`. */
  readonly transact?: Transact | undefined;
  /** Keeps other processes from committing between the reads of `work` and its commit. Without it the pump backs off. */
  readonly exclusively?:
    | ((work: (transact: Transact) => Promise<void>) => Promise<void>)
    | undefined;
}

/** Sends a transaction of the pump. Of the responses only the keys of ranges are used. */
export type Transact = (request: TxnRequest, options: CallOptions) => Promise<TxnResponse>;

/** Runs a procedure in this process: what `Keyspace.run` does where the backend does not know it. */
export type Evaluate = <A, R>(
  procedure: Procedure<A, R>,
  args: A,
  options?: RunOptions,
) => Promise<ProcedureResult<R>>;

interface Job extends Call {
  readonly state: CallState;
  readonly done: (reply: Reply) => void;
  readonly timeoutMs: number;
  /** Counts the calls of this pump. */
  readonly number: number;
  conflicts: number;
  /** Nobody waits for it any more. */
  abandoned: boolean;
}

interface Cache extends ReadCache {
  /** It was true after the calls up to this number had been made. */
  readonly freshFor: number;
}

/** One attempt to answer the first calls of a queue. */
interface Round {
  readonly queue: Queue;
  readonly jobs: readonly Job[];
  readonly transact: Transact;
  readonly isExclusive: boolean;
}

interface Queue {
  jobs: Job[];
  pumping: boolean;
  /** What the last commit left known; absent: nothing. */
  cache?: Cache | undefined;
  /** How many of the next rounds with a procedure of `conflicting` are exclusive. */
  exclusive: number;
  /** Names of the procedures whose writes have met a conflict. Others, which may only read, keep nobody out. */
  conflicting?: Set<string>;
  /** One call at a time, after a commit was refused: to find whose fault it was. */
  alone: boolean;
}

export function optimistic(keyspace: Keyspace, options: PumpOptions): Evaluate {
  const pump = new Pump(keyspace, options);
  return (procedure, args, given) => pump.run(procedure, args, given ?? {});
}

class Pump {
  readonly #keyspace: Keyspace;
  readonly #options: PumpOptions;
  readonly #queues = new Map<string, Queue>();
  readonly #transact: Transact;
  readonly #operationsMax: number;
  readonly #leased = new LeasedKeys();
  #lastNow = 0;
  #calls = 0;

  constructor(keyspace: Keyspace, options: PumpOptions) {
    this.#keyspace = keyspace;
    this.#options = options;
    this.#transact = options.transact ?? ((request, given) => keyspace.call(request, given));
    this.#operationsMax = options.operationsMax ?? OPERATIONS_MAX;
  }

  async run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options: RunOptions,
  ): Promise<ProcedureResult<R>> {
    const prefix = options.prefix ?? ("" as Bytes);
    const contention = `${prefix}\n${procedure.contention(args)}`;
    const text = argsText(args, procedure.name);
    const request = { kind: "run" as const, procedure: procedure.name, args: text, prefix };
    let job: Job | undefined;
    const answer = await pending(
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
          timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
          number: ++this.#calls,
          conflicts: 0,
          abandoned: false,
        };
        this.#enqueue(contention, job);
      },
      () => {
        if (job !== undefined) job.abandoned = true;
        return this.#keyspace.trouble?.();
      },
    );
    return { result: dataOf(answer.result) as R, revision: answer.revision };
  }

  #enqueue(contention: string, job: Job): void {
    const queue: Queue = this.#queues.get(contention) ?? {
      jobs: [],
      pumping: false,
      exclusive: 0,
      alone: false,
    };
    // Set again: the map's order is that of use.
    this.#queues.delete(contention);
    this.#queues.set(contention, queue);
    queue.jobs.push(job);
    if (queue.pumping) return;
    queue.pumping = true;
    // Calls of one turn share a commit.
    this.#options.clock.soon(() => void this.#pump(queue));
  }

  async #pump(queue: Queue): Promise<void> {
    for (;;) {
      this.#remove(
        queue,
        queue.jobs.filter((job) => job.abandoned),
      );
      if (queue.jobs.length === 0) break;
      const { exclusively } = this.#options;
      const mayConflict = (job: Job): boolean =>
        queue.conflicting?.has(job.procedure.name) === true;
      if (exclusively !== undefined && queue.exclusive > 0 && queue.jobs.some(mayConflict)) {
        queue.exclusive--;
        await exclusively((transact) => this.#attempt(queue, transact, true));
      } else await this.#attempt(queue, this.#transact, false);
    }
    queue.pumping = false;
    for (const [contention, each] of this.#queues) {
      if (this.#queues.size <= REMEMBERED_MAX) break;
      if (!each.pumping) this.#queues.delete(contention);
    }
  }

  async #attempt(queue: Queue, transact: Transact, isExclusive: boolean): Promise<void> {
    // An exclusive round conflicts only if it took too long to keep the others out. Fewer calls take less time.
    const overruns = isExclusive ? (queue.jobs[0]?.conflicts ?? 0) - CONFLICTS_AT_ONCE : 0;
    const most = Math.ceil(CALLS_MAX / 4 ** Math.max(0, overruns));
    const jobs = queue.jobs.slice(0, queue.alone ? 1 : most);
    queue.alone = false;
    try {
      await this.#round({ queue, jobs, transact, isExclusive });
    } catch (error) {
      queue.cache = undefined;
      this.#end(queue, jobs, asFailure(error, this.#keyspace.label));
    }
  }

  /** Evaluates and commits as many of the calls as one commit holds. */
  async #round(round: Round): Promise<void> {
    const { queue, jobs, isExclusive } = round;
    const { cache, evaluation } = await this.#evaluated(round);
    const { outcomes, writes } = evaluation;
    const answered = jobs.slice(0, outcomes.length);
    queue.cache = cache;
    if (writes.size === 0) {
      queue.cache = settled(evaluation, cache.revision, cache.freshFor);
      this.#leased.note(queue.cache);
      if (isExclusive) queue.exclusive = 0;
      return this.#answer(queue, answered, outcomes, cache.revision);
    }
    // What its caller has been told did not happen must not happen: the rest is evaluated without it.
    if (answered.some((job) => job.abandoned)) return;
    const readers = jobs.slice(0, outcomes.findIndex(wrote));
    if (!isExclusive && (readers.at(-1)?.number ?? Infinity) <= cache.freshFor) {
      // They need no commit, and what they have read would only make it conflict.
      const seen = outcomes.map((outcome) => ({ ...outcome, overtaken: false }));
      return this.#answer(queue, readers, seen, cache.revision);
    }
    await this.#commit({ ...round, jobs: answered }, evaluation, cache.revision);
  }

  /** An evaluation that misses nothing. Unless a commit will validate it, it is of a revision after its calls were made. */
  async #evaluated(
    round: Round,
  ): Promise<{ readonly cache: Cache; readonly evaluation: Evaluation }> {
    const { queue, jobs, isExclusive } = round;
    let cache = queue.cache ?? { revision: 0, answers: new Map(), freshFor: 0 };
    let isPinned = false;
    for (let rounds = 0; rounds < READ_ROUNDS_MAX; rounds++) {
      const evaluation = evaluate(jobs, cache, {
        now: await this.#now(),
        tokenBase: this.#options.tokenBase?.() ?? 0,
        operationsMax: this.#operationsMax,
      });
      const { missing, asked, writes, outcomes } = evaluation;
      const isFresh = (jobs[outcomes.length - 1]?.number ?? Infinity) <= cache.freshFor;
      const serves =
        isPinned || asked.length === 0 || (!isExclusive && (isFresh || writes.size > 0));
      if (missing.length === 0 && serves) return { cache, evaluation };
      if (cache.freshFor === 0 && this.#leased.guess(cache, missing)) continue;
      // An old cache only tells what to read: the round trip brings all of it up to date.
      if (!isPinned) cache = { revision: 0, answers: new Map(), freshFor: this.#calls };
      try {
        await this.#fetch(round, cache, isPinned ? missing : asked);
        isPinned = true;
      } catch (error) {
        // The revision that the attempt is pinned to has been compacted: it begins again.
        if (!QuorateError.is(error, "COMPACTED")) throw error;
        isPinned = false;
      }
    }
    throw new QuorateError(this.#contention(jobs[0] as Job, "what it reads keeps changing"));
  }

  /** Adds the answers to `reads` to `cache`, at its revision; the first ones decide it. */
  async #fetch({ jobs, transact }: Round, cache: Cache, reads: readonly Read[]): Promise<void> {
    for (let from = 0; from < reads.length; from += this.#operationsMax) {
      const page = reads.slice(from, from + this.#operationsMax).map(ahead);
      const revision = cache.revision === 0 ? undefined : cache.revision;
      const success = page.map((read) => rangeFor(read, revision));
      const request = { kind: "txn" as const, compare: [], success, failure: [] };
      const read = await transact(request, withinTimeOf(jobs));
      if (cache.revision === 0) cache.revision = read.revision;
      keep(cache, page, read);
    }
  }

  async #commit(round: Round, evaluation: Evaluation, readAt: number): Promise<void> {
    const { queue, jobs, transact } = round;
    const { outcomes, writes, used } = evaluation;
    const reads = [...used.values()].map((answer) => ahead(answer.read));
    const request: TxnRequest = {
      kind: "txn",
      compare: conditionsOf(used.values(), readAt),
      success: [...writes.values()].map(operation),
      failure: reads.map((read) => rangeFor(read)),
    };
    jobs.forEach((job, at) => (job.state.sent = wrote(outcomes[at])));
    const freshFor = this.#calls;
    let committed: TxnResponse;
    try {
      committed = await transact(request, withinTimeOf(jobs));
    } catch (error) {
      queue.cache = undefined;
      return this.#refused(queue, jobs, outcomes, asFailure(error, this.#keyspace.label));
    }
    if (committed.succeeded) {
      queue.cache = settled(evaluation, committed.revision, freshFor);
      this.#leased.note(queue.cache);
      return this.#answer(queue, jobs, outcomes, committed.revision);
    }
    queue.cache = { revision: committed.revision, answers: new Map(), freshFor };
    keep(queue.cache, reads, committed);
    await this.#conflicted(queue, jobs);
  }

  /** The backend did not take the commit, or did not say whether it did. */
  #refused(
    queue: Queue,
    jobs: readonly Job[],
    outcomes: readonly Outcome[],
    reason: Failure,
  ): void {
    if (reason.outcome === "definite" && jobs.length > 1) {
      for (const job of jobs) job.state.sent = false;
      queue.alone = true;
      return;
    }
    const lost = jobs.filter((_job, at) => reason.outcome === "definite" || wrote(outcomes[at]));
    // Those that only read try again with the next commit, unless nothing would change.
    this.#end(queue, lost.length > 0 ? lost : jobs, reason);
  }

  async #conflicted(queue: Queue, jobs: readonly Job[]): Promise<void> {
    for (const job of jobs) {
      if (job.state.sent) (queue.conflicting ??= new Set()).add(job.procedure.name);
      job.state.sent = false;
      job.conflicts++;
    }
    const spent = jobs.filter((job) => job.conflicts >= CONFLICTS_MAX);
    for (const job of spent)
      this.#end(queue, [job], this.#contention(job, `others were faster ${CONFLICTS_MAX} times`));
    const most = queue.jobs[0]?.conflicts ?? 0;
    if (this.#options.exclusively !== undefined) {
      if (most >= CONFLICTS_AT_ONCE) queue.exclusive = EXCLUSIVE_ROUNDS;
      return;
    }
    if (most <= CONFLICTS_AT_ONCE) return;
    const ceiling = Math.min(BACKOFF_MAX_MS, 2 ** (most - CONFLICTS_AT_ONCE));
    const { clock, entropy } = this.#options;
    await sleep(clock, (entropy.u32() / 0x1_0000_0000) * ceiling);
  }

  #answer(
    queue: Queue,
    jobs: readonly Job[],
    outcomes: readonly Outcome[],
    revision: number,
  ): void {
    this.#remove(queue, jobs);
    jobs.forEach((job, at) => job.done(reply(job, outcomes[at] as Outcome, revision)));
  }

  #end(queue: Queue, jobs: readonly Job[], reason: Failure): void {
    this.#remove(queue, jobs);
    for (const job of jobs) job.done({ ok: false, failure: reason });
  }

  #remove(queue: Queue, jobs: readonly Job[]): void {
    const gone = new Set(jobs);
    if (gone.size > 0) queue.jobs = queue.jobs.filter((job) => !gone.has(job));
  }

  async #now(): Promise<number> {
    this.#lastNow = Math.max(this.#lastNow, await this.#options.now());
    return this.#lastNow;
  }

  #contention(job: Job, what: string): Failure {
    return failure("CONTENTION", {
      object: `procedure ${job.procedure.name} at ${this.#keyspace.label}`,
      what,
      remedy: "Try again later, or let one process do the work of several.",
    });
  }
}

function wrote(outcome: Outcome | undefined): boolean {
  return outcome?.kind === "returned" && outcome.wrote;
}

function operation(write: Write): TxnOperation {
  if (write.kind === "delete") return { kind: "deleteRange", key: write.key };
  const { key, value, lease } = write;
  return { kind: "put", key, value, lease };
}

function ahead(read: Read): Read {
  return read.limit === undefined ? read : { ...read, limit: read.limit + READ_AHEAD };
}

function keep(cache: ReadCache, reads: readonly Read[], { responses }: TxnResponse): void {
  reads.forEach((read, at) => {
    const answer = responses[at];
    if (answer?.kind === "range") cache.answers.set(readName(read), { read, kvs: answer.kvs });
  });
}

/** Each of them is given up by itself: a request for all lasts as long as any of them may. */
function withinTimeOf(jobs: readonly Job[]): CallOptions {
  return { timeoutMs: Math.max(...jobs.map(({ timeoutMs }) => timeoutMs)) };
}

/** What is known after a commit at `revision`: what it read and validated, as it left it. */
function settled({ used, writes }: Evaluation, revision: number, freshFor: number): Cache {
  const answers = new Map<string, Answer>();
  for (const [name, answer] of used) {
    const left = after(answer, writes, revision);
    if (left !== undefined) answers.set(name, left);
  }
  return { revision, answers, freshFor };
}

function reply(job: Job, outcome: Outcome, revision: number): Reply {
  if (outcome.kind === "thrown") return { ok: false, failure: outcome.failure };
  try {
    const result = resultText(outcome.result, revision, job.procedure.name);
    // Who was overtaken within its commit must find that commit among what came after.
    const seen = outcome.overtaken ? revision - 1 : revision;
    return { ok: true, response: { revision: seen, result } };
  } catch (error) {
    return { ok: false, failure: asFailure(error, `procedure ${job.procedure.name}`) };
  }
}
