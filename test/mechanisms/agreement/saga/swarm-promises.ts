/** What the guides promise about one run. Each check compares a view of the run with its calls. */
import { overrunMs } from "../../../../src/mechanisms/kit/worker/attempt.ts";
import type { RunInfo, StepInfo } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";
import { isWait, type Plan } from "./swarm-program.ts";
import type { Call, Run, Worker, Workers } from "./swarm-workers.ts";

/** `calls` are those that had begun before `info` was read, or all if the run has ended. */
export interface View {
  readonly world: World;
  readonly workers: Workers;
  readonly run: Run;
  readonly info: RunInfo;
  readonly calls: readonly Call[];
}

const HOUR_MS = 3_600_000;

export function checkRun(view: View): void {
  for (const step of view.info.steps) {
    checkCalls(view, step);
    checkOutcome(view, step);
    checkWait(view, step);
  }
  check(view, "tenant-is-true", view.info.tenant === view.workers.tenantOf(view.run.number));
  checkTurningBack(view);
  checkVersion(view);
}

function check({ world, run, info }: View, promise: string, holds: boolean, step?: StepInfo): void {
  world.check(promise, holds, () => {
    const { state, why, cause } = info;
    return `run ${run.number}: ${JSON.stringify({ state, why, cause, step }).slice(0, 900)}`;
  });
}

function callsOf({ calls }: View, { name }: StepInfo, action: string): readonly Call[] {
  return calls.filter(({ context }) => context.step === name && context.action === action);
}

/** "A step can run twice, for example when its worker dies before it has reported." */
function isSound({ world }: View, { worker, endedAt = Infinity }: Call): boolean {
  return worker.disturbedAt === Infinity || worker.disturbedAt > endedAt + world.slackMs;
}

function abortOf({ context }: Call): string | undefined {
  return (context.signal.reason as { readonly code?: string } | undefined)?.code;
}

/** The test cannot see when the worker starts its timer, which is shortly before the call. */
function hasUsedItsTime({ world, workers }: View, call: Call): boolean {
  const { beganAt, endedAt = world.now() } = call;
  const { timeoutMs = 30_000 } = workers.program.options;
  return endedAt - beganAt >= timeoutMs - (world.isExact ? 1 : 100 + world.stallMs);
}

/** "A step that threw or timed out may still have happened." Its outcome does not count. */
function counts(view: View, call: Call): boolean {
  // The signal has only the first reason, so a cancelled call can time out without a sign.
  const isLate = call.context.signal.aborted && hasUsedItsTime(view, call);
  return isSound(view, call) && abortOf(call) !== "TIMEOUT" && !isLate;
}

const isLarge = ({ result }: Call): boolean => String(result).length > 1e5;
const hasOverflowed = ({ calls }: Run): boolean => calls.filter(isLarge).length > 1;

function checkCalls(view: View, step: StepInfo): void {
  const { world, workers, run, info } = view;
  const [forward, back] = [callsOf(view, step, "run"), callsOf(view, step, "compensate")];
  const keys = new Set([...forward, ...back].map(({ context }) => context.key));
  const others = workers.runs.flatMap((each) => (each === run ? [] : each.calls));
  const isOwn = keys.size <= 1 && others.every(({ context }) => !keys.has(context.key));
  check(view, "one-key-for-each-step", isOwn, step);
  const stage = info.steps.findLastIndex(
    (s, at) => at <= info.steps.indexOf(step) && !s.isParallel,
  );
  for (const { context, beganAt } of forward)
    for (const earlier of info.steps.slice(0, stage)) {
      check(view, "steps-run-in-order", Number(earlier.endedAt) <= beganAt + world.slackMs, step);
      check(view, "steps-see-results", context.results[earlier.name] === earlier.result, step);
    }
  for (const calls of [forward, back]) {
    const repeated = calls.filter(
      (call, at) =>
        call.end === "returned" &&
        counts(view, call) &&
        calls.slice(at + 1).some((later) => isSound(view, later)),
    );
    // "A result that does not fit fails its step", and each retry by an operator will "try again".
    const retries = hasOverflowed(run)
      ? run.decisions.filter((each) => each === "retry").length
      : 0;
    const isAllowed = repeated.length <= retries && repeated.every(isLarge);
    check(view, "done-work-is-not-repeated", isAllowed, step);
    if (repeated.length > 0) run.mustReport.add(step.name);
    const failures = calls.filter((call) => call.end !== undefined && counts(view, call)).length;
    const rounds = 1 + run.decisions.filter((each) => /^(retry|compensate)/.test(each)).length;
    const isLimited = failures <= rounds * attemptsOf(view);
    check(view, "attempts-are-limited", isLimited || mayBeRetried(view, calls), step);
  }
  // "If a step times out, its retry and its compensation wait for its handler."
  for (const call of [...forward, ...back].filter((each) => isSound(view, each))) {
    const { timeoutMs = 30_000 } = workers.program.options;
    const until = Math.min(
      call.endedAt ?? Infinity,
      call.beganAt + timeoutMs + overrunMs(timeoutMs),
    );
    const next = [...forward, ...back].filter(
      (each) => run.calls.indexOf(each) > run.calls.indexOf(call),
    );
    const waits = (each: Call): boolean => !isSound(view, each) || each.beganAt + 1 >= until;
    check(view, "timed-out-steps-are-awaited", !world.isExact || next.every(waits), step);
  }
  for (const call of [...forward, ...back]) {
    check(view, "old-workers-miss-no-result", !missesResult(view, call), step);
    // A paused worker begins its call long after the claim.
    if (isSound(view, call))
      check(
        view,
        "old-workers-leave-new-runs",
        mayServe(view, call.worker, step, call.beganAt),
        step,
      );
    const [code, isDisturbed] = [abortOf(call), call.worker.disturbedAt < Infinity];
    // "It aborts when the run is cancelled, or when the attempt times out."
    const causes: Record<string, boolean> = {
      // The view may be older than the abort. A run that has begun to compensate never ends as done.
      CANCELLED: call.context.action === "run" && info.state !== "done",
      TIMEOUT: hasUsedItsTime(view, call),
      // "If the outage outlasts claimMs, the signals of running handlers abort with LOST."
      LOST: isDisturbed || world.stallMs > (workers.program.options.claimMs ?? 30_000) / 2,
      // Of `drainMs`: "Then their signals abort".
      SHUTDOWN: call.worker.stop.signal.aborted,
    };
    // Nothing would run in a process that was really killed.
    if (code !== undefined && !call.worker.process.isKilled)
      check(view, "aborts-have-a-cause", causes[code] === true, step);
  }
  // "The run keeps the first 16 and the latest 16."
  if (info.endedAt === undefined || info.history.length >= 32) return;
  const recorded = info.history.filter((each) => each.step === step.name && each.error).length;
  // "An attempt that is running when the run compensates is left out of history."
  const mayBeLeftOut = (call: Call): boolean =>
    info.cause !== undefined &&
    call.context.action === "run" &&
    Number(call.endedAt) + world.slackMs >= Number(step.endedAt) &&
    hasTurnedBackAt(info) !== step.name;
  const thrown = [...forward, ...back].filter(
    (call) => call.end === "threw" && isSound(view, call) && !mayBeLeftOut(call),
  );
  // "Of one step's attempts in a row, it has the first and the latest nine."
  const wanted = mayBeRetried(view, back) ? Math.min(9, thrown.length) : thrown.length;
  check(view, "attempts-are-recorded", recorded >= wanted, step);
}

/** "Its step or compensation is still retried", unless "you have set `retry.attempts`". */
function mayBeRetried({ workers, run, info }: View, [call]: readonly Call[]): boolean {
  if (workers.program.options.attempts !== undefined) return false;
  const isPivot = ({ context, worker }: Call): boolean =>
    workers.pivotOf(worker.version) === context.step;
  const isPastPivot = info.steps.some((s) => s.kind === "pivot" && s.state !== "pending");
  return call?.context.action === "compensate" || isPastPivot || run.calls.some(isPivot);
}

/** Reports whether a run that needs attention must go on without an operator, once its steps succeed. */
export function healsItself({ program, all }: Workers, { calls, decisions }: Run): boolean {
  const isPlain = ({ end, result }: Call): boolean =>
    end === "threw" || (end === "returned" && String(result).length < 1e5);
  const isCalm = all.every(({ disturbedAt, version }) => disturbedAt === Infinity && version === 0);
  const hasThrown = calls.at(-1)?.end === "threw";
  return (
    program.options.attempts === undefined &&
    isCalm &&
    decisions.length === 0 &&
    hasThrown &&
    calls.every(isPlain)
  );
}

function attemptsOf({ workers }: View): number {
  return workers.program.options.attempts ?? 5;
}

function plannedIn({ workers }: View, { name }: StepInfo): readonly Plan[number][] {
  return workers.program.plans.flat().filter((each) => each.name === name);
}

function checkOutcome(view: View, step: StepInfo): void {
  const { run, info, workers } = view;
  const { name, kind, state, result } = step;
  const all = run.calls.filter(({ context }) => context.step === name);
  const given = run.given.get(name) ?? [];
  const isKnown = given.includes(result) || all.some((call) => call.result === result);
  const isLeftOut = all.some(
    (call) => call.context.action === "run" && call.end === "returned" && call.result === 1n,
  );
  const needsResult = state === "done" && kind !== "sleep" && kind !== "lock" && !isLeftOut;
  check(view, "results-are-true", result === undefined ? !needsResult : isKnown, step);
  const isExcluded = run.start.options[`when ${name}`] === false;
  const hasCondition = (version: number): boolean =>
    workers.program.plans[version]?.every((s) => s.name !== name || s.hasCondition) === true;
  // Only a release that is newer than the run may remove its condition.
  const oldest = Math.min(...releasesOf(view).map((version) => orderOf(view, version)));
  const newer = workers.all.map(({ version }) => version).filter((v) => orderOf(view, v) > oldest);
  if (isExcluded && [...releasesOf(view), ...newer].every(hasCondition))
    check(view, "conditions-skip", all.length === 0 && state !== "waiting", step);
  const isSkippable = isExcluded || plannedIn(view, step).some((each) => each.isOptional);
  if (state === "skipped")
    check(view, "skips-have-a-cause", isSkippable || run.decisions.includes(`skip ${name}`), step);
  if (info.state === "done") check(view, "done-is-complete", /^(done|skipped)$/.test(state), step);
  const action = state === "compensation-failed" ? "compensate" : "run";
  const hasFailed = state === "failed" || action === "compensate" || hasTurnedBackAt(info) === name;
  if (!hasFailed) return;
  const calls = run.calls.filter((c) => c.context.step === name && c.context.action === action);
  const isByOperator = run.decisions.includes("compensate");
  // The error of a compensation replaces that of its step.
  const ownError = action === "run" && state !== "failed" ? info.cause?.error : step.error;
  const causes = [
    calls.length >= attemptsOf(view) && calls.some((c) => c.end === "threw" || abortOf(c)),
    calls.some(({ end }) => end === "rejected" || end === "refused"),
    // "Give timeoutMs to fail if no signal comes."
    isWait(kind) && /timed out/.test(step.error ?? ""),
    // "A result that does not fit fails its step without a retry."
    calls.length > 0 && hasOverflowed(run),
    // "A job fails after max(attempts, 3) lost claims."
    workers.all.some((each) => each.disturbedAt < Infinity) &&
      /stopped reporting/.test(step.error ?? ""),
    // "A result that its schema refuses fails the step without a retry. So does the result of skip".
    given.some((value) => typeof value !== "string") && /that skip has given/.test(ownError ?? ""),
    // "After an hour the step fails. You can skip it, or compensate the run, before that."
    /the worker has no|the worker's schema/.test(step.error ?? "") &&
      (isByOperator || view.world.now() - Number(step.startedAt) >= HOUR_MS),
  ];
  check(view, "failures-have-a-cause", causes.includes(true), step);
  // "onError is not called for a step that you end in this way, or whose input or signal the schema refuses."
  const unreported = isByOperator ? /the worker/ : /the worker's schema/;
  // Only the check of a `skip` goes on beside such a signal, and then fails with an error of its own.
  const isBesideRefusal =
    /that skip has given/.test(step.error ?? "") &&
    view.info.steps.some(({ kind, result }) => kind === "signal" && typeof result === "number");
  if (!unreported.test(step.error ?? "") && !isBesideRefusal) run.mustReport.add(name);
}

/** Returns the step whose failure has turned the run back. */
function hasTurnedBackAt({ cause }: RunInfo): string | undefined {
  return /^(cancelled|compensated by an operator)/.test(cause?.error ?? "")
    ? undefined
    : cause?.step;
}

function checkWait(view: View, step: StepInfo): void {
  const [{ world }, ms = Infinity] = [view, plannedIn(view, step)[0]?.ms];
  const tookMs = Number(step.endedAt) - Number(step.startedAt);
  const hasExpired = step.state === "failed" && /timed out/.test(step.error ?? "");
  if ((step.kind === "sleep" && step.state === "done") || (isWait(step.kind) && hasExpired))
    check(view, "waits-do-not-end-early", tookMs >= ms - 1, step);
  if (step.state !== "waiting") return;
  check(view, "waits-end", !(Number(step.dueAt) + world.slackMs + 100 < world.now()), step);
  if (step.kind === "signal")
    check(view, "signals-arrive", view.info.signals?.includes(step.name) !== true, step);
}

function checkTurningBack(view: View): void {
  const { world, workers, run, info, calls } = view;
  const undone = calls.filter(({ context }) => context.action === "compensate");
  if (info.cause === undefined)
    return check(view, "runs-turn-back-when-asked", !run.mustTurnBack && undone.length === 0);
  const isByOperator = run.decisions.includes("compensate");
  if (hasTurnedBackAt(info) === undefined)
    check(view, "turning-back-has-a-cause", isByOperator || run.decisions.includes("cancel"));
  const pivots = info.steps.filter(
    (step) =>
      step.kind === "pivot" ||
      callsOf(view, step, "run").some(
        ({ worker }) => workers.pivotOf(worker.version) === step.name,
      ),
  );
  for (const pivot of pivots) {
    // "If its first attempt throws a JobError with retry: false", the run is compensated.
    const [first, ...later] = callsOf(view, pivot, "run");
    const isBefore = first === undefined || (first.end === "rejected" && later.length === 0);
    // "Compensates a run that needs attention, even after its pivot."
    check(view, "the-pivot-is-final", isByOperator || isBefore, pivot);
  }
  const position = ({ context }: Call): number =>
    info.steps.findIndex(({ name }) => name === context.step);
  for (const undo of undone.filter((call) => isSound(view, call)))
    for (const other of calls.filter((call) => counts(view, call))) {
      const comesFirst = other.context.action === "run" || position(other) > position(undo);
      const hasEnded = (other.endedAt ?? Infinity) <= undo.beganAt;
      check(view, "compensations-go-backwards", !comesFirst || hasEnded);
    }
  for (const call of calls.filter((each) => each.context.action === "run" && isSound(view, each))) {
    const hasHeard = call.endedAt !== undefined || call.context.signal.aborted;
    check(
      view,
      "turning-back-aborts-steps",
      hasHeard || world.now() <= run.turnedBackAt + world.slackMs,
    );
  }
  if (info.state !== "compensated") return;
  for (const step of info.steps) {
    const needsUndo = callsOf(view, step, "run").some(({ worker }) =>
      workers.program.plans[worker.version]?.some((s) => s.name === step.name && s.hasCompensation),
    );
    const isUndone = callsOf(view, step, "compensate").some(({ end }) => end === "returned");
    // "Continues without the failed step or compensation named step."
    const isSkipped =
      step.state === "compensation-skipped" && run.decisions.includes(`skip ${step.name}`);
    check(view, "begun-steps-are-undone", !needsUndo || isUndone || isSkipped, step);
  }
}

function shapeOf(steps: Plan): string {
  return steps.map(({ name, kind, isParallel }) => `${name} ${kind} ${!!isParallel}`).join();
}

/** Releases count in the order of their first start. Returns -1 for one that has not started. */
function orderOf({ workers }: View, version: number): number {
  const texts = workers.program.plans.map(
    (plan) => shapeOf(plan) + plan.map((s) => [s.hasCondition, s.hasCompensation]).join(),
  );
  return workers.all.findIndex((each) => texts[each.version] === texts[version]);
}

/** Returns the releases that may have begun the run. */
function releasesOf(view: View): readonly number[] {
  const { workers, info } = view;
  const hasPassed = (name: string, state?: string): boolean =>
    state === "done" || (state === "skipped" && !view.run.decisions.includes(`skip ${name}`));
  // No view names the release of a run. Only the history of a step that has passed shows whether it had
  // a condition, unless the history has lost its middle. A wait is prepared in either case.
  const fits = ({ name, kind, hasCondition = false }: Plan[number], at: number): boolean =>
    isWait(kind) ||
    !hasPassed(name, info.steps[at]?.state) ||
    info.history.length >= 32 ||
    hasCondition === info.history.some(({ step, action }) => step === name && action === "prepare");
  return workers.program.plans.flatMap((plan, at) =>
    shapeOf(plan) === shapeOf(info.steps) && plan.every(fits) && orderOf(view, at) >= 0 ? at : [],
  );
}

/** SAG-67: reports whether `worker` may have claimed the step at some time before `until`. */
function mayServe(view: View, worker: Worker, step: StepInfo, until = view.world.now()): boolean {
  const [{ world, workers }, own] = [view, orderOf(view, worker.version)];
  if (releasesOf(view).some((version) => orderOf(view, version) <= own)) return true;
  const isUndone =
    step.state.startsWith("compensat") && plannedIn(view, step).some((s) => s.hasCompensation);
  const lacksCode = ({ version }: Worker): boolean =>
    !workers.program.plans[version]?.some(
      (s) => s.name === step.name && (s.hasCompensation || !isUndone),
    );
  const isSteady = ({ readyAt, disturbedAt }: Worker): boolean =>
    readyAt <= Number(step.startedAt) && until + world.slackMs < disturbedAt;
  const newer = workers.all.filter(({ version }) => orderOf(view, version) > own);
  return newer.some(lacksCode) || !newer.some(isSteady);
}

/** SAG-67: reports whether an older worker was called without a result that its own list always has. */
function missesResult(view: View, { worker, context }: Call): boolean {
  const [plan = [], own] = [
    view.workers.program.plans[worker.version],
    orderOf(view, worker.version),
  ];
  if (releasesOf(view).some((version) => orderOf(view, version) <= own)) return false;
  const at = plan.findIndex(({ name }) => name === context.step);
  const stage = plan.findLastIndex((step, index) => index <= at && !step.isParallel);
  return plan
    .slice(0, stage)
    .filter(({ kind, hasCondition }) => !isWait(kind) && !hasCondition)
    .some(
      ({ name }) =>
        context.results[name] === undefined && !view.run.decisions.includes(`skip ${name}`),
    );
}

/** "Only the workers with the newest list begin runs." */
function checkVersion(view: View): void {
  const { world, workers, info } = view;
  const beganAt = Number(info.steps[0]?.startedAt);
  const own = releasesOf(view).map((version) => orderOf(view, version));
  // "After a rollback, the old workers begin runs again as soon as the new ones have stopped."
  for (const { version, readyAt, disturbedAt } of workers.all)
    if (readyAt < beganAt && beganAt + world.slackMs < disturbedAt)
      check(view, "the-newest-workers-begin-runs", orderOf(view, version) <= Math.max(...own));
}

/** "All sagas of a namespace share these locks." The views are of one moment. */
export function checkLocks(world: World, views: readonly Pick<View, "run" | "info">[]): void {
  const inState = (state: string) =>
    views.filter(
      ({ info }) =>
        info.endedAt === undefined &&
        info.steps.some((s) => s.kind === "lock" && s.state === state),
    );
  const held = inState("done").flatMap(({ run }) => [...new Set(run.start.locks)]);
  world.check("one-holder", new Set(held).size === held.length, () => `held: ${held.join()}`);
  for (const { info } of inState("waiting")) {
    const holders = [...inState("done"), ...inState("waiting")];
    const isHeld = holders.some((each) => info.why.includes(`held by run ${each.info.id} `));
    world.check("finished-runs-hold-no-lock", isHeld, () => info.why);
  }
}
