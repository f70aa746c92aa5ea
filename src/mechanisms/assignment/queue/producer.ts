/** What a producer does before a job is stored: checks its input, stamps it with its policy, sends a flow in pages. */
import { utf8 } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { requireKnownOptions, shownValue } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { jsonCopy } from "../../../contract/json-data.ts";
import { keyPart, type Name } from "../../kit/name.ts";
import { objectOf, type PrimitiveObject } from "../../kit/object.ts";
import { validated } from "../../kit/standard-schema.ts";
import { parseWhen, type When } from "../../kit/when.ts";
import { definitionOf, policyOf, QUEUE, type QueueDefinition } from "./definition.ts";
import type { FlowPart } from "./flows.ts";
import type { JobToAdd } from "./jobs.ts";
import { CHILD_POLICIES, type ChildPolicy, type JobRef, PRIORITY_MAX } from "./layout.ts";
import { type QueueAnswer, queueSteps } from "./procedures.ts";

export interface JobOptions extends When {
  /** From -500 to 500; default 0. Higher ones go first. */
  readonly priority?: number | undefined;
  /** Jobs that are added with this one. It starts when they have ended, and can read their results. */
  readonly children?: readonly ChildJob[] | undefined;
}

export interface ChildJob extends JobOptions {
  /** A definition or a name; default: the queue of the parent. */
  readonly queue?: Pick<QueueDefinition, "kind" | "name"> | Name | undefined;
  readonly payload?: unknown;
  /**
   * What happens if this child fails for good or is cancelled.
   * - `fail-parent` (default): the parent fails without running.
   * - `start-parent`: the parent starts without waiting for its other children.
   * - `ignore`: the parent waits for the others, and sees this one's error.
   * - `remove`: the same, but the parent no longer sees this child.
   */
  readonly onFailure?: ChildPolicy | undefined;
}

const CHILD_NAMES = {
  queue: 0,
  payload: 0,
  onFailure: 0,
  at: 0,
  delayMs: 0,
  priority: 0,
  children: 0,
};
const DEPTH_MAX = 100;
const PARTS_MAX = 128;

/** The job as the add step takes it. Throws INVALID for a payload or option that cannot be used. */
export async function prepareJob<Out>(
  on: PrimitiveObject,
  definition: QueueDefinition<unknown, Out>,
  given: unknown,
  options: JobOptions & { readonly id?: string | undefined },
): Promise<JobToAdd> {
  const { id, priority, children = [] } = options;
  const start = parseWhen(on.object, options);
  if (priority !== undefined && !(Number.isInteger(priority) && Math.abs(priority) <= PRIORITY_MAX))
    throw on.invalid(`priority is ${shownValue(priority)}`, "Give a whole number, -500 to 500.");
  if (typeof id === "string" && id.startsWith("#"))
    throw on.invalid(`id is ${shownValue(id)}`, "Ids that begin with # are numbers of jobs.");
  if (!Array.isArray(children))
    throw on.invalid(`children is ${shownValue(children)}`, "Give a list of { queue, payload }.");
  let payload: unknown;
  try {
    payload = jsonCopy(given);
  } catch (error) {
    throw on.invalid(`the payload is no JSON data: ${String(error)}`, "Give JSON data.");
  }
  const parsed = await validated(definition.payload, payload);
  if ("wrong" in parsed)
    throw on.invalid(`the payload does not fit: ${parsed.wrong}`, "See its schema.");
  const [key, tenant] = [definition.key?.(parsed.value), definition.fairBy?.(parsed.value)];
  const weight = tenant === undefined ? undefined : definition.weight?.(tenant);
  if (weight !== undefined && !(typeof weight === "number" && weight >= 0.1 && weight <= 10_000))
    throw on.invalid(`weight returned ${shownValue(weight)}`, "Return a number, 0.1 to 10,000.");
  const { retry, keep, slots, keyRate, timeoutMs } = policyOf(definition);
  const job = {
    payload,
    retry,
    keep,
    timeoutMs,
    priority,
    weight,
    id: partOf(on, "id", id),
    tenant: partOf(on, "the result of fairBy", tenant),
    isParent: children.length > 0 || undefined,
  };
  if (key === undefined) return { job, ...start };
  return { job: { ...job, key: partOf(on, "key", key), slots, rate: keyRate }, ...start };
}

/** Text of a user as a part of keys. */
export function partOf(on: PrimitiveObject, what: string, given: unknown): string | undefined {
  if (given === undefined) return undefined;
  // An id ends its key, so it may contain anything.
  const read = typeof given === "string" ? given : "";
  const part = utf8(what === "id" ? read : keyPart(read));
  if (part !== "" && part.length <= 512) return part;
  throw on.invalid(`${what} is ${shownValue(given)}`, "Give text of 1 to 512 bytes.");
}

/** Checks all descendants of a job, and returns them in the order in which they are sent. */
export async function prepareParts(
  on: PrimitiveObject,
  ofParent: Pick<QueueDefinition, "kind" | "name">,
  children: readonly ChildJob[],
  depth = 1,
): Promise<FlowPart[]> {
  if (depth > DEPTH_MAX)
    throw on.invalid("the flow is too deep", `Nest ${DEPTH_MAX} times at most.`);
  const parts: (FlowPart | FlowPart[])[] = [];
  for (const child of children) {
    requireKnownOptions(`${on.object}, child`, child, CHILD_NAMES);
    const { queue = ofParent, payload, onFailure = "fail-parent", children: below = [] } = child;
    if (!CHILD_POLICIES.includes(onFailure))
      throw on.invalid(
        `onFailure is ${shownValue(onFailure)}`,
        `Use ${CHILD_POLICIES.join(", ")}.`,
      );
    const definition = definitionOf(queue);
    const own = objectOf({ commitment: on.layer }, QUEUE, definition.name);
    const prepared = await prepareJob(own, definition, payload, child);
    parts.push({ prefix: own.prefix, ...prepared, onFailure });
    if (below.length > 0) parts.push(await prepareParts(own, definition, below, depth + 1));
  }
  return [...parts.flat(), "end"];
}

/** Adds a flow in one transaction if the backend takes that, else in pages. */
export async function addFlow(
  on: PrimitiveObject,
  root: JobToAdd,
  all: readonly FlowPart[],
  call: CallOptions,
): Promise<QueueAnswer> {
  const { prefix } = on;
  let open: readonly JobRef[] = [];
  for (let [sent, most] = [0, PARTS_MAX]; ;) {
    const parts = all.slice(sent, sent + most);
    const step = sent === 0 ? { do: "add" as const, ...root } : { do: "extend" as const, open };
    try {
      const answer = await on.step(queueSteps, { ...step, prefix, parts }, call);
      if (answer.is !== "open") return answer;
      [open, sent] = [answer.open, sent + parts.length];
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      most = Math.floor(parts.length / 2);
      if (most > 0 && ["TOO_MANY_OPERATIONS", "TOO_LARGE"].includes(error.code)) continue;
      if (open[0] === undefined) throw error;
      // This frees the id for another try. If it fails too, the deadline of the root ends the flow.
      const [name, reason] = [`#${open[0].name}`, "its flow was not added completely"];
      await on.step(queueSteps, { do: "cancel", prefix, name, reason }).catch(() => {});
      const remedy = `Some jobs of the flow may have run. ${error.failure.remedy}`;
      throw new QuorateError({ ...error.failure, outcome: "indefinite", remedy }, error);
    }
  }
}
