/**
 * Windows: a job that aggregates the events of a topic by key and time, and publishes each window's
 * result exactly once. One worker is active, and the others stand by.
 */
import { fail } from "../../../base/errors.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { workPartitions } from "../../assignment/group/partitions.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { warn } from "../../kit/object/warn.ts";
import { waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  objectOf,
  relatedObject,
  type PrimitiveObject,
  type Refused,
  runProcedure,
  waitForStaged,
} from "../../kit/object/object.ts";
import { deleteObject, deletePages, rangeOfPrefix } from "../../kit/object/delete-pages.ts";
import {
  type Deleted,
  deletedMeanwhile,
  deleteResult,
  notFound,
} from "../../kit/object/results.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import type { Work } from "../../kit/worker/worker.ts";
import { groupKey } from "../../ordering/topic/consumer/positions.ts";
import { countsBase } from "../../ordering/topic/layout.ts";
import { TOPIC } from "../../ordering/topic/definition.ts";
import {
  defineWindows,
  parseDefinition,
  WINDOWS,
  type AggregatesByName,
  type WindowsDefinition,
  type WindowsOptions,
} from "./definition.ts";
import { explainWindows, readWorkers, type WindowsExplanation } from "./explanation.ts";
import { flushKey, type Form, groupName, jobKey, jobRecord, sourcePrefix } from "./layout.ts";
import { declare, requestFlush } from "./procedures.ts";
import { Processor } from "./processor.ts";

export interface WindowsWorkOptions {
  /** Stops the worker. Another one continues from the last commit. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Receives errors instead of the logger: those that keep the job from continuing, and the last
   * failed event or window of each commit. The topic `failed` has all of these.
   */
  readonly onError?: ((error: unknown) => unknown) | undefined;
}

export type Flushed = { readonly ok: true } | Refused<"timeout" | "not-found">;

export interface WindowsHandle {
  readonly name: string;
  /**
   * Starts a worker. `done` rejects with INVALID if the job was created with another source, window
   * or aggregates. Throws INVALID if the handle was made from a name.
   */
  work(options?: WindowsWorkOptions): Work;
  /**
   * Closes all open windows, once the job has processed every event published before this call.
   * Later events for those windows are late. Waits until the results are published, for at most
   * `waitMs`. The request stays in force after a timeout.
   */
  flush(options?: WaitOptions): Promise<Flushed>;
  /**
   * Deletes the job with its open windows and positions, unless it has a worker. Its topics stay. A
   * new job of this name starts at the oldest event, and so publishes old results again.
   */
  delete(options?: CallOptions): Promise<Deleted | Refused<"running">>;
  /** Describes the progress of the job. Cost: up to three round trips. */
  explain(options?: CallOptions): Promise<WindowsExplanation>;
  /** Yields the explanation, and then each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<WindowsExplanation, void>;
}

/** Without `onError`, failed events are logged at most this often. */
const WARN_EVERY_MS = 60_000;

/**
 * Returns a handle for a windows job, without I/O. A name alone is enough for all but `work`. Throws
 * INVALID for an invalid name or option.
 */
export function windows<Value, T>(
  on: OnCommitment,
  job: WindowsDefinition<Value, T> | Name,
): WindowsHandle;
export function windows<T>(
  on: OnCommitment,
  name: Name,
  options: WindowsOptions<T, AggregatesByName<T>>,
): WindowsHandle;
export function windows(
  connection: OnCommitment,
  given: WindowsDefinition | Name,
  options?: WindowsOptions<unknown, AggregatesByName<unknown>>,
): WindowsHandle {
  let definition: WindowsDefinition | undefined;
  if (isDefinition("windows", given, options)) definition = given as WindowsDefinition;
  else if (options !== undefined) definition = defineWindows(given as Name, options) as never;
  const on = objectOf(connection, WINDOWS, definition?.name ?? (given as Name));
  return {
    name: on.name,
    work: (options = {}) => {
      if (definition !== undefined) return work(on, definition, options);
      throw on.invalid("has no definition to run", "Pass a result of define.windows.");
    },
    flush: (options) => flush(on, definition, options),
    delete: (options) => deleteJob(on, options),
    explain: (options) => explainWindows(on, options),
    watch: (options) => watchExplanation(on, options, () => explainWindows(on, options)),
  };
}

function work(on: PrimitiveObject, given: WindowsDefinition, options: WindowsWorkOptions): Work {
  requireKnownOptions(on.object, options, { signal: true, onError: true });
  const { signal, onError } = options;
  if (onError !== undefined && typeof onError !== "function")
    throw on.invalidValue("onError", onError, "Give a function.");
  const definition = { ...given, ...parseDefinition(given) };
  const { form } = definition;
  const { clock, logger, standardError } = on.layer;
  let warnedAt = -Infinity;
  const onFailure = (what: string): void => {
    const remedy = `The job continues. The topic ${given.failed.name} has all such failures.`;
    const error = fail("INVALID", { object: on.object, what, remedy });
    if (onError !== undefined) {
      const report = async (): Promise<unknown> => await onError(error);
      report().catch((thrown: unknown) => warn(on, "onError threw", thrown));
    } else if (clock.monotonicMs() - warnedAt >= WARN_EVERY_MS) {
      warnedAt = clock.monotonicMs();
      warn(on, what, remedy, logger ?? standardError);
    }
  };
  // A worker with another definition is refused before it joins, so it never replaces a good one.
  const count = async (call: CallOptions): Promise<number> => {
    await on.run(declare, { prefix: on.prefix, form }, call);
    return 1;
  };
  return workPartitions(
    { commitment: on.layer },
    { group: groupName(on.name), topic: form.source, count },
    (owned) => new Processor(on, definition, owned.signal, onFailure).run(owned.token),
    { signal, onError: onError && ((error) => onError(error)) },
  );
}

async function flush(
  on: PrimitiveObject,
  definition: WindowsDefinition | undefined,
  options: WaitOptions = {},
): Promise<Flushed> {
  requireCallOptions(on.object, options, { waitMs: true });
  const { prefix } = on;
  let call: CallOptions = { signal: options.signal, timeoutMs: options.timeoutMs };
  const form = definition ? parseDefinition(definition).form : await readForm(on, call);
  // The events that a transaction has published come before the flush.
  if (form) call = await waitForStaged(on, call, relatedObject(on.layer, TOPIC, form.source).inSql);
  // A worker that has just been started may not have created the job yet.
  if (definition && form) await on.run(declare, { prefix, form }, call);
  const { result, revision } = await runProcedure(on, requestFlush, { prefix }, call);
  if (result === "not-found") return notFound(on.object);
  if (result === "no-source") return { ok: true };
  const isGone = (kv: unknown): true | undefined => (kv === undefined ? true : undefined);
  const isDone = await waitForKey(on, flushKey(prefix), options, isGone, revision).catch(
    (error: unknown) => Promise.reject(asIndefinite(error)),
  );
  if (isDone === true) {
    // A deletion removes the request too.
    const { kv } = await on.read(jobKey(prefix), call);
    return (kv?.createRevision ?? Infinity) <= revision
      ? { ok: true }
      : deletedMeanwhile(on.object);
  }
  const why = "the windows are still open; a worker closes them when it has caught up";
  return { ok: false, reason: "timeout", why };
}

async function readForm(on: PrimitiveObject, call: CallOptions): Promise<Form | undefined> {
  const { kv } = await on.read(jobKey(on.prefix), call);
  return kv && jobRecord.read(kv)?.form;
}

/** The job's record goes last, so that no worker takes the pages of half a job for its own. */
async function deleteJob(
  on: PrimitiveObject,
  options: CallOptions = {},
): Promise<Deleted | Refused<"running">> {
  // A job whose record cannot be read can still be deleted.
  const form = await readForm(on, options);
  if (form !== undefined) {
    if ((await readWorkers(on, form.source, options)).count > 0)
      return { ok: false, reason: "running", why: "a worker would start it again: stop it first" };
    const [prefix, group] = [sourcePrefix(form), groupName(on.name)];
    const counts = rangeOfPrefix(on, countsBase(prefix, group));
    await deletePages(on, rangeOfPrefix(on, groupKey({ prefix, group })), options, () => [counts]);
  }
  return deleteResult(
    on.object,
    await deleteObject(on, [rangeOfPrefix(on, on.key("p/"))], options),
  );
}
