/** Applies the requests of clients and operators to one run. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { FoundJob } from "../../assignment/queue/jobs.ts";
import { keys, tenantFields } from "../../assignment/queue/layout.ts";
import { type DefinedPolicy, policySchema } from "../../assignment/queue/policy.ts";
import { traceparentField } from "../../kit/object/diagnostics.ts";
import { canonicalJson } from "../../kit/values/fingerprint.ts";
import { HAS_CHANGED } from "../../kit/records/if-match.ts";
import * as is from "../../kit/records/schema.ts";
import { type FanOut, hasFailedAgain } from "./fan-out.ts";
import { type Item, OPEN_RANKS } from "./item-layout.ts";
import {
  actionOf,
  actionText,
  BY_OPERATOR,
  entryOf,
  isActive,
  isRetrying,
  jsonBytes,
  LACKS_CODE,
  mismatchText,
  priorityField,
  progressSchema,
  requireFits,
  type Run,
  RUN_STATES,
  runId,
  type RunRef,
  runText,
  sizeProblem,
  STATE_PARTS,
  type Step,
  stepName,
  STEPS_MAX,
  stuckSteps,
} from "./layout.ts";
import { etagOf, type FoundRun, look } from "./look.ts";
import { isPastPivot, isPivot, type Machine } from "./machine.ts";
import type { Runs } from "./runs.ts";
import { endSnoozes, giveUpSnoozing } from "./snoozes.ts";

const startFields = {
  input: is.optional(is.json),
  nonce: is.shortText,
  policy: is.optional(policySchema),
  mayRefuse: is.optional(is.flag),
  traceparent: traceparentField,
  ...tenantFields,
  priority: priorityField,
};

export type RunRequest = {
  readonly ifMatch?: string | undefined;
  /** Set if the request runs after an SQL commit, so that no caller gets its reply. */
  readonly isStaged?: boolean | undefined;
} & (
  | ({ readonly do: "start" } & is.Shape<typeof startFields>)
  /** `replaces` is an earlier value that the sender's schema refuses. */
  | {
      readonly do: "signal";
      readonly name: string;
      readonly value?: unknown;
      readonly replaces?: unknown;
    }
  | { readonly do: "cancel" | "compensate"; readonly reason: string }
  | {
      readonly do: "skip";
      readonly step: string;
      readonly item?: number | undefined;
      readonly result?: unknown;
    }
  | { readonly do: "delete"; readonly ifFinished?: boolean | undefined }
  | { readonly do: "retry"; readonly tenant?: string | undefined }
  | { readonly do: "look" }
);

/** Set when a request is sent again because it was too large. It then leaves wake-ups to deadlines. */
export interface Deferring {
  readonly defers?: boolean | undefined;
}

export const requestSchema = is.variants<
  RunRef & Deferring & RunRequest,
  "do",
  "prefix" | "id" | "defers" | "ifMatch" | "isStaged"
>(
  "do",
  {
    prefix: is.prefix,
    id: runId,
    defers: is.optional(is.flag),
    ifMatch: is.optional(is.text),
    isStaged: is.optional(is.flag),
  },
  {
    start: startFields,
    signal: { name: stepName, value: is.optional(is.json), replaces: is.optional(is.json) },
    cancel: { reason: is.shortText },
    compensate: { reason: is.shortText },
    skip: { step: is.shortText, item: is.optional(is.count), result: is.optional(is.json) },
    retry: { tenant: tenantFields.tenant },
    delete: { ifFinished: is.optional(is.flag) },
    look: {},
  },
);

export type RunReply =
  /** `policy` is the policy in force. It is set if `start` has sent a different policy. */
  | {
      readonly is: "ok";
      readonly duplicate?: boolean | undefined;
      readonly policy?: DefinedPolicy | undefined;
    }
  | { readonly is: "none" }
  /** The run exists, or the signal exists with this value. */
  | ({ readonly is: "exists"; readonly value?: unknown } & Unsettled)
  | ({ readonly is: "found" } & FoundRun)
  /** `why` continues a sentence that starts with the run's name. */
  | ({ readonly is: "refused"; readonly reason: string; readonly why: string } & Unsettled);

interface Unsettled {
  /**
   * Set if the client should repeat the request shortly. Either a worker is checking a refused step
   * again, or an operator's decision has not reached all items.
   */
  readonly isInCheck?: boolean | undefined;
}

export function applyRequest(runs: Runs, request: RunRef & RunRequest): RunReply {
  const { id } = request;
  if (request.do === "delete") return remove(runs, id, request);
  const run = runs.decode(id);
  if (request.do === "start") {
    if (run !== undefined && !(hasExpired(run, runs.jobs.tx.now) && remove(runs, id).is === "ok")) {
      // Throw instead of refusing, so that a call with `tx` is set aside and reported.
      requireSameInput("saga", text(id as Bytes), run, request);
      return { is: "exists" };
    }
    const { input, nonce, policy, traceparent, tenant, weight, priority } = request;
    requireFits("saga", sizeProblem("the input", jsonBytes(input)));
    const tracedAt = traceparent === undefined ? undefined : runs.jobs.tx.now;
    runs.create(id, { input, nonce, traceparent, tracedAt, tenant, weight, priority }, request);
    return { is: "ok", policy: policy && runs.jobs.stored.otherThan(policy) };
  }
  if (run === undefined) return { is: "none" };
  // The tenant index can be stale. Deleting an unreadable run leaves its entry there, and another
  // tenant may reuse the id.
  if (request.do === "retry" && run.tenant !== (request.tenant ?? run.tenant))
    return { is: "none" };
  if (request.do === "look") return { is: "found", ...look(runs, id, run) };
  return runs.change(id, run, (machine) => {
    // A timeout that has passed counts, even if its deadline has not fired yet.
    machine.advance();
    const refusal = refuseIfChanged(runs, id, run, request);
    if (refusal !== undefined) {
      // A repeated skip has no further effect. With a result, it may be another operator's decision.
      const isAgain =
        request.do === "skip" &&
        request.result === undefined &&
        request.ifMatch?.startsWith(run.nonce) === true;
      return isAgain && isRepeated(runs, run, request) ? { is: "ok", duplicate: true } : refusal;
    }
    if (request.do === "signal") return signal(runs, machine, request);
    if (request.do === "cancel") return cancelRun(runs, machine, request.reason);
    return resolve(runs, machine, request);
  });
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

/** A signal or a cancellation is meant for the run at whichever healthy step it is. */
function refuseIfChanged(
  runs: Runs,
  id: string,
  run: Run | undefined,
  { do: what, ifMatch }: Partial<RunRequest>,
): RunReply | undefined {
  if (ifMatch === undefined) return undefined;
  if (run === undefined) return refuse("changed", HAS_CHANGED);
  const [found, parts] = [look(runs, id, run), what === "signal" || what === "cancel" ? 1 : 2];
  if (etagOf(found).split("~", parts).join() === ifMatch.split("~", parts).join()) return undefined;
  // If that worker refuses the job again, the etag is as before.
  const isChecked = isInCheck(runs, [...run.steps, ...(found.items ?? [])]);
  return { is: "refused", reason: "changed", why: HAS_CHANGED, isInCheck: isChecked };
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
      return { is: "exists", value: step.result, isInCheck: goesOn && isInCheck(runs, run.steps) };
    requireFits("saga", machine.setResult(step, value));
    // These steps start again, so that their refusal does not count against the new value.
    for (const each of refused) restart(runs, machine, each);
    return { is: "ok" };
  }
  const refusal = refuseSignal(run, name);
  if (refusal !== undefined) return refusal;
  requireFits("saga", machine.addData(`the signal ${name}`, value, earlier));
  run.signals = [...signals.filter((each) => each.name !== name), { name, value }];
  return { is: "ok" };
}

/** Returns undefined if the run takes a first value of this signal. */
export function refuseSignal(run: Run, name: string): RunReply | undefined {
  const { steps, signals = [] } = run;
  const step = steps.find((each) => each.kind === "signal" && each.name === name);
  if (run.endedAt !== undefined || run.cause !== undefined)
    return refuse("late", `takes no more signals, because it is ${run.state}`);
  if (step === undefined && (steps.length > 0 || signals.length >= STEPS_MAX))
    return refuse("no-step", `has no step that waits for the signal ${name}`);
  if (step?.state === "skipped") return refuse("late", `has gone on without the signal ${name}`);
  return undefined;
}

function isUntouched({ claims = 0, rounds = 0, isPrepared }: Step): boolean {
  return claims + rounds === 0 && isPrepared === undefined;
}

/** Returns true if a worker has the step's job, or has lost it and can still report an outcome. */
function mayReport({ jobs }: Runs, { job }: Step): boolean {
  const found = job === undefined ? undefined : jobs.find(job);
  return found?.state === "running" || found?.tries.lostClaim !== undefined;
}

function isInCheck({ jobs }: Runs, work: readonly (Pick<Step, "job"> | undefined)[]): boolean {
  // `find` does not return the attempts of a running job.
  return work.some(
    (each) =>
      each?.job && jobs.get(keys.refused(each.job)) && jobs.find(each.job)?.state === "running",
  );
}

/** Returns the error that holds up a step now. */
function errorOf({ jobs }: Runs, { job, state, error }: Step): string | undefined {
  if (job !== undefined) return jobs.find(job)?.tries.error;
  return state === "failed" ? error : undefined;
}

function cancelRun(runs: Runs, machine: Machine, reason: string): RunReply {
  const reply = replyToCancel(machine.run);
  if (reply === undefined) machine.turnBack("cancelled", `cancelled: ${reason}`);
  if (reply?.is !== "refused" || reply.reason !== "pivot") return reply ?? { is: "ok" };
  return { ...reply, isInCheck: isInCheck(runs, machine.run.steps.filter(isPivot)) };
}

/** Returns undefined if a cancellation would change the run. */
export function replyToCancel(run: Run): RunReply | undefined {
  if (run.cause !== undefined) return { is: "ok", duplicate: true };
  if (run.state === "done") return refuse("done", "is already done");
  const why = "has begun its pivot, so it can only go forward: if a step fails, retry or skip it";
  return isPastPivot(run) ? refuse("pivot", why) : undefined;
}

/** Applies an operator's decision to a run that is stuck. */
function resolve(runs: Runs, machine: Machine, request: RunRef & RunRequest): RunReply {
  const { run } = machine;
  const corrected = request.do === "skip" ? correctItem(runs, machine, request) : undefined;
  if (corrected !== undefined) return corrected;
  if (request.do === "skip" && isRepeated(runs, run, request)) return { is: "ok", duplicate: true };
  if (request.do === "skip") giveUpSnoozing(runs.jobs, machine, request.step);
  const refused = unrunnable(runs, run);
  const active = run.steps.find(isActive);
  const fanOut = active && machine.fanOutOf(active);
  const index = request.do === "skip" ? request.item : undefined;
  const item = refusedItem(runs, fanOut, index);
  const withItems = active && (item || fanOut?.hasStuckChild) ? [active] : [];
  const stuck = [
    ...new Set([...stuckSteps(run), ...refused.map(({ step }) => step), ...withItems]),
  ];
  if (request.do === "retry" && stuck.length === 0 && endSnoozes(runs.jobs, machine))
    return { is: "ok" };
  // Nothing else can end a loop or a sleep after the pivot.
  const mayStop = stuck.length === 0 && run.cause === undefined && isPastPivot(run);
  if (mayStop && request.do === "skip" && request.step === active?.name && isStoppable(active)) {
    if (active.stop !== undefined) return { is: "ok", duplicate: true };
    skip(machine, [active], request);
    return { is: "ok" };
  }
  if (stuck.length === 0 || run.steps.some((s) => s.job && !isSkipped(s) && !stuck.includes(s)))
    return {
      is: "refused",
      reason: "not-stuck",
      why: `does not need attention: it is ${run.state}`,
      isInCheck:
        fanOut?.record.sweep !== undefined ||
        isInCheck(runs, [...run.steps, openItem(fanOut, index)]),
    };
  if (isInAttempt(runs, machine, request))
    return {
      is: "refused",
      reason: "not-stuck",
      why: "is in the middle of a retry, which may succeed: try again",
      isInCheck: true,
    };
  // Fail the refused steps now, instead of after an hour. `skip` fails only the named step, because
  // the failure of a parallel one would make the run compensate.
  for (const { step, job, found } of refused) {
    if (request.do === "skip" && request.step !== step.name) continue;
    runs.cancelJob(job, "");
    machine.jobEnded(step, found?.tries ?? { count: 0 }, { is: "failed" });
  }
  if (request.do === "compensate") run.isForced = true;
  if (request.do === "retry") item?.fanOut.dropJob(item.index, true);
  if (request.do === "skip") skip(machine, stuck, request, item);
  else if (request.do === "compensate" && run.cause === undefined)
    machine.turnBack("cancelled", `${BY_OPERATOR}: ${request.reason}`);
  else for (const step of stuck) machine.retry(step);
  return { is: "ok" };
}

type Skip = RunRequest & { readonly do: "skip" };

/** Reports whether a worker is retrying an item that the request skips, or a pivot that it gives up. */
function isInAttempt(runs: Runs, machine: Machine, request: RunRequest): boolean {
  if (request.do === "compensate")
    return machine.run.steps.some(
      (step) => isPivot(step) && isRetrying(step) && runs.isRunning(step.job),
    );
  if (request.do !== "skip") return false;
  const { step: name, item: index, result } = request;
  const step = machine.run.steps.find((each) => each.name === name);
  if (step === undefined || (index === undefined && result === undefined)) return false;
  const item = machine.fanOutOf(step)?.items.get(index ?? 0);
  return item !== undefined && isRetrying(item) && runs.isRunning(item.job);
}

/** Replaces an item's result if the step's schema has refused the list. No later step has seen it then. */
function correctItem(runs: Runs, machine: Machine, request: RunRef & Skip): RunReply | undefined {
  const [{ run }, { id, item: index, result }] = [machine, request];
  const step = run.steps.find(({ name, hasAllItems }) => name === request.step && hasAllItems);
  // Accept a further correction while a worker still checks the previous one.
  const isRefused = step?.job && (step.items?.corrections || runs.jobs.get(keys.refused(step.job)));
  const isOpen = step?.state === "failed" || (isRefused && !step.skip);
  if (!isOpen || run.cause || index === undefined || result === undefined) return undefined;
  const fanOut = runs.fanOutOf(id, run, step);
  const item = fanOut?.items.get(index);
  if (fanOut === undefined || item === undefined)
    throw invalid(`step ${step.name} has no item ${index}`, "Look at its items with listItems.");
  const isGiven = item.state === "skipped" && (item.isOk || !fanOut.record.collects);
  if (isGiven && canonicalJson(result) === canonicalJson(item.result ?? null))
    return { is: "ok", duplicate: true };
  requireFits("saga", fanOut.correct(index, result));
  step.items = progressSchema.read(fanOut.record);
  restart(runs, machine, step);
  return { is: "ok" };
}

/** Cancels a step's job, if any, and restarts the step. The job must not have had any effect. */
function restart(runs: Runs, machine: Machine, step: Step): void {
  if (step.job !== undefined) runs.cancelJob(step.job, "");
  step.job = undefined;
  machine.retry(step);
}

function isRepeated(
  runs: Runs,
  run: Run,
  { id, step: name, item, result }: RunRef & Skip,
): boolean {
  const step = run.steps.find((each) => each.name === name);
  const fanOut = step?.items && runs.fanOutOf(id, run, step);
  if (step === undefined || fanOut === undefined) return step !== undefined && isSkipped(step);
  const named = fanOut.items.get(item ?? 0);
  const isAgain =
    (item !== undefined || (step.kind === "child" && step.state === "done")) &&
    named?.state === "skipped";
  if (
    isAgain &&
    result !== undefined &&
    canonicalJson(result) !== canonicalJson(named.result ?? null)
  )
    throw invalid(
      `item ${named.index} of ${name} was skipped with another result`,
      "Later steps may have seen that. Skip the step that needs the result, or let its code accept null.",
    );
  if (item !== undefined) return named?.state.endsWith("skipped") === true;
  const { skips, isSingle } = fanOut.record;
  const hasSkipped =
    skips !== undefined || (isSingle === true && fanOut.items.count("skipped") > 0);
  const isStuck =
    step.state.endsWith("failed") ||
    (step.job !== undefined && cannotRun(runs.jobs.find(step.job))) ||
    fanOut.hasStuckChild ||
    refusedItem(runs, fanOut) !== undefined;
  return isSkipped(step) || (hasSkipped && !isStuck);
}

/** Returns the item `index`, or else the first that is in progress. */
function openItem(fanOut: FanOut | undefined, index?: number): Item | undefined {
  if (fanOut === undefined || fanOut.record.sweep !== undefined) return undefined;
  return fanOut.items.get(index ?? fanOut.items.scan("o", 1, OPEN_RANKS.running)[0]?.index ?? 0);
}

/** Returns the `openItem` if no worker can run it. */
function refusedItem({ jobs }: Runs, fanOut: FanOut | undefined, given?: number) {
  const { index = 0, job } = openItem(fanOut, given) ?? {};
  const found = job === undefined ? undefined : jobs.find(job);
  return fanOut && job && cannotRun(found)
    ? { fanOut, index, error: found?.tries.error }
    : undefined;
}

function cannotRun(found: FoundJob | undefined): boolean {
  return !found || found.state === "failed" || found.tries.refusedAt !== undefined;
}

function isStoppable(step: Step): boolean {
  return (step.kind === "repeat" || step.kind === "sleep") && isActive(step);
}

function isSkipped(step: Step): boolean {
  if (step.state === "running") return actionOf(step) === "skip";
  return step.state === "skipped" || step.state === "compensation-skipped";
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: "saga", what, remedy });
}

function skip(
  machine: Machine,
  stuck: readonly Step[],
  request: Skip,
  refused?: ReturnType<typeof refusedItem>,
): void {
  const { step: name, item, result } = request;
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
  if (refused !== undefined) return skipRefused(refused, request);
  const fanOut = machine.fanOutOf(step);
  const first = fanOut?.items.get(item ?? fanOut.items.scan("o", 1)[0]?.index ?? 0);
  if (first?.child !== undefined && hasFailedAgain(first))
    throw invalid(
      `${runText(first.child)} has failed again since the last skip`,
      "Skip its step in that run.",
    );
  if (item !== undefined || (fanOut && result !== undefined)) return skipItem(fanOut, request);
  const used = bytes - jsonBytes(step.result);
  requireFits("saga", sizeProblem(`the result of ${name}`, jsonBytes(result), used));
  if (isStoppable(step)) step.stop = { result };
  else machine.skip(step, result);
}

/** Skips all items only if the workers lack the step's code. Other refusals may affect a single item. */
function skipRefused(
  { fanOut, index, error }: NonNullable<ReturnType<typeof refusedItem>>,
  { item, result }: Skip,
): void {
  if (item !== undefined || fanOut.record.isSingle) {
    fanOut.dropJob(index, false);
    requireFits("saga", fanOut.skipItem(index, result));
  } else if (result === undefined && error?.startsWith(LACKS_CODE)) fanOut.skip("all");
  else
    throw invalid(
      `the workers refuse item ${index}: ${error ?? "its job is missing"}`,
      "Give item, to skip that one.",
    );
}

function skipItem(fanOut: FanOut | undefined, { step, item: given, result }: Skip): void {
  const index = given ?? (fanOut?.record.isSingle ? 0 : undefined);
  if (index === undefined)
    throw invalid(`each item of step ${step} has its own result`, "Give item too, or no result.");
  const item = fanOut?.items.get(index);
  if (item === undefined || fanOut?.isStuck(item) !== true)
    throw invalid(`step ${step} has no failed item ${index}`, "Look at the run with get.");
  if (result !== undefined && item.child && item.state === "needs-attention")
    throw invalid(`${runText(item.child)} is still open`, "Skip its own step with that result.");
  requireFits("saga", fanOut.skipItem(index, result));
}

/** Returns the steps whose jobs are refused or damaged, unless another step can still run. */
function unrunnable(
  { jobs }: Runs,
  { steps }: Run,
): readonly { readonly step: Step; readonly job: string; readonly found: FoundJob | undefined }[] {
  const active = steps.flatMap((step) =>
    step.job === undefined ? [] : { step, job: step.job, found: jobs.find(step.job) },
  );
  const stuck = active.filter(({ found }) => cannotRun(found));
  return active.every((each) => stuck.includes(each) || isSkipped(each.step)) ? stuck : [];
}

/** Reports whether the run's retention has passed. `purge` may not have deleted it yet. */
export function hasExpired({ endedAt = Infinity, keepMs }: Run, now: number): boolean {
  return endedAt + keepMs <= now;
}

function remove(
  runs: Runs,
  id: string,
  { ifFinished, ifMatch }: Partial<RunRequest & { readonly do: "delete" }> = {},
): RunReply {
  const [{ jobs }, run] = [runs, runs.read(id)];
  if (!runs.has(id)) return { is: "none" };
  const refusal = refuseIfChanged(runs, id, run, { ifMatch });
  if (refusal !== undefined) return refusal;
  if (
    run !== undefined &&
    run.endedAt === undefined &&
    (ifFinished || run.state !== "needs-attention")
  )
    return refuse("open", `is ${run.state}: cancel it first`);
  if (run?.parent && runs.sagas.ancestryOf(run).isOpen)
    return refuse(
      "open",
      `is kept for its parent, ${runText(run.parent)}: wait until that has ended`,
    );
  const isOpen = run
    ? run.endedAt === undefined
    : RUN_STATES.some((state) => jobs.get(STATE_PARTS[state] + id));
  if (isOpen) jobs.history.count("cancelled");
  if (isOpen && run !== undefined) runs.addEndHook(id, run);
  runs.forget(id, run);
  if (run === undefined) for (const state of RUN_STATES) jobs.delete(STATE_PARTS[state] + id);
  else jobs.delete(entryOf(id, run));
  runs.locksOf(id).release();
  return { is: "ok" };
}
