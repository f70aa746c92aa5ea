/**
 * The keys and values of a saga, relative to its prefix. Each step runs as a job, so the keys that
 * start with a lowercase letter are those of a queue.
 *
 * - `R<id>`: a run.
 * - `S<state><id>`: an open run, by state.
 * - `S<state><instant><id>`: a finished run, which is kept until the instant.
 * - `U<tenant>/<id>`: the index of a tenant's runs. The value is the run's state.
 * - `L<id>`: the semantic locks of a run. See `locks.ts`.
 * - `W<instant><id>`: a run that waits for a semantic lock, by when it began to wait.
 * - `O<id>`: a run that is open after its time limit.
 * - `E<nonce>/`: the outline of a run (see `runs.ts`), and below it the items (see `item-layout.ts`).
 * - `X<job>`: an end hook that has used up its attempts, and is still retried. See `end-hook.ts`.
 * - `H…`: the counts over time, as in a queue.
 * - `V`: the versions of the workers' code. See `versions.ts`.
 */
import { type Bytes, text as textOf, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import {
  addFields,
  encodeInstant,
  type JobRef,
  queueOf,
  refFields,
  tenantFields,
} from "../../assignment/queue/layout.ts";
import { limitsSchema, policySchema } from "../../assignment/queue/policy.ts";
import { attemptFields } from "../../kit/worker/attempt-history.ts";
import { traceparentField } from "../../kit/object/diagnostics.ts";
import { abridge } from "../../kit/values/error-text.ts";
import { record, type StoredRecord } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

/** The start of the index entries of each state. */
export const STATE_PARTS = {
  running: "Sr",
  waiting: "Sw",
  compensating: "Sc",
  "needs-attention": "Sn",
  done: "Sd",
  compensated: "Sx",
} as const;

export const OVERDUE = "O";
export const LOCK_WAITS = "W";

/** A run is "waiting" while it sleeps, or waits for a signal, a lock or its children. */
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

const OTHER_KINDS = ["pivot", "sleep", "signal", "lock", "repeat", "each", "child", "job"] as const;
export const STEP_KINDS = ["step", ...OTHER_KINDS] as const;
export type StepKind = (typeof STEP_KINDS)[number];

export const STEP_ACTIONS = ["prepare", "run", "compensate", "skip"] as const;
/**
 * "prepare" evaluates a step's condition, its list, a child's input or the arguments of a wait. "skip"
 * checks the result that an operator has given for a step against its schema.
 */
export type StepAction = (typeof STEP_ACTIONS)[number];

export const CAUSE_REASONS = ["failed", "cancelled", "timeout"] as const;
export const reasonSchema = is.oneOf(...CAUSE_REASONS);

/** Why a run compensates. */
export interface RunCause {
  /**
   * - `failed`: a step has failed for good.
   * - `cancelled`: somebody has called `cancel` or `compensate`, or the run's parent compensates.
   * - `timeout`: `runTimeoutMs` has passed, or the `timeoutMs` of a signal or a lock.
   */
  readonly reason: "failed" | "cancelled" | "timeout";
  /** The step that the run had reached. Absent if no worker had begun the run. */
  readonly step?: string | undefined;
  readonly error: string;
}

export const RUN_PRIORITY_MAX = 100;
export const priorityField = is.optional(is.integerBetween(-RUN_PRIORITY_MAX, RUN_PRIORITY_MAX));
export const STEPS_MAX = 64;
/** A transaction on etcd has room to start this many steps, and to release this many locks. */
export const PARALLEL_MAX = 8;
export const LOCKS_MAX = 4;
/** The limit for the input, the results and the signals of a run together, as JSON. */
export const DATA_BYTES_MAX = 262_144;
export const HISTORY_MAX = 32;
export const ITEMS_MAX = 100_000;
export const CONCURRENCY_MAX = 1_000;
/** The number of levels of a family of runs, including its root. */
export const DEPTH_MAX = 8;
/** The limit for each error and stack in a run, as JSON. The whole record then fits in 512 KiB. */
const TEXT_BYTES_MAX = 1_024;

export type Mutable<T> = { -readonly [K in keyof T]: T[K] };

export interface Step extends PlannedStep {
  state: StepState;
  /** Copied from the plan, or set when a worker that has a compensation claims the step. */
  hasCompensation?: true | undefined;
  /** Set if a worker that treats this step as the pivot has claimed it. */
  isFinal?: true | undefined;
  /** The job that is working on the step. A step that has failed keeps it while it `isRetrying`. */
  job?: string | undefined;
  /** The job in another queue that a `job` step has added. See `handed-jobs.ts`. */
  handed?: JobRef | undefined;
  isPrepared?: true | undefined;
  /** Set if the step's condition has skipped it. */
  isExcluded?: true | undefined;
  /** How often a worker was given the step to run. Above 0, the step may have had an effect. */
  claims?: number | undefined;
  result?: unknown;
  /** How many rounds of a `repeat` step are done. `claims` counts only the round after them. */
  rounds?: number | undefined;
  /** A copy of the fan-out's progress. It may be stale. */
  items?: Progress | undefined;
  /** Set once no item is left to run. */
  hasAllItems?: true | undefined;
  /**
   * Set while a worker checks the result with which an operator skips the step. For a compensation,
   * it is set while the operator's skip waits for the attempt in progress.
   */
  skip?: { readonly result?: unknown } | undefined;
  /** Set with `skip` if the operator has done the step. It stays, even if the result is refused. */
  isDoneByHand?: true | undefined;
  /** Set if the step's last job has failed to check a skip. That failure never compensates the run. */
  hasFailedSkip?: true | undefined;
  error?: string | undefined;
  /** When a wait ends. `isOptional` is set if the run then continues without the signal. */
  until?: number | undefined;
  isOptional?: boolean | undefined;
  /** The `timeoutMs` of a lock step. */
  lockMs?: number | undefined;
  /** An operator's skip of a loop, a sleep or a step that is retried. It waits for the attempt in progress. */
  stop?: Step["skip"];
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
  /** The ticket of the holder when the run last looked. */
  holder?: number | undefined;
  /** When the run first had to wait for one of its locks. It is set on the first lock of the list. */
  queuedAt?: number | undefined;
}

export interface Run {
  state: RunState;
  readonly input?: unknown;
  readonly tenant?: string | undefined;
  readonly weight?: number | undefined;
  readonly priority?: number | undefined;
  /** Makes the keys of the steps differ from those of any other run, even one with the same id. */
  readonly nonce: string;
  /** The trace context of the call that started the run. */
  readonly traceparent?: string | undefined;
  /** When that call was made. A child has the context and the time of its parent. */
  readonly tracedAt?: number | undefined;
  readonly startedAt: number;
  endedAt?: number | undefined;
  /** How long the finished run is kept. `purge` extends it while an ancestor is open. */
  keepMs: number;
  /** When the time limit of an open run ends. */
  dueAt?: number | undefined;
  isOverdue?: true | undefined;
  readonly parent?: Mutable<is.Read<typeof parentSchema>> | undefined;
  /** Set if an operator has asked for the compensation, which then ignores the pivots of children. */
  isForced?: boolean | undefined;
  /** The size that counts against `DATA_BYTES_MAX`. */
  bytes: number;
  /** The run's first job. The run gets its steps from the worker that claims this job. */
  firstJob?: string | undefined;
  /** The rank of the version that gave the run its steps. See `versions.ts`. */
  rank?: number | undefined;
  steps: readonly Step[];
  /** The signals that no step has taken yet. */
  signals?: readonly Signal[] | undefined;
  locks?: readonly Lock[] | undefined;
  /** The locks that a finished child must take again before it is compensated. */
  formerLocks?: readonly Lock[] | undefined;
  /** Why the run is being compensated. */
  cause?: { readonly step?: string | undefined; readonly error: string } | undefined;
  /** The kind of that cause. */
  reason?: RunCause["reason"] | undefined;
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

export const runRefFields = { prefix: is.prefix, id: runId };
const fanOutRefFields = { ...runRefFields, nonce: is.shortText, step: stepName };
const itemRefFields = { ...fanOutRefFields, index: is.count };
export const runRefSchema = is.shape(runRefFields);
export const itemRefSchema = is.shape(itemRefFields);
/** These name a run of any saga, one of its fan-outs, and one item of that. */
export type RunRef = is.Shape<typeof runRefFields>;
export type FanOutRef = is.Shape<typeof fanOutRefFields>;
export type ItemRef = is.Shape<typeof itemRefFields>;

/** Names a run, one of its fan-outs, or one item of that. */
export const targetSchema = is.shape({
  ...runRefFields,
  nonce: is.optional(is.shortText),
  step: is.optional(stepName),
  index: is.optional(is.count),
});
export type Target = is.Read<typeof targetSchema>;

/**
 * The payload of a job that delegates a wake-up to a worker. The caller lacks write access to the
 * prefix `needs`. A deadline cannot help, because it runs with the caller's permissions.
 */
export const handOverSchema = is.shape({ target: targetSchema, needs: is.bytes });
export type HandOver = is.Read<typeof handOverSchema>;

/** What a fan-out passes on to its children. */
export const familyFields = {
  /** The number of ancestors, and the semantic locks that they hold. */
  depth: is.count,
  heldLocks: is.list(lockName, DEPTH_MAX * LOCKS_MAX),
  /** Set for a `child` step. */
  isSingle: is.optional(is.flag),
};
/** `commands` is the number of the item's latest command that the child has taken. */
const parentSchema = is.shape({
  ...itemRefFields,
  ...familyFields,
  commands: is.optional(is.count),
});

/** A hash of the name of the children's saga. */
const childSaga = is.optional(is.shortText);
const listFields = { childSaga, collects: is.optional(is.flag), hasChildren: is.optional(is.flag) };
export const progressFields = {
  ...listFields,
  count: is.integerBetween(0, ITEMS_MAX),
  /** The number of items in each state. */
  counts: is.numbersByName,
  /** How many of the running items a worker has claimed. */
  claimed: is.optional(is.count),
  hasFailures: is.optional(is.flag),
  /** Set if a pivot of a descendant may have had an effect that remains. */
  hasKeptPivot: is.optional(is.flag),
  resultBytes: is.count,
  /** How often an operator has replaced a result after all items had ended. */
  corrections: is.optional(is.count),
  /** How often a child has come to need attention. */
  stuckChildren: is.optional(is.count),
  /** The size of the largest record of an item. */
  largestBytes: is.count,
};
export const progressSchema = is.shape(progressFields);
export type Progress = is.Read<typeof progressSchema>;

const listSchema = is.shape({
  ...listFields,
  values: is.list(is.json, ITEMS_MAX),
  concurrency: is.integerBetween(1, CONCURRENCY_MAX),
});
export type List = is.Read<typeof listSchema>;

/** The result of the action "prepare" of a child item. The id is random, and is also the nonce. */
export const childStartSchema = is.shape({
  ...runRefFields,
  ...tenantFields,
  input: is.optional(is.json),
  policy: is.optional(policySchema),
});

/** The result of the action "run" of a `repeat` step. Without `delayMs`, the round is the last. */
export const roundSchema = is.shape({
  result: is.optional(is.json),
  delayMs: is.optional(is.between(0, 1e13)),
});

/** What a run remembers of a step's code. Its functions and policies stay with the workers. */
const plannedFields = {
  name: stepName,
  /** Default: "step". */
  kind: is.optional(is.oneOf(...OTHER_KINDS)),
  hasCondition: isSet,
  hasCompensation: isSet,
  /** Set if the definition has a schema for the step's result or signal. */
  hasSchema: isSet,
  /** Set for `onFailure: "collect"`, which changes the form of the result. */
  collects: isSet,
  childSaga,
  /** Set if the step runs beside the one before it. */
  isParallel: isSet,
  /** Only in the list of a worker. New runs leave the step out. */
  isRetired: isSet,
  /** Only in the list of a worker. They apply to the step in all runs together. */
  limits: is.optional(limitsSchema),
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
  "at least one step that is not retired",
  (steps) => steps.some(({ isRetired }) => !isRetired),
);

export const locksSchema: is.Schema<readonly Lock[]> = is.list(
  is.struct<Lock>({
    name: lockName,
    ticket: is.optional(is.positive),
    holder: is.optional(is.positive),
    queuedAt: is.optional(is.instantMs),
  }),
  LOCKS_MAX,
);

/** The job that a `job` step adds, and the prefix of its queue. */
const newJobSchema = is.shape({
  prefix: is.where(is.prefix, "the prefix of a queue", (prefix) => prefix.startsWith("q/")),
  ...addFields,
});
export type NewJob = is.Read<typeof newJobSchema>;

/** The result of the action "prepare". */
export const preparationSchema = is.shape({
  isSkipped: is.optional(is.flag),
  atMs: is.optional(is.instantMs),
  delayMs: is.optional(is.between(0, 1e13)),
  isOptional: is.optional(is.flag),
  locks: is.optional(is.list(lockName, LOCKS_MAX)),
  list: is.optional(listSchema),
  newJob: is.optional(newJobSchema),
});
export type Preparation = is.Read<typeof preparationSchema>;

const stepSchema = is.struct<Step>({
  ...plannedFields,
  state: is.oneOf(...STEP_STATES),
  job: is.optional(is.key),
  handed: is.optional(is.shape(refFields)),
  isFinal: isSet,
  isDoneByHand: isSet,
  hasFailedSkip: isSet,
  isPrepared: isSet,
  isExcluded: isSet,
  claims: is.optional(is.count),
  result: is.optional(is.json),
  rounds: is.optional(is.count),
  items: is.optional(progressSchema),
  hasAllItems: isSet,
  lockMs: is.optional(is.between(0, 1e13)),
  stop: is.optional(is.shape({ result: is.optional(is.json) })),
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
    priority: priorityField,
    nonce: is.shortText,
    traceparent: traceparentField,
    tracedAt: is.optional(is.instantMs),
    startedAt: is.instantMs,
    endedAt: is.optional(is.instantMs),
    keepMs: is.durationMs,
    dueAt: is.optional(is.instantMs),
    isOverdue: isSet,
    parent: is.optional(parentSchema),
    isForced: is.optional(is.flag),
    bytes: is.count,
    firstJob: is.optional(is.key),
    rank: is.optional(is.count),
    steps: stepsSchema(stepSchema),
    // A run takes `STEPS_MAX` signals of any name before it has steps, and then one for each step.
    signals: is.optional(is.list(signalSchema, 2 * STEPS_MAX)),
    locks: is.optional(locksSchema),
    formerLocks: is.optional(locksSchema),
    cause: is.optional(is.shape({ step: is.optional(stepName), error: is.text })),
    reason: is.optional(reasonSchema),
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

/** Names an action in messages, such as `step charge` or `item 7 of step invite`. */
export function actionText(
  action: string,
  step: string,
  {
    index,
    round,
  }: { readonly index?: number | undefined; readonly round?: number | undefined } = {},
): string {
  const item = index === undefined ? "" : `item ${index} of `;
  if (action === "end") return step;
  if (action === "compensate") return `the compensation of ${item}${step}`;
  return `${round === undefined || action !== "run" ? item : `round ${round} of `}step ${step}`;
}

/** Returns the start of the error with which a worker refuses a stored value. */
export function mismatchText(what: string): string {
  return `${what} does not match the worker's schema`;
}

/** The start of the error with which a worker refuses an action for which it has no code. */
export const LACKS_CODE = "the worker has no";

/** Returns the key of a run's index entry. */
export function entryOf(id: string, { state, endedAt, keepMs }: Run): string {
  return STATE_PARTS[state] + (endedAt === undefined ? "" : encodeInstant(endedAt + keepMs)) + id;
}

export function isWait({ kind }: Pick<PlannedStep, "kind">): boolean {
  return kind === "sleep" || kind === "signal" || kind === "lock";
}

/** Reports whether a step or an item is in progress. */
export function isActive({ state }: { readonly state: string }): boolean {
  return state === "running" || state === "waiting" || state === "compensating";
}

/** Reports whether a step or an item needs attention, while its job keeps trying. */
export function isRetrying({
  state,
  job,
}: {
  readonly state: string;
  readonly job?: string | undefined;
}): boolean {
  return job !== undefined && state.endsWith("failed");
}

export function isFanOut({ kind }: Pick<PlannedStep, "kind">): boolean {
  return kind === "each" || kind === "child";
}

/** Reports whether a step takes its state from its fan-out. */
export function followsItems({ items, hasAllItems }: Step, { cause }: Run): boolean {
  return items !== undefined && (cause !== undefined || !hasAllItems);
}

/** The result of a step. If `items` is set, the item records hold the result. */
export type Earlier = Pick<Step, "name" | "kind" | "result" | "items">;

export function earlierOf(steps: readonly Step[]): readonly Earlier[] {
  return steps.flatMap(({ name, kind, result, items, hasAllItems, state }): Earlier[] => {
    if (result !== undefined) return [{ name, kind, result }];
    return hasAllItems && state !== "skipped" ? [{ name, kind, items }] : [];
  });
}

/** Returns the semantic locks of a run and of its ancestors. */
export function heldLocksOf({ parent, locks = [] }: Run): readonly string[] {
  return [...(parent?.heldLocks ?? []), ...locks.map(({ name }) => name)];
}

/** Names a run in messages. */
export function runText(run: RunRef): string {
  return `run ${textOf(run.id as Bytes)} of saga ${queueOf(run)}`;
}

/** Returns the cause of a run that follows its parent. */
export function parentText(parent: ItemRef, cause: string): string {
  return shortened(`its parent, ${runText(parent)}, has begun to compensate: ${cause}`);
}

/** The start of the cause that `compensate` gives a run. */
export const BY_OPERATOR = "compensated by an operator";

export function causeOf({ cause, reason }: Run): RunCause | undefined {
  if (cause === undefined) return undefined;
  // A run of data format 2 has no `reason`.
  const isCancelled = /^(cancelled:|its parent,) /.test(cause.error);
  return { reason: reason ?? (isCancelled ? "cancelled" : "failed"), ...cause };
}

export function compensatedText({ cause }: Run): string {
  return `was compensated${cause?.step === undefined ? "" : ` at ${cause.step}`}: ${cause?.error}`;
}

/** Returns what the step's job does. */
export function actionOf(step: Step): StepAction {
  if (step.state === "compensating" || step.state === "compensation-failed") return "compensate";
  if (step.skip !== undefined) return "skip";
  const needsPreparing =
    isWait(step) || isFanOut(step) || step.kind === "job" || step.hasCondition === true;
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
  while (jsonBytes(kept) > TEXT_BYTES_MAX) kept = abridge(kept, Math.floor(kept.length * 0.75));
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

/** Returns the idempotency key of a step. Its items and rounds add their number. */
export function stepKeyOf({ nonce }: Pick<Run, "nonce">, step: string): string {
  return `${nonce}.${step}`;
}
