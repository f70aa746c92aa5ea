/** The argument of a job handler, and what the handler leaves in it for the worker to report. */
import { fail } from "../../../base/errors.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import { WRITE_BYTES_MAX } from "../../../contract/procedure.ts";
import { dateOf, optionalDate } from "../../kit/values/date-of.ts";
import { errorText } from "../../kit/values/error-text.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { unstorableResult } from "../../kit/worker/outcome.ts";
import { type FencingToken, fencingToken } from "../../kit/holds/token.ts";
import type { Prepared, Task } from "../../kit/worker/work-source.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { readResult, storedResult } from "../../kit/values/typed-values.ts";
import { definitionOf } from "./definition.ts";
import { type ChildInfo, type ChildQueue, childrenOf } from "./job-info.ts";
import {
  effectKeyOf,
  formatJobId,
  jsonBytes,
  keys,
  LOG_LINES_MAX,
  maxAttemptsOf,
  partText,
  PROGRESS_BYTES_MAX,
} from "./layout.ts";
import { type OnSuccess, StagedChanges } from "./on-success.ts";
import type { ClaimedJob } from "./claiming.ts";
import type { Report } from "./reports.ts";

/** The argument passed to a job handler. */
export interface RunningJob<T> {
  readonly payload: T;
  /**
   * The job's id, which is the same for all attempts. If `add` was given no id, this is a number
   * such as `#17`. Such a number is unique only within this queue.
   */
  readonly id: string;
  /**
   * An idempotency key for the job's effects. It is the same for all attempts, also after `retry`.
   * No other job has it, in any queue or store.
   */
  readonly effectKey: string;
  /** The attempt number, starting at 1. It also increases after a lost claim. */
  readonly attempt: number;
  /**
   * The job fails for good if the attempt with this number fails. It is `retry.attempts` plus the lost
   * claims, or `Number.MAX_SAFE_INTEGER` without a limit.
   */
  readonly maxAttempts: number;
  /** How often the job has snoozed. A `retry` of the failed job resets it to 0. */
  readonly snoozes: number;
  /** The job's tenant, if it has one. */
  readonly tenant?: string | undefined;
  /** The job's ordering key, if it has one. */
  readonly key?: string | undefined;
  /** When the job entered the queue, by the backend's clock. */
  readonly addedAt: Date;
  /** The planned time, if a schedule has added the job. */
  readonly plannedAt?: Date | undefined;
  /**
   * A fencing token that increases each time a worker claims the job. A resource can use it to
   * reject a worker that has lost the job.
   */
  readonly token: FencingToken;
  /**
   * Aborts if the job is cancelled (CANCELLED), times out (TIMEOUT) or loses its claim (LOST), or if
   * the worker shuts down (SHUTDOWN). A handler that has seen the abort has not succeeded, even
   * if it returns.
   */
  readonly signal: AbortSignal;
  /** Changes that commit together with the job's success, such as adding the next job. */
  readonly onSuccess: OnSuccess;
  /** Reports the job's progress to other processes. Throws INVALID unless `value` is JSON data. */
  readonly progress: (value: unknown) => void;
  /**
   * Appends to the job's log. Each line is truncated to 1,000 characters. The last 100 lines are kept,
   * up to 256 KiB.
   */
  readonly log: (line: string) => void;
  /**
   * Returns the job's children and their results, in the order given to `add`. With `queue`, returns
   * only the children in that queue, with its result type, and throws INVALID if its schema refuses a
   * result. Cost: one round trip, and one more per 32 children.
   */
  readonly children: <Result = unknown>(
    queue?: ChildQueue<Result>,
  ) => Promise<readonly ChildInfo<NoInfer<Result>>[]>;
}

export type Handler<T, Result = unknown> = (job: RunningJob<T>) => Result | PromiseLike<Result>;

export interface JobTask extends Task {
  readonly job: ClaimedJob;
  readonly id: string;
  readonly worker: string;
  readonly tokenBase: number;
  /** See `Report.retry`. */
  readonly retry?: readonly number[] | undefined;
}

export type JobData = Pick<Report, "value" | "changes">;

/** What a handler, a claim by id and a message of an outbox all say about their job. */
export type JobFacts = Pick<
  RunningJob<unknown>,
  "id" | "attempt" | "maxAttempts" | "snoozes" | "tenant" | "key" | "addedAt" | "token"
>;

export function factsOf(job: ClaimedJob, tokenBase: number) {
  return {
    id: formatJobId(job.name, job),
    effectKey: effectKeyOf(job),
    attempt: job.attempt,
    maxAttempts: maxAttemptsOf(job),
    snoozes: job.snoozes ?? 0,
    tenant: partText(job.tenant),
    key: partText(job.key),
    addedAt: dateOf(job.addedAt),
    plannedAt: optionalDate(job.plannedAt),
    token: fencingToken(tokenBase, job.claim),
  };
}

/** Builds the handler's argument. `onNotes` receives all progress and log lines after each change. */
export function prepareRun<T>(
  on: PrimitiveObject,
  { job, tokenBase }: JobTask,
  {
    payload,
    resultSchema,
  }: { readonly payload: T; readonly resultSchema: StandardSchema | undefined },
  signal: () => AbortSignal,
  onNotes: (notes: Report) => void,
): Prepared<RunningJob<T>, JobData> {
  const { name, claim } = job;
  let notes: Report = { job: name, claim, is: "progress" };
  const note = (changed: Partial<Report>): void => onNotes((notes = { ...notes, ...changed }));
  let staged: StagedChanges | undefined;
  let isFinished = false;
  const lazy = new LazyFields(signal, () => (staged ??= new StagedChanges(on, isFinished)));
  const argument = Object.assign(lazy, factsOf(job, tokenBase), {
    payload,
    progress: (given: unknown) => note({ value: progressOf(on, given) }),
    log: (line: string) =>
      note({ lines: [...(notes.lines ?? []), errorText(line)].slice(-LOG_LINES_MAX) }),
    children: <Result>(queue?: ChildQueue<Result>) =>
      allChildren(on.unordered, name, queue, signal()),
  });
  const dataOf = async (result: unknown): Promise<JobData | undefined> => {
    let value: unknown;
    if (job.hasResult === true || resultSchema !== undefined) {
      const stored = await storedResult("result", resultSchema, result);
      if ("problem" in stored) throw unstorableResult(stored.problem);
      value = job.hasResult && stored.value;
      // No backend would store it, and sending it would delay renewals.
      if (jsonBytes(value) > WRITE_BYTES_MAX) throw unstorableResult("it is too large");
    }
    isFinished = true;
    if (value === undefined && staged === undefined) return undefined;
    return { value, changes: await staged?.finish() };
  };
  const onReclaim = (task: JobTask): void => {
    notes = { ...notes, claim: task.job.claim, firstClaim: claim };
    // The backend has ignored the notes that arrived between the two claims.
    if ("value" in notes || "lines" in notes) onNotes(notes);
  };
  const beforeReport = () => staged?.awaitCommitted();
  const keepsResultIfCancelled = job.stepKey !== undefined;
  return { argument, dataOf, beforeReport, onReclaim, keepsResultIfCancelled };
}

/**
 * The fields that are created on first use. They are own properties, so that `{ ...job }` has them.
 * All jobs share the getters, because V8 makes an object with getters of its own a slow dictionary.
 */
class LazyFields {
  declare readonly signal: AbortSignal;
  declare readonly onSuccess: OnSuccess;
  readonly #signal: () => AbortSignal;
  readonly #onSuccess: () => OnSuccess;

  static readonly #SIGNAL = {
    enumerable: true,
    get(this: LazyFields): AbortSignal {
      return this.#signal();
    },
  };
  static readonly #ON_SUCCESS = {
    enumerable: true,
    get(this: LazyFields): OnSuccess {
      return this.#onSuccess();
    },
  };

  constructor(signal: () => AbortSignal, onSuccess: () => OnSuccess) {
    this.#signal = signal;
    this.#onSuccess = onSuccess;
    Object.defineProperty(this, "signal", LazyFields.#SIGNAL);
    Object.defineProperty(this, "onSuccess", LazyFields.#ON_SUCCESS);
  }
}

export function progressOf(on: PrimitiveObject, given: unknown): unknown {
  const copy = toJsonData(given, "progress");
  if ("problem" in copy) throw notJsonError(on.object, copy);
  if (jsonBytes(copy.value) <= PROGRESS_BYTES_MAX) return copy.value;
  throw on.invalid("progress is larger than 64 KiB", "Store large data elsewhere.");
}

async function allChildren<Result>(
  on: PrimitiveObject,
  name: string,
  queue: ChildQueue<Result> | undefined,
  signal: AbortSignal,
): Promise<readonly ChildInfo<Result>[]> {
  const only = queue === undefined ? undefined : definitionOf(queue);
  const all: ChildInfo[] = [];
  for await (const child of childrenOf(on, name, {})) {
    if (only !== undefined && child.queue !== only.name) continue;
    if (child.state !== "done" || only?.result === undefined) all.push(child);
    else {
      const what = { item: `child ${child.number} of ${child.queue}`, name: "its result" };
      all.push({ ...child, result: await readResult(on, what, only.result, child.result) });
    }
  }
  // After a lost claim or a cancellation, the children's outcomes may have been deleted during the read.
  const found = await on.countEach({ job: keys.job(name), marks: keys.cancelled(name) }, {});
  signal.throwIfAborted();
  if (found.marks > 0 || found.job === 0)
    throw fail("CANCELLED", {
      object: on.object,
      what: "the job was cancelled",
      remedy: "Stop the work.",
    });
  return all as ChildInfo<Result>[];
}
