/** What SAG-50 to SAG-59 promise a handler at the moment when it is called. */
import type { ItemOutcome } from "../../../../src/sdk/index.ts";
import { type Call, type Place, resultAt, type Workers } from "./swarm-family-workers.ts";

export function checkCall(workers: Workers, call: Call): void {
  checkArguments(workers, call);
  // Any other worker may begin a call long after its claim.
  if (call.worker.isDisturbed) return;
  checkLimits(workers, call);
  checkOrder(workers, call);
  if (call.action !== "compensate") checkMayBegin(workers, call);
}

export function describe({ action, path }: Call): string {
  return `${action} ${resultAt(path)}`;
}

function forbid({ world }: Workers, promise: string, call: Call, other: Call | undefined): void {
  world.check(promise, !other, () => `${describe(call)} began despite ${other && describe(other)}`);
}

function isSameStep(a: Place, b: Place): boolean {
  return a.id === b.id && a.step === b.step;
}

/** Reports whether some run has `a` in or below a later step than `b`. */
function isLater(a: Call, b: Call): boolean {
  return a.path.some(({ id, step }, at) => id === b.path[at]?.id && step > b.path[at].step);
}

function checkArguments(workers: Workers, call: Call): void {
  const { context, family, path, plan, id, step, part, action } = call;
  const holds = (promise: string, isTrue: boolean): void =>
    workers.world.check(
      promise,
      isTrue,
      () => `${describe(call)} got ${JSON.stringify({ ...context, token: 0 })}`,
    );
  const at = (name: string, number: number): string =>
    resultAt(path.with(-1, { id, step: name, part: number }));
  const isResult = (value: unknown, expected: string): boolean => {
    if (value === null || value === undefined) return family.decisions.includes("skip");
    if (typeof value === "string") return value === "invalid" || value.startsWith(expected);
    if ((value as ItemOutcome<unknown>).ok === false) return true;
    return Object.values(value).every((each) => each === true || isResult(each, expected));
  };
  holds("tenant-is-true", context.tenant === workers.tenantOf(context.input));
  holds(
    "item-is-true",
    context.item === context.index?.toString() && (part < plan.count || part === 0),
  );
  for (const [name, value] of Object.entries(context.results)) {
    const { kind, count } = workers.planOf(name);
    const isTrue = Array.isArray(value)
      ? value.length === count && value.every((each, index) => isResult(each, at(name, index)))
      : isResult(value, at(name, count - 1)) ||
        (kind === "repeat" && family.decisions.includes("skip"));
    holds("results-are-true", isTrue);
  }
  if (action === "prepare") return;
  const hasWrongKey = (other: Call): boolean =>
    other.action === "run" &&
    (other.context.key === context.key) !== (isSameStep(other, call) && other.part === part);
  forbid(workers, "keys-are-own", call, family.calls.find(hasWrongKey));
  if (plan.kind !== "repeat")
    return holds("results-are-true", !context.result || isResult(context.result, at(step, part)));
  if (action === "compensate")
    return holds("keys-are-own", new Set(context.keys).size === part + 1);
  holds(
    "previous-is-true",
    part === 0
      ? !context.previous
      : !!context.previous && isResult(context.previous, at(step, part - 1)),
  );
  const before = family.calls.find(
    (each) => isSameStep(each, call) && each.part === part - 1 && each.end === "returned",
  );
  holds(
    "rounds-pause",
    part === 0 || call.beganAt + 1 >= Number(before?.endedAt) + (plan.delayMs ?? 0),
  );
}

function checkLimits(workers: Workers, call: Call): void {
  const running = workers.families.flatMap(({ calls }) =>
    calls.filter((each) => workers.hasClaim(each)),
  );
  const { kind, concurrency = kind === "each" ? 16 : 1 } = call.plan;
  forbid(
    workers,
    "concurrency",
    call,
    running.filter((each) => isSameStep(each, call))[concurrency - 1],
  );
  const { tenant } = call.context;
  const ofTenant = running.find(
    ({ context, path }) => tenant && context.tenant === tenant && path.length === call.path.length,
  );
  if (call.path.length !== 2) forbid(workers, "tenant-caps", call, ofTenant);
  const lockOf = ({ id, step, family }: Call): string | undefined => {
    const lock = workers.locks.get(id);
    return lock && lock.step < step && !family.decisions.includes("skip") ? lock.name : undefined;
  };
  const rival = running.find(
    (each) => each.id !== call.id && lockOf(call) && lockOf(each) === lockOf(call),
  );
  forbid(workers, "locks-exclude", call, rival);
}

/** "The compensation of a step starts only when all work of later steps has ended or has lost its claim." */
function checkOrder(workers: Workers, call: Call): void {
  const { calls, effects, decisions } = call.family;
  const undoing = calls.filter(({ action }) => action === "compensate");
  const running = calls.filter((each) => workers.hasClaim(each));
  const check = (other: Call | undefined): void => forbid(workers, "order", call, other);
  // A parent may go on after a child that has begun to compensate by itself.
  check(undoing.find((each) => isLater(call, each) && call.path.some(({ id }) => id === each.id)));
  check(running.find((each) => isLater(each, call) || isLater(call, each)));
  if (call.action !== "compensate") {
    check(calls.find((each) => isLater(each, call)));
    return check(undoing.find(({ id }) => id === call.id));
  }
  check(running.find(({ id, action }) => id === call.id && action !== "compensate"));
  // The views show exactly what was skipped, so they are checked in that case too.
  if (decisions.includes("skip")) return;
  const standing = [...effects.values()];
  forbid(
    workers,
    "effects-are-undone",
    call,
    standing.find((each) => isLater(each, call)),
  );
  // "Last first, and `concurrency` at a time."
  check(
    standing.filter((each) => isSameStep(each, call) && each.part > call.part)[
      (call.plan.concurrency ?? 16) - 1
    ],
  );
}

function checkMayBegin(workers: Workers, call: Call): void {
  const [{ world }, { calls, decisions }] = [workers, call.family];
  const claimedAfter = world.now() - (world.isExact ? 0 : world.slackMs);
  // "No worker is given a step, round or item to begin, in it or in a descendant that it cancels."
  for (const { id, step } of call.path.toReversed()) {
    const since = workers.turnedBack.get(id) ?? Infinity;
    world.check(
      "nothing-begins-after-turning-back",
      since > claimedAfter,
      () => `${describe(call)} in or below ${id}`,
    );
    const isRetriedPivot = workers.planOf(step).kind === "pivot" && call.context.attempt > 1;
    if (isRetriedPivot || calls.some((each) => each.id === id && each.plan.kind === "pivot")) break;
    // An operator can skip a pivot that the workers refuse.
    const plan = workers.program.plans.find((each) => each.some(({ name }) => name === step));
    if (
      decisions.includes("skip") &&
      plan?.some(({ kind, name }) => kind === "pivot" && name < step)
    )
      break;
  }
  // "After a final failure of an item, no worker begins a further one."
  if (
    call.plan.collects ||
    call.context.attempt > 1 ||
    decisions.includes("retry") ||
    decisions.includes("skip")
  )
    return;
  const own = calls.filter((each) => isSameStep(each, call));
  // Such a worker reports one call before it claims the next.
  const isSerial = workers.program.options.concurrency === 1;
  const failed = own.find(
    ({ end, endedAt = 0, worker }) =>
      end === "rejected" &&
      !worker.isDisturbed &&
      (endedAt < claimedAfter || (isSerial && worker === call.worker)),
  );
  if (own.every(({ part }) => part !== call.part)) forbid(workers, "failures-halt", call, failed);
}
