/** The features of the saga's swarm test, and the programs that a seed draws from them. */
import type { StepKind } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import type { Draw } from "../../swarm/draw.ts";

/** What a step or a compensation does. "flaky" throws once. "hang" ignores its signal. */
const BEHAVIOURS = ["flaky", "throw", "reject", "slow", "hang", "unstorable", "crash"] as const;
/** Two "large" results do not fit into one run. The schemas refuse an "invalid" one. */
export type Behaviour = (typeof BEHAVIOURS)[number] | "large" | "invalid";

export const FEATURES = [
  ...BEHAVIOURS,
  ...(["large", "failing compensations", "schemas", "invalid values"] as const),
  ...(["pivot", "when", "parallel", "sleep", "signal", "lock", "limited waits"] as const),
  ...(["attempts", "timeoutMs", "claimMs", "keepMs", "concurrency"] as const),
  ...(["cancel", "retry", "retryAll", "skip", "compensate", "delete", "deleteAll"] as const),
  ...(["deploy", "stop", "kill", "pause", "tx", "tx with a taken id"] as const),
  ...(["tenant", "tenantSlots", "tenantRate", "maxWaiting"] as const),
  ...(["tenant of start", "weight", "producer ahead"] as const),
] as const;
export type Feature = (typeof FEATURES)[number];

export interface StepPlan {
  readonly name: string;
  readonly kind: StepKind;
  readonly isParallel?: boolean | undefined;
  readonly hasCondition?: boolean | undefined;
  readonly hasCompensation?: boolean | undefined;
  /** The length of a sleep, or the limit of another wait. */
  readonly ms?: number | undefined;
  /** Set if `ms` is a signal's `waitMs`. */
  readonly isOptional?: boolean | undefined;
}
export type Plan = readonly StepPlan[];

/** The behaviours of one run, under names such as `a`, `undo a` and `when a`. */
export type Script = Readonly<Record<string, Behaviour | false | undefined>>;

export interface Start {
  readonly do: "start";
  readonly id: string;
  readonly locks: readonly string[];
  readonly slowMs: number;
  readonly tx?: "free id" | "any id" | undefined;
  readonly options: Script;
}

export type Action =
  | Start
  | { readonly do: "cancel" | "retry" | "compensate" | "delete" | "repeat"; readonly id: string }
  | { readonly do: "skip" | "signal"; readonly id: string; readonly isInvalid?: boolean }
  | { readonly do: "retryAll" | "deleteAll" }
  | { readonly do: "wait"; readonly ms: number }
  /** With `replaces`, the workers of the other versions end in that way. */
  | { readonly do: "work"; readonly version: number; readonly replaces?: "stop" | "kill" }
  | { readonly do: "stop" | "kill" | "pause"; readonly worker: number; readonly ms: number };

export interface SagaProgram {
  readonly options: {
    readonly attempts?: number | undefined;
    readonly timeoutMs?: number | undefined;
    readonly claimMs?: number | undefined;
    readonly keepMs?: number | undefined;
    readonly concurrency?: number | undefined;
    /** With tenants, the runs alternate between two. */
    readonly hasTenants?: boolean | undefined;
    /** `start` gives the tenant, and the definition returns a wrong one. */
    readonly givesTenant?: boolean | undefined;
    /** The weight of one tenant in a backlog, which follows the steps. */
    readonly weight?: number | undefined;
    /** Only the definition of the client states `keepMs`. */
    readonly isAhead?: boolean | undefined;
    readonly tenantSlots?: number | undefined;
    readonly tenantPerSecond?: number | undefined;
    readonly tenantWaiting?: number | undefined;
    readonly maxWaiting?: number | undefined;
    readonly hasSchemas?: boolean | undefined;
  };
  /** Three releases. None removes a step or a compensation, so the last has the code for every run. */
  readonly plans: readonly Plan[];
  readonly steps: readonly Action[];
}

export function generate(draw: Draw<Feature>): SagaProgram {
  const first = drawPlan(draw);
  const second = changed(draw, first, "x");
  const plans = [first, second, changed(draw, second, "y")];
  const id = (): string => draw.pick(["A", "B", "C"]);
  const onRun = (name: "cancel" | "retry" | "compensate" | "delete") =>
    [name, 1, (): Action => ({ do: name, id: id() })] as const;
  const withValue = (name: "skip" | "signal") => (): Action => {
    const isInvalid = draw.has("invalid values") && draw.chance(1, 3);
    return { do: name, id: id(), isInvalid };
  };
  const fault = (name: "stop" | "kill" | "pause") =>
    [name, 1, (): Action => ({ do: name, worker: draw.below(4), ms: draw.durationMs() })] as const;
  const deploy = (): Action => {
    const replaces = draw.sometimes("kill", () => "kill" as const) ?? "stop";
    return { do: "work", version: draw.below(3), ...(draw.chance(1, 3) && { replaces }) };
  };
  const steps = draw.steps<Action>([
    [undefined, 5, () => drawStart(draw, id(), plans.flat())],
    [undefined, 1, () => ({ do: "repeat", id: id() })],
    [undefined, 4, () => ({ do: "wait", ms: draw.durationMs() })],
    [undefined, 1, () => ({ do: "work", version: 0 })],
    ["deploy", 3, deploy],
    ["signal", 3, withValue("signal")],
    ["skip", 3, withValue("skip")],
    ["deleteAll", 1, () => ({ do: "deleteAll" })],
    ["retryAll", 1, () => ({ do: "retryAll" })],
    ...(["cancel", "retry", "compensate", "delete"] as const).map(onRun),
    ...(["stop", "kill", "pause"] as const).map(fault),
  ]);
  const options = {
    attempts: draw.has("attempts") ? 1 + draw.below(3) : undefined,
    timeoutMs: draw.sometimes("timeoutMs", () => draw.durationMs(100)),
    claimMs: draw.sometimes("claimMs", () => draw.durationMs(1_000)),
    keepMs: draw.has("keepMs") ? draw.durationMs(1_000) : undefined,
    concurrency: draw.has("concurrency") ? 1 + draw.below(3) : undefined,
    hasTenants: draw.has("tenant") || undefined,
    givesTenant: draw.has("tenant of start") || undefined,
    weight: draw.has("weight") && draw.chance(1, 4) ? draw.pick([0.25, 4]) : undefined,
    isAhead: draw.sometimes("producer ahead", () => true),
    tenantSlots: draw.sometimes("tenantSlots", () => draw.pick([1, 1, 2])),
    tenantPerSecond: draw.sometimes("tenantRate", () => draw.pick([3, 10])),
    tenantWaiting: draw.sometimes("maxWaiting", () => 1),
    maxWaiting: draw.sometimes("maxWaiting", () => draw.pick([1, 2])),
    hasSchemas: draw.has("schemas") || undefined,
  };
  return { options, plans, steps: [{ do: "work", version: 0 }, ...steps] };
}

/** Returns a program that rolls a release with new conditions back while its runs sleep. */
export function generateRollback(draw: Draw<Feature>): SagaProgram {
  const { options, steps } = generate(draw);
  const first: Plan = [
    { name: "quote", kind: "step" },
    { name: "nap", kind: "sleep", ms: draw.durationMs(100) },
    ...drawPlan(draw),
  ];
  const second = first.map((step) => (draw.chance(1, 2) ? { ...step, hasCondition: true } : step));
  const rollback: readonly Action[] = [
    { do: "work", version: 0 },
    { do: "work", version: 1 },
    ...["A", "B", "C"].map((id) => drawStart(draw, id, second)),
    { do: "wait", ms: draw.durationMs() },
    { do: "work", version: 0, replaces: "stop" },
  ];
  const plans = [first, second, changed(draw, second, "y")];
  return {
    options,
    plans,
    steps: [...rollback, ...steps.filter((s) => s.do !== "start").slice(1, 6)],
  };
}

/** Returns a program whose runs meet an outage after their pivot or in a compensation, before its other steps. */
export function generateOutage(draw: Draw<Feature>): SagaProgram {
  const { options, steps } = generate(draw);
  const plan: Plan = [
    { name: "a", kind: "step", hasCompensation: true },
    { name: "b", kind: "step", hasCompensation: true },
    { name: "c", kind: "pivot" },
    { name: "d", kind: "step", hasCompensation: true },
    { name: "e", kind: "step", isParallel: true },
  ];
  const scripts: Script[] = [
    { b: "throw", "undo a": "throw" },
    { c: "throw" },
    { d: "throw" },
    { d: "throw", e: "throw" },
  ];
  const start = (id: string): Start => ({
    do: "start",
    id,
    locks: [],
    slowMs: 0,
    options: draw.pick(scripts),
  });
  const others = steps.filter((step) => step.do !== "start" && step.do !== "work");
  return {
    options: { ...options, attempts: undefined },
    plans: [plan, plan, plan],
    steps: [
      { do: "work", version: 0 },
      ...["A", "B", "C"].map(start),
      { do: "wait", ms: 4_000 },
      ...others.slice(0, draw.below(6)),
    ],
  };
}

function drawPlan(draw: Draw<Feature>): Plan {
  const plan: StepPlan[] = [];
  for (const name of ["a", "b", "c", "d", "e", "f"].slice(0, 2 + draw.below(5))) {
    const others = (["pivot", "lock", "sleep", "signal"] as const).filter(
      (kind) => draw.has(kind) && (kind === "signal" || plan.every((each) => each.kind !== kind)),
    );
    const kind = draw.pick<StepKind>(["step", "step", ...others]);
    const isBeside = kind === "step" && plan.at(-1)?.kind === "step";
    const limitMs = draw.sometimes("limited waits", () => draw.durationMs(1));
    plan.push({
      name,
      kind,
      isParallel: (isBeside && draw.sometimes("parallel", () => true)) || undefined,
      hasCondition: draw.sometimes("when", () => true),
      hasCompensation: (kind === "step" && draw.chance(3, 4)) || undefined,
      ms: kind === "sleep" ? draw.durationMs() : isWait(kind) ? limitMs : undefined,
      isOptional: (kind === "signal" && draw.chance(1, 2)) || undefined,
    });
  }
  return plan;
}

/** Returns the next release, which changes one step or adds some. */
function changed(draw: Draw<Feature>, plan: Plan, name: string): Plan {
  const pivotAt = plan.findIndex(({ kind }) => kind === "pivot");
  const at = pivotAt >= 0 && draw.chance(1, 3) ? pivotAt : draw.below(plan.length);
  const step = plan[at] as StepPlan;
  const isAlone = step.isParallel !== true && plan[at + 1]?.isParallel !== true;
  const isPlain = step.kind === "step";
  const mayBePivot = isPlain && isAlone && plan.every(({ kind }) => kind !== "pivot");
  const changes = [
    draw.has("pivot") && mayBePivot && !step.hasCompensation && { kind: "pivot" as const },
    step.kind === "pivot" && { kind: "step" as const, hasCompensation: true },
    draw.has("when") && { hasCondition: !step.hasCondition || undefined },
    draw.has("parallel") &&
      isPlain &&
      plan[at - 1]?.kind === "step" && { isParallel: isAlone || undefined },
    isPlain && !step.hasCompensation && { hasCompensation: true },
  ].filter((each) => each !== false);
  if (changes.length > 0 && draw.chance(2, 3))
    return plan.with(at, { ...step, ...draw.pick(changes) });
  const added = upTo(draw.has("parallel") ? 2 : 1).map((n): StepPlan => ({
    name: name + n,
    kind: "step",
    hasCompensation: true,
    isParallel: n > 0 || undefined,
  }));
  return plan.toSpliced(step.isParallel === true ? plan.length : at, 0, ...added);
}

function drawStart(draw: Draw<Feature>, id: string, steps: Plan): Start {
  const behaviours: Behaviour[] = BEHAVIOURS.filter((each) => draw.has(each));
  const forward = [...behaviours];
  if (draw.has("large")) forward.push("large", "large", "large");
  if (draw.has("invalid values")) forward.push("invalid");
  const some = (all: readonly Behaviour[]): Behaviour | undefined =>
    all.length > 0 && draw.chance(1, 4) ? draw.pick(all) : undefined;
  const script: Record<string, Behaviour | false | undefined> = {};
  for (const { name, kind, hasCondition } of steps) {
    if (!isWait(kind)) script[name] = some(forward);
    if (kind === "step" && draw.has("failing compensations"))
      script[`undo ${name}`] = some(behaviours);
    if (hasCondition === true && draw.chance(1, 3)) script[`when ${name}`] = false;
  }
  const locks = upTo(draw.below(3)).map(() => draw.pick(["k", "l"]));
  const tx = draw.sometimes("tx", () => (draw.has("tx with a taken id") ? "any id" : "free id"));
  return { do: "start", id, locks, slowMs: draw.durationMs(), tx, options: script };
}

export function isWait(kind: StepKind): boolean {
  return kind !== "step" && kind !== "pivot";
}
