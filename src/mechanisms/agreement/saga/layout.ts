/**
 * The keys and values of a saga, relative to its prefix. Each step runs as a job, so the keys that
 * start with a lowercase letter are those of a queue.
 *
 * - `R<id>`: a run.
 * - `S<state><id>`: an open run, by state.
 * - `S<state><instant><id>`: a finished run, which is kept until the instant.
 * - `U<tenant>/<id>`: the index of a tenant's runs. The value is the run's state.
 * - `L<id>`: the semantic locks of a run. See `locks.ts`.
 * - `V`: the versions of the workers' code. See `versions.ts`.
 */
import { utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { encodeInstant, tenantFields } from "../../assignment/queue/layout.ts";
import { attemptFields } from "../../kit/attempt-history.ts";
import { traceparentField } from "../../kit/diagnostics.ts";
import { record, type StoredRecord } from "../../kit/record.ts";
import * as is from "../../kit/schema.ts";

/** The start of the index entries of each state. */
export const STATE_PARTS = {
  running: "Sr",
  waiting: "Sw",
  compensating: "Sc",
  "needs-attention": "Sn",
  done: "Sd",
  compensated: "Sx",
} as const;

/** A run is "waiting" while it sleeps, or waits for a signal or a lock. */
export type RunState = keyof typeof STATE_PARTS;
export const RUN_STATES = Object.keys(STATE_PARTS) as readonly RunState[];

export const STEP_STATES = [
  "pending",
  "running",
  "waiting",
  "done",
  "skipped",
  "failed",
  "cancelled",
  "compensating",
  "compensated",
  "compensation-failed",
  "compensation-skipped",
] as const;
export type StepState = (typeof STEP_STATES)[number];

export type StepKind = "step" | "pivot" | "sleep" | "signal" | "lock";

export const STEP_ACTIONS = ["prepare", "run", "compensate", "skip"] as const;
/**
 * "prepare" evaluates a step's condition, or the arguments of a sleep, a signal or a lock. "skip"
 * checks the result that an operator has given for a step against its schema.
 */
export type StepAction = (typeof STEP_ACTIONS)[number];

export const STEPS_MAX = 64;
/** A transaction on etcd has room to start this many steps, and to release this many locks. */
export const PARALLEL_MAX = 8;
export const LOCKS_MAX = 4;
/** The limit for the input, the results and the signals of a run together, as JSON. */
export const DATA_BYTES_MAX = 262_144;
export const HISTORY_MAX = 32;
/** The limit for each error and stack in a run, as JSON. The whole record then fits in 512 KiB. */
const TEXT_BYTES_MAX = 1_024;

export interface Step extends PlannedStep {
  state: StepState;
  /** Also set when a worker with a compensation claims the step. */
  hasCompensation?: true | undefined;
  /** Set if one of `claims` went to a worker whose own list has the step as the pivot. */
  isFinal?: true | undefined;
  /** The job that is working on the step. */
  job?: string | undefined;
  isPrepared?: true | undefined;
  /** How often a worker was given the step to run. Above 0, the step may have had an effect. */
  claims?: number | undefined;
  result?: unknown;
  /** Set while a worker checks the result with which an operator skips the step. */
  skip?: { readonly result?: unknown } | undefined;
  error?: string | undefined;
  /** When a wait ends. `isOptional` is set if the run then continues without the signal. */
  until?: number | undefined;
  isOptional?: boolean | undefined;
  /** When the run reached the step and when the step ended. A retry clears the end. */
  startedAt?: number | undefined;
  endedAt?: number | undefined;
  /** The same for the compensation. */
  compensationStartedAt?: number | undefined;
  compensationEndedAt?: number | undefined;
}

/** A semantic lock of a run. It has a ticket once the run holds it or waits for it. */
export interface Lock {
  readonly name: string;
  ticket?: number | undefined;
}

export interface Run {
  state: RunState;
  readonly input?: unknown;
  readonly tenant?: string | undefined;
  readonly weight?: number | undefined;
  /** Makes the keys of the steps differ from those of any other run, even one with the same id. */
  readonly nonce: string;
  /** The trace context of the call that started the run. */
  readonly traceparent?: string | undefined;
  readonly startedAt: number;
  endedAt?: number | undefined;
  readonly keepMs: number;
  /** The size that counts against `DATA_BYTES_MAX`. */
  bytes: number;
  /** Until a worker has claimed this job, the run has no steps. */
  firstJob?: string | undefined;
  steps: readonly Step[];
  /** The signals that no step has taken yet. */
  signals?: readonly Signal[] | undefined;
  locks?: readonly Lock[] | undefined;
  /** Why the run is being compensated. */
  cause?: { readonly step?: string | undefined; readonly error: string } | undefined;
  history?: readonly StepAttempt[] | undefined;
}

/** A name is part of a step's key, so it must be safe in an HTTP header. */
export const stepName: is.Schema<string> = is.where(
  is.text,
  "1 to 64 letters, digits, _ or -, starting with a letter",
  (name) => /^[a-z][\w-]{0,63}$/i.test(name),
);

export const runId: is.Schema<string> = is.where(
  is.key,
  "1 to 512 bytes",
  ({ length }) => length <= 512,
);
const lockName = is.where(runId, "1 to 512 bytes without /", (name) => !name.includes("/"));
const isSet = is.optional(is.oneOf(true));

/** What a run remembers of a step's code. Its functions and policies stay with the workers. */
const plannedFields = {
  name: stepName,
  /** Default: "step". */
  kind: is.optional(is.oneOf("pivot", "sleep", "signal", "lock")),
  hasCondition: isSet,
  hasCompensation: isSet,
  /** Set if the definition has a schema for the step's result or signal. */
  hasSchema: isSet,
  /** Set if the step runs beside the one before it. */
  isParallel: isSet,
};
export type PlannedStep = is.Shape<typeof plannedFields>;

/** One transaction must start or cancel a whole stage, so a stage has at most 8 steps. */
function stepsSchema<S extends PlannedStep>(step: is.Schema<S>): is.Schema<readonly S[]> {
  const what = `up to ${STEPS_MAX} steps, of which up to ${PARALLEL_MAX} plain ones are side by side`;
  return is.where(is.list(step, STEPS_MAX), what, (steps) =>
    steps.every(({ kind }, at) => {
      const [from, to] = stageAt(steps, at);
      return to - from <= (kind === undefined ? PARALLEL_MAX : 1);
    }),
  );
}

export const planSchema: is.Schema<readonly PlannedStep[]> = is.where(
  stepsSchema(is.shape(plannedFields)),
  "at least one step",
  ({ length }) => length > 0,
);

export const locksSchema: is.Schema<readonly Lock[]> = is.list(
  is.struct<Lock>({ name: lockName, ticket: is.optional(is.positive) }),
  LOCKS_MAX,
);

/** The result of the action "prepare". */
export const preparationSchema = is.shape({
  isSkipped: is.optional(is.flag),
  atMs: is.optional(is.instantMs),
  delayMs: is.optional(is.between(0, 1e13)),
  isOptional: is.optional(is.flag),
  locks: is.optional(is.list(lockName, LOCKS_MAX)),
});
export type Preparation = is.Read<typeof preparationSchema>;

const stepSchema = is.struct<Step>({
  ...plannedFields,
  state: is.oneOf(...STEP_STATES),
  job: is.optional(is.key),
  isFinal: isSet,
  isPrepared: isSet,
  claims: is.optional(is.count),
  result: is.optional(is.json),
  skip: is.optional(is.shape({ result: is.optional(is.json) })),
  error: is.optional(is.text),
  until: is.optional(is.instantMs),
  isOptional: is.optional(is.flag),
  startedAt: is.optional(is.instantMs),
  endedAt: is.optional(is.instantMs),
  compensationStartedAt: is.optional(is.instantMs),
  compensationEndedAt: is.optional(is.instantMs),
});

const attemptSchema = is.shape({
  ...attemptFields,
  step: stepName,
  action: is.oneOf(...STEP_ACTIONS),
});
export type StepAttempt = is.Read<typeof attemptSchema>;

const signalSchema = is.shape({ name: stepName, value: is.optional(is.json) });
export type Signal = is.Read<typeof signalSchema>;

export const runRecord: StoredRecord<Run> = record(
  "saga",
  is.struct<Run>({
    state: is.oneOf(...RUN_STATES),
    input: is.optional(is.json),
    ...tenantFields,
    nonce: is.shortText,
    traceparent: traceparentField,
    startedAt: is.instantMs,
    endedAt: is.optional(is.instantMs),
    keepMs: is.durationMs,
    bytes: is.count,
    firstJob: is.optional(is.key),
    steps: stepsSchema(stepSchema),
    signals: is.optional(is.list(signalSchema, STEPS_MAX)),
    locks: is.optional(locksSchema),
    cause: is.optional(is.shape({ step: is.optional(stepName), error: is.text })),
    history: is.optional(is.list(attemptSchema, HISTORY_MAX)),
  }),
);

/** Returns the key of a run's record. */
export function runPart(id: string): string {
  return `R${id}`;
}

/** Returns the start of the index entries of a tenant. */
export function tenantPart(tenant: string): string {
  return `U${tenant}/`;
}

/** Names an action in messages, such as `step charge`. */
export function actionText(action: string, step: string): string {
  return `${action === "compensate" ? "the compensation of" : "step"} ${step}`;
}

/** Returns the start of the error with which a worker refuses a stored value. */
export function mismatchText(what: string): string {
  return `${what} does not match the worker's schema`;
}

/** Returns the key of a run's index entry. */
export function entryOf(id: string, { state, endedAt, keepMs }: Run): string {
  return STATE_PARTS[state] + (endedAt === undefined ? "" : encodeInstant(endedAt + keepMs)) + id;
}

export function isWait({ kind }: Pick<PlannedStep, "kind">): boolean {
  return kind !== undefined && kind !== "pivot";
}

/** Returns what the step's job does. */
export function actionOf(step: Step): StepAction {
  if (step.state === "compensating") return "compensate";
  if (step.skip !== undefined) return "skip";
  const needsPreparing = isWait(step) || step.hasCondition === true;
  return needsPreparing && step.isPrepared === undefined ? "prepare" : "run";
}

/** Returns the range of the steps that run side by side with the one at `index`. */
export function stageAt(steps: readonly PlannedStep[], index: number): [from: number, to: number] {
  let [from, to] = [index, index + 1];
  while (from > 0 && steps[from]?.isParallel === true) from--;
  while (steps[to]?.isParallel === true) to++;
  return [from, to];
}

/** Returns the steps that keep a run from going on. */
export function stuckSteps({ steps, cause }: Run): readonly Step[] {
  return steps.filter(({ state }) => state === (cause ? "compensation-failed" : "failed"));
}

/** Says why a run needs attention. */
export function failuresOf(run: Run): string {
  const action = run.cause === undefined ? "run" : "compensate";
  return stuckSteps(run)
    .map(({ name, error }) => `${actionText(action, name)} failed: ${error}`)
    .join("; ");
}

export function jsonBytes(value: unknown): number {
  return utf8(JSON.stringify(value) ?? "").length;
}

/** Shortens a text for a run's record. JSON needs up to six bytes for one character. */
export function shortened(text: string): string {
  let kept = text;
  while (jsonBytes(kept) > TEXT_BYTES_MAX) kept = kept.slice(0, Math.floor(kept.length * 0.75));
  return kept;
}

/** Says why data does not fit into a run that has `usedBytes`. Returns undefined if it fits. */
export function sizeProblem(what: string, bytes: number, usedBytes = 0): string | undefined {
  if (usedBytes + bytes <= DATA_BYTES_MAX) return undefined;
  const used = usedBytes > 0 ? `, of which ${usedBytes} are in use` : "";
  return `${what} has ${bytes} bytes, and the limit for all data of a run is ${DATA_BYTES_MAX}${used}`;
}

/** Throws TOO_LARGE (definite) for a result of `sizeProblem`. */
export function requireFits(object: string, problem: string | undefined): void {
  if (problem === undefined) return;
  const remedy = "Store large data elsewhere, and pass a reference to it.";
  throw fail("TOO_LARGE", { object, what: problem, remedy });
}
