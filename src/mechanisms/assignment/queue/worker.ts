/**
 * A queue as the source of the kit's worker loop. One request per turn carries the reports of all
 * jobs and claims new ones.
 *
 * Invariants:
 * - I1 A worker whose claims have expired continues under a new name, so that a delayed turn of the
 *   old name has no effect.
 * - I2 After a lost reply, the worker fetches the jobs that the turn may have claimed.
 * - I3 Failed attempts cannot keep a full store from draining. If there is no room to record one
 *   that is not the last, its job is released instead.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { JSON_REMEDY, toJsonData } from "../../../contract/json-data.ts";
import { hasLostTooMany, LOST_BEFORE_ALONE, processName } from "../../kit/attempt-history.ts";
import { dateOf } from "../../kit/date-of.ts";
import { errorText } from "../../kit/error-text.ts";
import { followRange } from "../../kit/follow.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { unstorableResult } from "../../kit/outcome.ts";
import { validateWithSchema } from "../../kit/standard-schema.ts";
import { type FencingToken, fencingToken } from "../../kit/token.ts";
import type * as kit from "../../kit/work-source.ts";
import { policyOf, type QueueDefinition } from "./definition.ts";
import { type ChildInfo, childrenOf } from "./job-info.ts";
import { formatJobId, IDLE_PART, LOG_LINES_MAX } from "./layout.ts";
import { type OnSuccess, StagedChanges } from "./on-success.ts";
import { type QueueReply, queueSteps } from "./procedures.ts";
import { type ClaimedJob, IDLE_TURN_MS, type Report } from "./turn.ts";

/** The argument passed to a job handler. */
export interface RunningJob<T> {
  readonly payload: T;
  /**
   * The job's id, which is the same for all attempts. If `add` was given no id, this is a number
   * such as `#17`. Such a number is unique only within this queue.
   */
  readonly id: string;
  /** The attempt number, starting at 1. It also increases after a lost claim. */
  readonly attempt: number;
  /** The planned time, if a schedule has added the job. */
  readonly plannedAt?: Date | undefined;
  /**
   * A fencing token that increases each time a worker claims the job. A resource can use it to
   * reject a worker that has lost the job.
   */
  readonly token: FencingToken;
  /**
   * Aborts if the job is cancelled (CANCELLED), times out (TIMEOUT) or loses its claim (LOST), or if
   * the worker shuts down (SHUTDOWN). To give up, throw. A handler that returns has done its job.
   */
  readonly signal: AbortSignal;
  /** Changes that commit together with the job's success, such as adding the next job. */
  readonly onSuccess: OnSuccess;
  /** Reports the job's progress to other processes. Throws INVALID unless `value` is JSON data. */
  readonly progress: (value: unknown) => void;
  /** Appends to the job's log. The last 100 lines are kept, each truncated to 1,000 characters. */
  readonly log: (line: string) => void;
  /**
   * Returns the job's children and their results, in the order given to `add`. Cost: one round trip
   * per 32 children.
   */
  readonly children: () => Promise<readonly ChildInfo[]>;
}

export type Handler<T> = (job: RunningJob<T>) => unknown;

export interface JobTask extends kit.Task, ClaimedJob {
  readonly worker: string;
  readonly tokenBase: number;
}

type JobData = Pick<Report, "value" | "changes">;
type Request = kit.TurnRequest<JobTask, JobData>;

/** Progress is sent with every turn until it is stored, so it must not outgrow a request. */
const PROGRESS_BYTES_MAX = 65_536;
/** How long a worker takes no jobs after a full store has refused its turn. */
const FULL_PAUSE_MS = 1_000;

export class QueueSource<T> implements kit.WorkSource<JobTask, RunningJob<T>, JobData> {
  readonly claimMs: number;
  readonly idleKey: Bytes;
  readonly watches: readonly ((signal: AbortSignal) => Promise<void>)[] = [
    (signal) => this.#watchCancellations(signal),
  ];
  readonly #on: PrimitiveObject;
  readonly #definition: QueueDefinition<unknown, T>;
  readonly #events: kit.WorkerEvents<JobTask>;
  /** Cancellation reasons by job name, including the jobs of other workers. */
  readonly #cancelled = new Map<string, string>();
  /** The latest progress of each attempt, by claim and job name, until the backend has stored it. */
  readonly #progress = new Map<string, Report>();
  /** All names of this worker start with its id, so that one watch covers them. */
  readonly #id: string;
  #names = 0;
  #name = "";
  #turn = 0;
  /** True if the backend may have applied a turn whose reply never arrived. */
  #isReplyLost = false;

  constructor(
    on: PrimitiveObject,
    definition: QueueDefinition<unknown, T>,
    events: kit.WorkerEvents<JobTask>,
  ) {
    [this.#on, this.#definition, this.#events] = [on, definition, events];
    this.claimMs = policyOf(definition).claimMs;
    this.#id = `${id63(on.layer.entropy).toString(36)}.`;
    this.idleKey = on.key(`${IDLE_PART}/${this.#id}`);
    this.#rename();
  }

  async turn(request: Request): Promise<kit.TurnReply<JobTask>> {
    const [{ itemName }, worker] = [this.#on, this.#name];
    let isFull = false;
    const reply = await this.#send(request, isFull).catch((error: unknown) => {
      if (!QuorateError.is(error, "QUOTA")) throw error;
      return this.#send(request, (isFull = true));
    });
    this.#isReplyLost = false;
    if (reply.is !== "claimed") {
      this.#rename();
      return { is: "lost" };
    }
    if (this.#progress.size > 0) this.#events.flush();
    const { tokenBase, idleSince, pauseMs = IDLE_TURN_MS } = reply;
    const tasks = reply.jobs.map((claimed): JobTask => {
      const { name, claim, attempt, job, lost = 0 } = claimed;
      return {
        name,
        claim,
        attempt,
        job,
        lost,
        worker,
        tokenBase,
        // Job numbers start again if the queue is deleted or a backup is restored.
        key: `${name} ${job.addedAt}`,
        label: `${itemName} ${formatJobId(name, job)}`,
        lastAttempt: (job.retry[0] ?? 1) + lost,
        isLastClaim: hasLostTooMany(lost + 1, job.retry[0] ?? 1),
        timeoutMs: job.timeoutMs,
        runsAlone: lost >= LOST_BEFORE_ALONE,
        cancelled: this.#cancelled.get(name),
      };
    });
    const pollInMs = idleSince === undefined ? 0 : pauseMs;
    return { is: "ok", tasks, idleSince, pollInMs: isFull ? FULL_PAUSE_MS : pollInMs };
  }

  async #send(request: Request, isFull: boolean): Promise<QueueReply> {
    const [on, worker, { limit, leaves, timeoutMs }] = [this.#on, this.#name, request];
    const { prefix } = on;
    if (isFull) this.#progress.clear();
    // The progress of a job must arrive before its outcome, which ends the claim.
    const urgent = (this.#progress.size === 0 ? [] : request.reports).flatMap(
      ({ task }) => this.#progress.get(task.claim + task.name) ?? [],
    );
    const progress = [...new Set([...urgent, ...this.#progress.values()])].slice(0, limit);
    const outcomes = request.reports.map(({ task, outcome }): Report => {
      const { name: job, claim } = task;
      const old = task.worker === worker ? undefined : task.worker;
      if (outcome.is === "done") {
        const { value, changes } = outcome.data ?? {};
        return { job, claim, worker: old, is: "done", value, changes };
      }
      const isFinal =
        outcome.is === "failed" && (outcome.final === true || task.attempt >= task.lastAttempt);
      return { job, claim, worker: old, ...(isFull && !isFinal ? { is: "release" } : outcome) };
    });
    // The unanswered turn may already have claimed as many jobs as the worker can run.
    const want = this.#isReplyLost || isFull ? 0 : request.want;
    const { claimMs, concurrency, rate } = policyOf(this.#definition);
    const [by, turn, reports] = [processName(on), ++this.#turn, [...progress, ...outcomes]];
    const step = { prefix, worker, by, turn, claimMs, reports, want, leaves, concurrency, rate };
    const reply = await on
      .step(queueSteps, { do: "turn", ...step }, { timeoutMs })
      .catch((error: unknown) => {
        this.#isReplyLost ||= !QuorateError.is(error) || error.outcome === "indefinite";
        // The backend registers a worker only in turn 1.
        if (turn === 1 && !this.#isReplyLost) this.#turn = 0;
        throw error;
      });
    if (reply.is !== "claimed") return reply;
    for (const sent of progress)
      if (this.#progress.get(sent.claim + sent.job) === sent)
        this.#progress.delete(sent.claim + sent.job);
    if (!this.#isReplyLost) return reply;
    // If the unanswered turn is still in flight, the backend will ignore it after this newer one.
    const knows = Object.fromEntries(request.held().map(({ name, claim }) => [name, claim]));
    return await on.step(queueSteps, { do: "claims", prefix, worker, knows }, { timeoutMs });
  }

  #rename(): void {
    this.#name = this.#id + this.#names++;
    this.#turn = 0;
  }

  async prepare(
    { name, claim, attempt, job, tokenBase }: JobTask,
    signal: () => AbortSignal,
  ): Promise<kit.Prepared<RunningJob<T>, JobData> | { readonly problem: string }> {
    const on = this.#on;
    const parsed = await validateWithSchema(this.#definition.payload, job.payload);
    if ("problem" in parsed) return parsed;
    let notes: Report = { job: name, claim, is: "progress" };
    const note = (changed: Partial<Report>): void => {
      this.#progress.set(claim + name, (notes = { ...notes, ...changed }));
      this.#events.flush();
    };
    let staged: StagedChanges | undefined;
    const argument: RunningJob<T> = {
      payload: parsed.value,
      id: formatJobId(name, job),
      attempt,
      plannedAt: job.plannedAt === undefined ? undefined : dateOf(job.plannedAt),
      token: fencingToken(tokenBase, claim),
      progress: (given) => note({ value: progressOf(on, given) }),
      log: (line) =>
        note({ lines: [...(notes.lines ?? []), errorText(line)].slice(-LOG_LINES_MAX) }),
      children: () => allChildren(on, name, signal()),
      get signal() {
        return signal();
      },
      get onSuccess() {
        return (staged ??= new StagedChanges(on));
      },
    };
    const dataOf = async (result: unknown): Promise<JobData | undefined> => {
      const isKept = (job.keep[0] ?? 0) > 0 || job.parent !== undefined;
      const stored = toJsonData(isKept ? result : undefined, "result");
      if ("problem" in stored) throw unstorableResult(stored.problem);
      if (stored.value === undefined && staged === undefined) return undefined;
      return { value: stored.value, changes: await staged?.finish() };
    };
    return { argument, dataOf };
  }

  async #watchCancellations(signal: AbortSignal): Promise<void> {
    const { length } = this.#on.withNamespace(this.#on.key("x"));
    for await (const update of followRange(this.#on, "x", { signal })) {
      if (update.kind === "current") this.#cancelled.clear();
      const events =
        update.kind === "changes" ? update.events : update.kvs.map((kv) => ({ kind: "put", kv }));
      for (const { kind, kv } of events) {
        const [name, reason] = [kv.key.slice(length), text(kv.value)];
        if (kind === "delete") this.#cancelled.delete(name);
        else {
          this.#cancelled.set(name, reason);
          this.#events.cancel((task) => task.name === name, reason);
        }
      }
    }
  }
}

function progressOf(on: PrimitiveObject, given: unknown): unknown {
  const copy = toJsonData(given, "progress");
  if ("problem" in copy) throw on.invalid(copy.problem, JSON_REMEDY);
  if ((JSON.stringify(copy.value)?.length ?? 0) <= PROGRESS_BYTES_MAX) return copy.value;
  throw on.invalid("progress is larger than 64 KiB", "Store large data elsewhere.");
}

async function allChildren(on: PrimitiveObject, name: string, signal: AbortSignal) {
  const all = [];
  for await (const child of childrenOf(on, name, {})) all.push(child);
  // If the claim was lost, the children's outcomes may have been deleted during the read.
  signal.throwIfAborted();
  return all;
}
