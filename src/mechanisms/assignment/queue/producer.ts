/**
 * The producer side of a queue. Validates jobs, and splits large
 * job trees into several requests.
 */
import { utf8 } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { requireParsable } from "../../../contract/budget.ts";
import {
  type OptionNames,
  requireKnownOptions,
  formatValue,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import {
  isDuration,
  parseRetry,
  requireHandlerTimeout,
  type RetryOptions,
  storableRetry,
} from "../../../contract/retry-options.ts";
import { type DeferredCall, type JoinOptions, scopeOf } from "../../../contract/sql.ts";
import { exceedsLimit } from "../../kit/records/batch.ts";
import { currentTraceparent } from "../../kit/object/diagnostics.ts";
import { keyPart, type Name } from "../../kit/values/name.ts";
import { relatedObject, type PrimitiveObject } from "../../kit/object/object.ts";
import { validateWithSchema } from "../../kit/values/standard-schema.ts";
import { parseWhen, type When } from "../../kit/values/when.ts";
import { sizesOf } from "./backlog.ts";
import { definitionOf, QUEUE, type QueueDefinition, type QueueOptions } from "./definition.ts";
import { policyOf, RETRY } from "./policy.ts";
import type { FlowPart } from "./flows.ts";
import type { JobToAdd } from "./jobs.ts";
import {
  CHILD_POLICIES,
  type ChildPolicy,
  formatJobId,
  JOB_STEPS_MAX,
  type JobRef,
  jsonBytes,
  PRIORITY_MAX,
} from "./layout.ts";
import type { Addition } from "./add-steps.ts";
import { type QueueReply, queueSteps } from "./procedures.ts";
import type { Added, AddOptions } from "./queue.ts";

/** How one job is run. Each field replaces what the queue's definition computes or sets. */
export interface JobPolicy {
  /** The retry policy. Default: for each field, that of the queue's policy. */
  readonly retry?: RetryOptions | undefined;
  /**
   * The ordering key. Jobs with the same key start in the order they were added. Default: the
   * result of `key` of the definition.
   */
  readonly key?: string | number | undefined;
  /** Tenants take turns. Default: the result of `tenant` of the definition. */
  readonly tenant?: string | number | undefined;
  /** The weight of the tenant, from 0.1 to 10,000. Default: that of the definition, or 1. */
  readonly weight?: number | undefined;
  /** The timeout of one attempt. Default: `timeoutMs` of the queue's policy. */
  readonly attemptTimeoutMs?: number | undefined;
}

export interface JobOptions<Children = readonly ChildJob[]> extends When, JobPolicy {
  /** From -500 to 500. Jobs with a higher priority start first. Default: 0. */
  readonly priority?: number | undefined;
  /**
   * The job ends as `expired` unless it starts within this many ms, counted from the end of its
   * delay. Once it has started, its retries and snoozes have no such limit. Default: no limit.
   */
  readonly startWithinMs?: number | undefined;
  /**
   * Child jobs to add with this job. This job starts after they end, and can read their results.
   */
  readonly children?: Children | undefined;
}

export interface ChildJob extends JobOptions {
  /** The child's queue, as a definition or a name. Default: the parent's queue. */
  readonly queue?: Pick<QueueDefinition, "kind" | "name"> | Name | undefined;
  readonly payload?: unknown;
  /**
   * The effect on the parent if this child fails permanently or is cancelled.
   * - `fail-parent` (default): the parent fails without running.
   * - `start-parent`: the parent starts without waiting for its other children.
   * - `ignore`: the parent waits for its other children, and can read this child's error.
   * - `remove`: like `ignore`, but this child is hidden from the parent.
   */
  readonly onFailure?: ChildPolicy | undefined;
}

export const JOB_OPTIONS: OptionNames<Omit<JobOptions, "children">> = {
  at: true,
  delayMs: true,
  priority: true,
  startWithinMs: true,
  key: true,
  tenant: true,
  weight: true,
  retry: true,
  attemptTimeoutMs: true,
};
const CHILD_NAMES = { queue: 0, payload: 0, onFailure: 0, ...JOB_OPTIONS, children: 0 };
const DEPTH_MAX = 100;
export const PARTS_MAX = 128;
/** An upper bound on the cost of parsing the fields that the backend adds to a job. */
const ADDED_STEPS = 1_000;

/** Builds the job for an `add` step. Throws INVALID for an invalid payload or option. */
export async function prepareJob<Out>(
  on: PrimitiveObject,
  definition: QueueDefinition<unknown, Out>,
  given: unknown,
  options: JobOptions & Pick<AddOptions, "id" | "replace" | "maxDelayMs">,
): Promise<JobToAdd> {
  const { id, priority, startWithinMs, children = [] } = options;
  requireDebounce(on, options);
  if (startWithinMs !== undefined && !(isDuration(startWithinMs) && startWithinMs >= 1))
    throw on.invalidValue(
      "startWithinMs",
      startWithinMs,
      "Give milliseconds, from 1 up to 100 years.",
    );
  const start = parseWhen(on.object, options);
  if (priority !== undefined && !(Number.isInteger(priority) && Math.abs(priority) <= PRIORITY_MAX))
    throw on.invalid(`priority is ${formatValue(priority)}`, "Give a whole number, -500 to 500.");
  if (typeof id === "string" && id.startsWith("#"))
    throw on.invalid(
      `id is ${formatValue(id)}`,
      `Ids that begin with # are reserved for ${on.itemName} numbers.`,
    );
  if (!Array.isArray(children))
    throw on.invalid(`children is ${formatValue(children)}`, "Give a list of { queue, payload }.");
  const copy = toJsonData(given, "payload");
  if ("problem" in copy) throw notJsonError(on.object, copy);
  const payload = copy.value;
  const parsed = await validateWithSchema(definition.payload, payload);
  if ("problem" in parsed)
    throw on.invalid(
      `the payload does not match the schema: ${parsed.problem}`,
      "Fix the payload or the schema.",
    );
  const { key = definition.key?.(parsed.value) } = options;
  const { tenant, weight } = tenantFor(on, definition, parsed.value, options);
  const { retry, attemptTimeoutMs: timeoutMs } = options;
  if (retry !== undefined) parseRetry(on.object, RETRY, retry);
  requireHandlerTimeout(on.object, timeoutMs);
  const job = {
    payload,
    policy: policyOf(definition),
    mayRefuse: true,
    retry: retry && storableRetry(retry),
    timeoutMs,
    startWithinMs,
    priority,
    weight,
    traceparent: currentTraceparent(on.layer),
    id: partOf(on, "id", id),
    tenant,
    key: partOf(on, "key", key, definition.key !== undefined),
    isParent: children.length > 0 || undefined,
  };
  return { job, ...start };
}

function requireDebounce(
  on: PrimitiveObject,
  { id, replace, maxDelayMs }: Pick<AddOptions, "id" | "replace" | "maxDelayMs">,
): void {
  if (replace !== undefined && typeof replace !== "boolean")
    throw on.invalidValue("replace", replace, "Give true or false.");
  if (replace === true && id === undefined)
    throw on.invalid("replace needs an id", "Give the id of the job to be replaced.");
  if (maxDelayMs === undefined) return;
  if (!isDuration(maxDelayMs))
    throw on.invalidValue("maxDelayMs", maxDelayMs, "Give milliseconds, up to 100 years.");
  if (replace !== true)
    throw on.invalid("maxDelayMs needs replace", "To debounce, give an id and replace: true.");
}

/** Returns the stored tenant and weight of a job or a run. Throws INVALID for invalid ones. */
export function tenantFor<T>(
  on: PrimitiveObject,
  definition: QueueOptions<T>,
  value: T,
  options: JobPolicy,
): { readonly tenant: string | undefined; readonly weight: number | undefined } {
  const { tenant = definition.tenant?.(value) } = options;
  const { weight = tenant === undefined ? undefined : definition.weight?.(String(tenant)) } =
    options;
  if (weight !== undefined && !(typeof weight === "number" && weight >= 0.1 && weight <= 10_000))
    throw on.invalid(`weight is ${formatValue(weight)}`, "Give a number, 0.1 to 10,000.");
  if (weight !== undefined && tenant === undefined)
    throw on.invalid("weight needs a tenant", "Give tenant, or define the queue with one.");
  return { tenant: partOf(on, "tenant", tenant, definition.tenant !== undefined), weight };
}

/** Returns the result of `add`. `id` is in its stored form. */
export function addedOf(reply: QueueReply, id: string | undefined): Added {
  const name = "name" in reply ? reply.name : "";
  return { ok: true, duplicate: reply.is !== "added", id: formatJobId(name, { id }) };
}

/** Returns the call that adds a job after an SQL commit. The job has no number yet, so it gets an id. */
export function deferAdd(
  { prefix, layer, object }: PrimitiveObject,
  addition: Addition,
): { readonly call: DeferredCall; readonly added: Added } {
  const job = {
    ...addition.job,
    id: addition.job.id ?? randomId(layer.entropy),
    mayRefuse: undefined,
  };
  // After the commit, a refusal could not reach the caller.
  requireParsable(object, utf8(JSON.stringify(job)), JOB_STEPS_MAX - ADDED_STEPS);
  const call = queueSteps.defer({ do: "add", prefix, ...addition, job });
  return {
    call: { ...call, isUrgent: addition.replace === true, scope: scopeOf([job]) },
    added: { ok: true, duplicate: false, id: formatJobId("", job) },
  };
}

/** Returns `error`. If the backend has refused a job as too large, names the size of its payload. */
export function explainSize(on: PrimitiveObject, payload: unknown, error: unknown): unknown {
  if (!QuorateError.is(error, "TOO_LARGE") || error.details["isKey"] === true) return error;
  const limit = error.failure.what.replace(/^(?!the limit)/, "the request ");
  const what = `the payload has ${Number((jsonBytes(payload) / 1e6).toFixed(1))} MB; ${limit}`;
  const remedy = `Store the data elsewhere, and put its address in the ${on.itemName}.`;
  return new QuorateError({ ...error.failure, what, remedy }, error);
}

/** Validates a user-supplied string and encodes it for use in a key. */
export function partOf(
  on: Pick<PrimitiveObject, "invalid">,
  what: string,
  given: unknown,
  isRequired = false,
): string | undefined {
  if (given === undefined && !isRequired) return undefined;
  // An id is always the last part of a key, so it needs no escaping.
  const isNumeric = Number.isSafeInteger(given) && (what === "key" || what === "tenant");
  const read = typeof given === "string" || isNumeric ? String(given) : "";
  const part = utf8(what === "id" ? read : keyPart(read));
  if (part !== "" && part.length <= 512) return part;
  throw on.invalid(`${what} is ${formatValue(given)}`, "Give a string of 1 to 512 bytes.");
}

/** Checks all descendants of a job, and returns them in the order in which they are sent. */
export async function prepareParts(
  on: PrimitiveObject,
  parentQueue: Pick<QueueDefinition, "kind" | "name">,
  children: readonly ChildJob[],
  depth = 1,
): Promise<FlowPart[]> {
  if (depth > DEPTH_MAX)
    throw on.invalid("the flow is too deep", `Nest at most ${DEPTH_MAX} levels.`);
  const parts: (FlowPart | FlowPart[])[] = [];
  for (const child of children) {
    requireKnownOptions(`${on.object}, child`, child, CHILD_NAMES);
    const { queue = parentQueue, payload, onFailure = "fail-parent", children: below = [] } = child;
    if (!CHILD_POLICIES.includes(onFailure))
      throw on.invalid(
        `onFailure is ${formatValue(onFailure)}`,
        `Use ${CHILD_POLICIES.join(", ")}.`,
      );
    const definition = definitionOf(queue);
    const own = relatedObject(on.layer, QUEUE, definition.name);
    const prepared = await prepareJob(own, definition, payload, child);
    parts.push({ prefix: own.prefix, ...prepared, onFailure });
    if (below.length > 0) parts.push(await prepareParts(own, definition, below, depth + 1));
  }
  return [...parts.flat(), "end"];
}

/** Returns the queues that `children` and their descendants name. */
export function queuesOf(on: PrimitiveObject, children: readonly ChildJob[]): JoinOptions[] {
  const namesOf = ({ queue, children: below = [] }: ChildJob): string[] => [
    queue === undefined ? on.name : definitionOf(queue).name,
    ...below.flatMap(namesOf),
  ];
  const names = new Set(children.flatMap(namesOf));
  return [...names].map((name) => relatedObject(on.layer, QUEUE, name).inSql);
}

/**
 * Adds a job with all its descendants. Uses one transaction if they fit the backend's limits, and
 * several otherwise.
 */
export async function addFlow(
  on: PrimitiveObject,
  root: JobToAdd,
  all: readonly FlowPart[],
  call: CallOptions,
): Promise<QueueReply> {
  const { prefix } = on;
  let open: readonly JobRef[] = [];
  const flow = [{ prefix, ...root }, ...all.filter((part) => part !== "end")];
  for (const { job } of flow)
    requireParsable(
      `${on.object}, job of a flow`,
      utf8(JSON.stringify(job)),
      JOB_STEPS_MAX - ADDED_STEPS,
    );
  const unchecked = sizesOf(flow);
  for (let [sent, pageSize, sizesMax] = [0, PARTS_MAX, Infinity]; ;) {
    const sizes = unchecked.slice(0, sizesMax);
    // No child is added until the limits of all queues are checked.
    const parts = sizes.length < unchecked.length ? [] : all.slice(sent, sent + pageSize);
    const isFirst = open.length === 0;
    const step = isFirst ? { do: "add" as const, ...root } : { do: "extend" as const, open };
    try {
      const reply = await on.step(queueSteps, { ...step, prefix, parts, sizes }, call);
      if (reply.is !== "open") return reply;
      unchecked.splice(0, sizes.length);
      [open, sent, pageSize] = [reply.open, sent + parts.length, pageSize || PARTS_MAX];
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      pageSize = Math.floor(parts.length / 2);
      if (parts.length === 0) sizesMax = Math.ceil(sizes.length / 2);
      // The smallest page has one child or one size. The first page has the root instead of a child.
      const canShrink = parts.length + sizes.length > 1 || (isFirst && parts.length > 0);
      if (canShrink && exceedsLimit(error)) continue;
      if (open[0] === undefined) throw error;
      // Cancel the root job so that a retry can reuse its id. If the cancellation fails too, the
      // incomplete job tree times out.
      const [name, reason] = [`#${open[0].name}`, "its flow was not added completely"];
      await on.step(queueSteps, { do: "cancel", prefix, name, reason }).catch(() => {});
      const remedy = `Some jobs of the flow may have run. ${error.failure.remedy}`;
      throw new QuorateError({ ...error.failure, outcome: "indefinite", remedy }, error);
    }
  }
}
