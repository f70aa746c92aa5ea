/**
 * The procedures of a saga: the requests of clients, the turns of workers, and deadlines.
 * `machine.ts` and `runs.ts` list the invariants.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { ExpireArgs, FoundJob, QueueArgs } from "../../assignment/queue/jobs.ts";
import { afterInstant, instantOf, ranges, tenantFields } from "../../assignment/queue/layout.ts";
import { cancel, inspect, ripen, settle } from "../../assignment/queue/procedures.ts";
import {
  claimsOf,
  takeTurn,
  type TurnResult,
  type WorkerStep,
  workerStepFields,
} from "../../assignment/queue/turn.ts";
import { LARGEST_AMONG } from "../../assignment/queue/tenants.ts";
import { expireArgs, expireWorker } from "../../assignment/queue/worker-records.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/batch.ts";
import { byPrefix, deadlineProcedure } from "../../kit/procedure.ts";
import { traceparentField } from "../../kit/diagnostics.ts";
import { canonicalJson } from "../../kit/fingerprint.ts";
import * as is from "../../kit/schema.ts";
import {
  actionOf,
  actionText,
  entryOf,
  failuresOf,
  jsonBytes,
  mismatchText,
  type PlannedStep,
  planSchema,
  type Run,
  requireFits,
  RUN_STATES,
  runId,
  shortened,
  sizeProblem,
  STATE_PARTS,
  stepName,
  STEPS_MAX,
  runPart,
  type Step,
  stuckSteps,
} from "./layout.ts";
import { type RunRef, runRefSchema } from "./locks.ts";
import type { Machine } from "./machine.ts";
import { BEGUN_PRIORITY, Runs } from "./runs.ts";
import { Versions, type WorkerVersion } from "./versions.ts";
import { type DefinedPolicy, policySchema } from "../../assignment/queue/policy.ts";
import type { PolicyInfo } from "../../assignment/queue/policy-calls.ts";

const startFields = {
  input: is.optional(is.json),
  nonce: is.shortText,
  policy: is.optional(policySchema),
  mayRefuse: is.optional(is.flag),
  traceparent: traceparentField,
  ...tenantFields,
};

export type RunRequest =
  | ({ readonly do: "start" } & is.Shape<typeof startFields>)
  /** `replaces` is an earlier value that the sender's schema refuses. */
  | {
      readonly do: "signal";
      readonly name: string;
      readonly value?: unknown;
      readonly replaces?: unknown;
    }
  | { readonly do: "cancel" | "compensate"; readonly reason: string }
  | { readonly do: "skip"; readonly step: string; readonly result?: unknown }
  | { readonly do: "delete"; readonly ifFinished?: boolean | undefined }
  | { readonly do: "retry"; readonly tenant?: string | undefined }
  | { readonly do: "look" };

const requestSchema = is.variants<RunRef & RunRequest, "do", "prefix" | "id">(
  "do",
  { prefix: is.prefix, id: runId },
  {
    start: startFields,
    signal: { name: stepName, value: is.optional(is.json), replaces: is.optional(is.json) },
    cancel: { reason: is.shortText },
    compensate: { reason: is.shortText },
    skip: { step: is.shortText, result: is.optional(is.json) },
    retry: { tenant: tenantFields.tenant },
    delete: { ifFinished: is.optional(is.flag) },
    look: {},
  },
);

/** A run with the jobs of its steps. */
export interface FoundRun {
  readonly run: Run;
  readonly jobs?: readonly FoundJob[] | undefined;
  /** The lock that the run waits for, and its holder. */
  readonly lock?: { readonly name: string; readonly holder?: RunRef | undefined } | undefined;
}

export type RunReply =
  /** `policy` is the policy in force, if a start has brought another. */
  | {
      readonly is: "ok";
      readonly duplicate?: boolean | undefined;
      readonly policy?: DefinedPolicy | undefined;
    }
  | { readonly is: "none" }
  /** The run exists, or the signal exists with this value. */
  | { readonly is: "exists"; readonly value?: unknown }
  | ({ readonly is: "found" } & FoundRun)
  /** `why` continues a sentence that starts with the run's name. */
  | { readonly is: "refused"; readonly reason: string; readonly why: string };

/** Applies a batch of requests about single runs. */
export const sagaRequests: BatchProcedure<RunRef & RunRequest, RunReply> = batchProcedure(
  "agreement/saga/requests@2",
  requestSchema,
  (tx, request) => {
    const [runs, { id }] = [runsOf(tx, request.prefix), request];
    if (request.do !== "start") tx.useReserve("work");
    if (request.do === "delete") return remove(runs, id, request.ifFinished);
    const run = runs.decode(id);
    if (request.do === "start") {
      if (run !== undefined && !hasExpired(run, tx.now)) {
        // It throws, so that a staged call is set aside and not dropped.
        requireSameInput("saga", text(id as Bytes), run, request);
        return { is: "exists" };
      }
      if (run !== undefined) remove(runs, id);
      const [{ input, nonce, policy, traceparent }, bytes] = [request, jsonBytes(request.input)];
      requireFits("saga", sizeProblem("the input", bytes));
      const { tenant, weight, mayRefuse } = request;
      runs.jobs.withPolicy({ policy, tenant, mayRefuse });
      runs.create(id, {
        input,
        nonce,
        keepMs: runs.jobs.policyFor(policy).keepRunMs,
        bytes,
        traceparent,
        tenant,
        weight,
      });
      return { is: "ok", policy: policy && runs.jobs.stored.otherThan(policy) };
    }
    if (run === undefined) return { is: "none" };
    // The deletion of an unreadable run leaves its entry in the index, and its id may be reused.
    if (request.do === "retry" && run.tenant !== (request.tenant ?? run.tenant))
      return { is: "none" };
    if (request.do === "look") return look(runs, id, run);
    return runs.change(id, run, (machine) => {
      // A timeout that has passed counts, even if its deadline has not fired yet.
      machine.advance();
      if (request.do === "signal") return signal(runs, machine, request);
      if (request.do === "cancel") return cancelRun(machine, request.reason);
      return resolve(runs, machine, request);
    });
  },
);

type SagaTurn = QueueArgs & WorkerStep & { readonly plan: readonly PlannedStep[] };

/** Applies the turns of workers. The payload of each claimed job is its `Assignment`. */
export const sagaTurns: BatchProcedure<SagaTurn, TurnResult> = batchProcedure(
  "agreement/saga/turns@2",
  is.variants<SagaTurn, "do", "prefix" | "plan">(
    "do",
    { prefix: is.prefix, plan: planSchema },
    workerStepFields,
  ),
  (tx, step) => {
    tx.useReserve("work");
    const runs = runsOf(tx, step.prefix);
    const { jobs } = runs;
    if (step.do === "claims")
      return withAssignments(claimsOf(jobs, step.worker, step.knows), (name, id) =>
        runs.assignment(name, id),
      );
    const versions = new Versions(jobs);
    const version = versions.arrive(step.plan);
    const priority = versions.isNewest(version) ? undefined : BEGUN_PRIORITY;
    const turn = versions.count(step.worker, () => {
      const taken = takeTurn(jobs, { ...step, version, priority });
      const isIdle = taken.is === "claimed" && taken.idleSince !== undefined;
      if (priority !== undefined && isIdle && jobs.hasReady()) versions.awaitNewerThan(version);
      return taken;
    });
    const { lastNumber } = jobs;
    const result = withAssignments(turn, (name, id) => runs.claim(name, id, step.plan));
    // A run that begins with parallel steps has added jobs. The worker comes back for them at once.
    return jobs.lastNumber === lastNumber ? result : { ...result, idleSince: undefined };
  },
);

/** Summarises the workers, and finds a refused step and a run that needs attention. Writes nothing. */
export const survey: BatchProcedure<QueueArgs, Survey> = batchProcedure(
  "agreement/saga/survey@2",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }) => {
    const runs = runsOf(tx, prefix);
    const { jobs } = runs;
    const id = jobs.scan(STATE_PARTS["needs-attention"], 1)[0]?.rest;
    const run = id === undefined ? undefined : runs.read(id);
    const name = jobs.firstRefused();
    const reply = name === undefined ? undefined : inspect(jobs, name);
    return {
      policy: jobs.stored.policy,
      override: jobs.stored.override,
      largest: jobs.scan(ranges.largest, LARGEST_AMONG).map(({ rest }) => rest),
      versions: new Versions(jobs).live,
      refused: reply?.is === "found" ? reply.found : undefined,
      stuck: id === undefined ? undefined : { id, why: run && shortened(failuresOf(run)) },
    };
  },
);

export interface Survey extends PolicyInfo {
  readonly largest: readonly string[];
  readonly versions: readonly WorkerVersion[];
  readonly refused?: FoundJob | undefined;
  /** `why` is absent if the run is unreadable. */
  readonly stuck?: { readonly id: string; readonly why?: string | undefined } | undefined;
}

/** Continues a run whose deadline has fired, or that may now hold a lock. */
export const wake: Procedure<RunRef, void> = deadlineProcedure(
  "agreement/saga/wake@1",
  runRefSchema,
  (tx, { prefix, id }) => {
    const runs = runsOf(tx, prefix);
    const run = runs.read(id);
    if (run?.state === "waiting") runs.change(id, run, () => {});
  },
  byPrefix,
);

/** Expires the claims of a worker that has stopped reporting. */
export const expire: Procedure<ExpireArgs, void> = deadlineProcedure(
  "agreement/saga/expire@2",
  expireArgs,
  (tx, args) => {
    const { jobs } = runsOf(tx, args.prefix);
    // The end of one step can start or cancel all steps of a stage, which fills a transaction.
    new Versions(jobs).count(args.worker, () => expireWorker(jobs, args, 1));
    // Older workers may begin runs once the last newer one has left.
    if (!jobs.hasWorker(args.worker)) jobs.wakeIfReady();
  },
  byPrefix,
);

const PURGE_PAGE = 32;

/** Deletes one page of the finished runs whose retention has passed. */
export const purge: Procedure<QueueArgs, void> = deadlineProcedure(
  "agreement/saga/purge@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }) => {
    const runs = runsOf(tx, prefix);
    const { jobs } = runs;
    const again = (): void => tx.setDeadline(tx.now, `${prefix}S`, purge, { prefix });
    let left = PURGE_PAGE;
    for (const part of [STATE_PARTS.done, STATE_PARTS.compensated])
      for (const { rest } of jobs.scan(part, left)) {
        if (!(instantOf(rest) <= tx.now)) break;
        const id = afterInstant(rest);
        const run = runs.read(id);
        jobs.delete(part + rest);
        if (run !== undefined && entryOf(id, run) === part + rest) runs.forget(id, run);
        if (--left === 0 || jobs.isPageFull) return again();
      }
  },
  byPrefix,
);

function runsOf(tx: Tx, prefix: string): Runs {
  return new Runs(tx, prefix, { ripen, settle, expire, wake, purge });
}

function withAssignments(
  result: TurnResult,
  assign: (job: string, id: unknown) => unknown,
): TurnResult {
  if (result.is === "lost") return result;
  const jobs = result.jobs.map((job) => ({ ...job, payload: assign(job.name, job.payload) }));
  return { ...result, jobs };
}

export function requireSameInput(
  object: string,
  id: string,
  run: Run,
  { input }: Pick<Run, "input">,
): void {
  if (canonicalJson(run.input) === canonicalJson(input)) return;
  const what = `run ${id} exists with another input`;
  throw fail("INVALID", { object, what, remedy: "Give each run its own id." });
}

function refuse(reason: string, why: string): RunReply {
  return { is: "refused", reason, why };
}

function look(runs: Runs, id: string, run: Run): RunReply {
  const jobs = run.steps.flatMap(({ job }) => {
    const reply = job === undefined ? undefined : inspect(runs.jobs, job);
    return reply?.is === "found" ? reply.found : [];
  });
  const wanted = run.state === "waiting" ? run.locks?.findLast(({ ticket }) => ticket) : undefined;
  const lock = wanted && { name: wanted.name, holder: runs.locksOf(id).holderOf(wanted) };
  return { is: "found", run, jobs, lock };
}

function signal(
  runs: Runs,
  machine: Machine,
  { name, value = null, replaces }: RunRequest & { readonly do: "signal" },
): RunReply {
  const { run } = machine;
  const { steps, signals = [] } = run;
  const step = steps.find((each) => each.kind === "signal" && each.name === name);
  const earlier = signals.find((each) => each.name === name)?.value;
  const isReplaced = (stored: unknown): boolean =>
    replaces !== undefined && canonicalJson(stored) === canonicalJson(replaces);
  if (earlier !== undefined && !isReplaced(earlier)) return { is: "exists", value: earlier };
  if (step?.result !== undefined && step.state !== "skipped") {
    // The workers' schema may refuse the value. No step has seen it then, so it can be corrected.
    const isUnseen =
      steps.slice(steps.indexOf(step) + 1).every(isUntouched) &&
      !steps.some((each) => mayReport(runs, each));
    const mismatch = mismatchText(`the signal ${name}`);
    const refused = steps.filter((each) => errorOf(runs, each)?.includes(mismatch));
    const goesOn = run.cause === undefined && run.endedAt === undefined;
    if (!isUnseen || !goesOn || !(refused.length > 0 || isReplaced(step.result)))
      return { is: "exists", value: step.result };
    machine.clearResult(step);
    requireFits("saga", machine.setResult(step, value));
    // These steps start again, so that their refusal does not count against the new value.
    for (const each of refused) {
      if (each.job !== undefined) cancel(runs.jobs, each.job, "");
      each.job = undefined;
      machine.retry(each);
    }
    return { is: "ok" };
  }
  if (run.endedAt !== undefined || run.cause !== undefined)
    return refuse("late", `takes no more signals, because it is ${run.state}`);
  if (step === undefined && (steps.length > 0 || signals.length >= STEPS_MAX))
    return refuse("no-step", `has no step that waits for the signal ${name}`);
  if (step?.state === "skipped") return refuse("late", `has gone on without the signal ${name}`);
  run.bytes = Math.max(0, run.bytes - jsonBytes(earlier));
  requireFits("saga", machine.addData(`the signal ${name}`, value));
  run.signals = [...signals.filter((each) => each.name !== name), { name, value }];
  return { is: "ok" };
}

function isUntouched({ claims = 0, isPrepared }: Step): boolean {
  return claims === 0 && isPrepared === undefined;
}

/** Returns true if a worker has the step's job, or has lost it and can still report an outcome. */
function mayReport({ jobs }: Runs, { job }: Step): boolean {
  const found = job === undefined ? undefined : jobs.find(job);
  return found?.state === "running" || found?.tries.lostClaim !== undefined;
}

/** Returns the error that holds up a step now. */
function errorOf({ jobs }: Runs, { job, state, error }: Step): string | undefined {
  if (job !== undefined) return jobs.find(job)?.tries.error;
  return state === "failed" ? error : undefined;
}

function cancelRun(machine: Machine, reason: string): RunReply {
  if (machine.run.cause !== undefined) return { is: "ok", duplicate: true };
  if (machine.run.state === "done") return refuse("done", "is already done");
  if (machine.isPastPivot) return refuse("pivot", "has begun its pivot, so it can only go forward");
  machine.turnBack(`cancelled: ${reason}`);
  return { is: "ok" };
}

/** Applies an operator's decision to a run that is stuck. */
function resolve(runs: Runs, machine: Machine, request: RunRequest): RunReply {
  const { run } = machine;
  if (request.do === "skip" && run.steps.some((s) => s.name === request.step && isSkipped(s)))
    return { is: "ok", duplicate: true };
  const refused = unrunnable(runs, run);
  const stuck = [...stuckSteps(run), ...refused.map(({ step }) => step)];
  if (stuck.length === 0 || run.steps.some((s) => s.job && !isSkipped(s) && !stuck.includes(s)))
    return refuse("not-stuck", `does not need attention: it is ${run.state}`);
  // An operator need not wait for these steps to fail by themselves. Those beside a skipped one
  // keep waiting, because their failure would turn the run back.
  for (const { step, job, found } of refused) {
    if (request.do === "skip" && request.step !== step.name) continue;
    cancel(runs.jobs, job, "");
    machine.jobEnded(step, found?.tries ?? { count: 0 }, { is: "failed" });
  }
  if (request.do === "skip") skip(machine, stuck, request);
  else if (request.do === "compensate" && run.cause === undefined)
    machine.turnBack(`compensated by an operator: ${request.reason}`);
  else for (const step of stuck) machine.retry(step);
  return { is: "ok" };
}

function isSkipped(step: Step): boolean {
  if (step.state === "running") return actionOf(step) === "skip";
  return step.state === "skipped" || step.state === "compensation-skipped";
}

function skip(
  machine: Machine,
  stuck: readonly Step[],
  { step: name, result }: RunRequest & { readonly do: "skip" },
): void {
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object: "saga", what, remedy });
  const step = stuck.find((each) => each.name === name);
  const { cause, bytes } = machine.run;
  if (step === undefined)
    throw invalid(
      `step ${name} does not need attention, unlike ${stuck.map((each) => each.name).join(" and ")}`,
      "Look at the run with get, then name the step that you mean.",
    );
  if (result !== undefined && (cause || step.kind === "sleep" || step.kind === "lock"))
    throw invalid(
      `${actionText(cause ? "compensate" : "run", name)} has no result`,
      "Skip it without a result.",
    );
  requireFits("saga", sizeProblem(`the result of ${name}`, jsonBytes(result), bytes));
  machine.skip(step, result);
}

/** Returns the steps in progress if none can run, because it is refused or its job is damaged. */
function unrunnable(
  { jobs }: Runs,
  { steps }: Run,
): readonly { readonly step: Step; readonly job: string; readonly found: FoundJob | undefined }[] {
  const active = steps.flatMap((step) =>
    step.job === undefined ? [] : { step, job: step.job, found: jobs.find(step.job) },
  );
  const stuck = active.filter(
    ({ found }) => !found || found.state === "failed" || found.tries.refusedAt !== undefined,
  );
  return active.every((each) => stuck.includes(each) || isSkipped(each.step)) ? stuck : [];
}

/** `purge` may come late, by a share of `keepMs`. */
function hasExpired({ endedAt = Infinity, keepMs }: Run, now: number): boolean {
  return endedAt + keepMs <= now;
}

function remove(runs: Runs, id: string, ifFinished = false): RunReply {
  const [{ jobs }, run] = [runs, runs.read(id)];
  if (jobs.get(runPart(id)) === undefined) return { is: "none" };
  if (
    run !== undefined &&
    run.endedAt === undefined &&
    (ifFinished || run.state !== "needs-attention")
  )
    return refuse("open", `is ${run.state}: cancel it first`);
  runs.forget(id, run);
  if (run === undefined) for (const state of RUN_STATES) jobs.delete(STATE_PARTS[state] + id);
  else jobs.delete(entryOf(id, run));
  runs.locksOf(id).release();
  return { is: "ok" };
}
