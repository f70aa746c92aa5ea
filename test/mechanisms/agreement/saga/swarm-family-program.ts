/** The programs of the swarm test of families: three sagas with rounds, items and child runs. */
import type { StepKind } from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";

/** "flaky" throws once. "hang" ignores its signal. The schemas refuse an "invalid" result. */
const BEHAVIOURS = [
  "flaky",
  "throw",
  "reject",
  "slow",
  "hang",
  "crash",
  "invalid",
  "huge",
] as const;
const DECISIONS = ["cancel", "retry", "skip", "compensate", "delete"] as const;
/** In an "outage", no worker reaches the store. */
const FAULTS = ["stop", "kill", "pause", "outage"] as const;

export const FEATURES = [
  ...BEHAVIOURS,
  ...DECISIONS,
  ...FAULTS,
  ...(["repeat", "delayMs", "each", "collect", "long", "child items", "when"] as const),
  ...(["pivot", "lock", "signal", "schemas", "runTimeoutMs", "retired", "absent"] as const),
  ...(["failing compensations", "failing preparations", "skip item", "deleteAll"] as const),
  ...(["timeoutMs", "concurrency", "tenant", "tx"] as const),
  // Few runs need an operator without these, so each gets a second chance.
  ...([
    "reject",
    "pivot",
    "failing compensations",
    "cancel",
    "skip",
    "each",
    "child items",
  ] as const),
] as const;
type Feature = (typeof FEATURES)[number];

export const LEVELS = [0, 1, 2];
/** This release has the code of every step. */
export const LAST_VERSION = 2;

export interface StepPlan {
  /** A letter and the level, such as `a0`. The steps of a saga are in the order of their names. */
  readonly name: string;
  readonly kind: Exclude<StepKind, "sleep">;
  /** The number of rounds or items. */
  readonly count: number;
  readonly concurrency?: number | undefined;
  readonly delayMs?: number | undefined;
  readonly collects?: boolean | undefined;
  readonly hasChildren?: boolean | undefined;
  readonly hasCompensation?: boolean | undefined;
  /** The step runs only in every other family. */
  readonly hasCondition?: boolean | undefined;
  readonly retiredIn?: number | undefined;
  readonly absentIn?: number | undefined;
}

export interface Start {
  readonly do: "start";
  /** The lock of each level. */
  readonly locks: readonly string[];
  readonly slowMs: number;
  readonly usesTx?: boolean | undefined;
  /** The behaviours of a family, under names such as `run a0`, and `run a0.3` for one round or item. */
  readonly options: Readonly<Record<string, (typeof BEHAVIOURS)[number]>>;
}

export interface Decision {
  readonly do: (typeof DECISIONS)[number] | "signal";
  /** Chooses among the runs of all levels, and among their items. */
  readonly pick: number;
  readonly hasItem?: boolean | undefined;
}

export type Action =
  | Start
  | Decision
  | { readonly do: "deleteAll"; readonly level: number }
  | { readonly do: "wait"; readonly ms: number }
  | { readonly do: "work"; readonly version: number; readonly replaces?: boolean }
  | { readonly do: (typeof FAULTS)[number]; readonly worker: number; readonly ms: number };

export interface FamilyProgram {
  readonly options: {
    readonly timeoutMs?: number | undefined;
    readonly keepMs?: number | undefined;
    readonly concurrency?: number | undefined;
    /** The `runTimeoutMs` of each level, or 0. */
    readonly limitsMs?: readonly number[] | undefined;
    /** The families alternate between two tenants. Each may run one step of a saga at a time. */
    readonly hasTenants?: boolean | undefined;
    readonly hasSchemas?: boolean | undefined;
    /** At the end, the operator skips what a retry does not help. Otherwise it compensates. */
    readonly endsBySkip?: boolean | undefined;
  };
  readonly plans: readonly (readonly StepPlan[])[];
  readonly steps: readonly Action[];
}

export function generate(draw: Draw<Feature>): FamilyProgram {
  const longLevel = draw.has("long") ? draw.pick([0, ...LEVELS]) : undefined;
  const plans: (readonly StepPlan[])[] = [];
  let runs = 1;
  for (const level of LEVELS) {
    const plan = drawPlan(draw, level, level === longLevel && runs < 3, runs > 4);
    runs *= plan.reduce((sum, { hasChildren, count }) => sum + (hasChildren ? count : 0), 0);
    plans.push(plan);
  }
  const ms = (): number => draw.durationMs() % draw.pick([3_000, 15_000, 70_000]);
  const start = (): Start => drawStart(draw, plans.flat());
  const decision = (name: Decision["do"]) => (): Action => {
    const hasItem = name === "skip" ? draw.sometimes("skip item", () => true) : undefined;
    return { do: name, pick: draw.pick([0, draw.below(60)]), hasItem };
  };
  const steps = draw.steps<Action>([
    [undefined, 4, start],
    ["skip", 2, decision("skip")],
    [undefined, 5, () => ({ do: "wait", ms: ms() })],
    [undefined, 1, () => ({ do: "work", version: draw.below(3), replaces: draw.chance(1, 2) })],
    ["deleteAll", 1, () => ({ do: "deleteAll", level: draw.pick(LEVELS) })],
    ...[...DECISIONS, "signal" as const].map((name) => [name, 2, decision(name)] as const),
    ...FAULTS.map(
      (name) => [name, 1, () => ({ do: name, worker: draw.below(4), ms: ms() })] as const,
    ),
  ]);
  const options = {
    timeoutMs: draw.sometimes("timeoutMs", () => draw.durationMs(100)),
    keepMs: ms(),
    // Only jobs that wait for a worker can be claimed after a cancellation.
    concurrency: draw.has("concurrency") || draw.has("long") ? 1 + draw.below(3) : undefined,
    limitsMs: draw.sometimes("runTimeoutMs", () => LEVELS.map(() => draw.pick([0, 1 + ms()]))),
    hasTenants: draw.has("tenant") || undefined,
    hasSchemas: draw.has("schemas") || undefined,
    endsBySkip: draw.sometimes("skip", () => true),
  };
  // An early cancellation meets a wide step whose items still wait, and a worker without faults.
  const early: Action[] =
    draw.has("cancel") && draw.has("long") && draw.chance(2, 3)
      ? [
          { do: "wait", ms: draw.below(300) },
          { do: "cancel", pick: 0 },
        ]
      : [];
  return { options, plans, steps: [{ do: "work", version: 0 }, start(), ...early, ...steps] };
}

/** A level with many runs has few children, so that a family stays small. */
function drawPlan(
  draw: Draw<Feature>,
  level: number,
  isLong: boolean,
  hasMany: boolean,
): StepPlan[] {
  const plan: StepPlan[] = [];
  const letters = ["a", "b", "c", "d"].slice(0, 2 + draw.below(hasMany ? 1 : 3));
  const [childAt, keptAt] = [draw.below(letters.length), draw.below(letters.length)];
  for (const [at, letter] of letters.entries()) {
    const kinds = (["repeat", "each", "each", "pivot", "pivot", "lock", "signal"] as const).filter(
      (kind) => draw.has(kind) && plan.every((each) => each.kind !== kind || each.hasChildren),
    );
    const hasChildren =
      level < 2 && (hasMany ? draw.chance(1, 6) : at === childAt || draw.chance(1, 8));
    const isPivot = at === 0 && draw.has("pivot") && draw.chance(1, 3);
    const kind = hasChildren
      ? (draw.sometimes("child items", () => "each" as const) ?? "child")
      : isPivot
        ? "pivot"
        : isLong && kinds.includes("each") && draw.chance(2, 3)
          ? "each"
          : draw.pick(["step" as const, ...kinds]);
    const count = isLong
      ? draw.pick(hasChildren ? [7, 20, 20] : kind === "each" ? [7, 100, 100] : [7, 40])
      : draw.pick([0, 1, 2, 3, 3]);
    const mayGo = at !== keptAt && draw.chance(1, 2);
    plan.push({
      name: letter + level,
      kind,
      count: kind === "each" ? count : kind === "repeat" ? count + 1 : 1,
      ...(kind === "each" && {
        concurrency: draw.pick(isLong ? [2, 7, undefined, 100, 100, 100] : [1, 2, undefined]),
        collects: draw.sometimes("collect", () => true),
      }),
      delayMs:
        kind === "repeat"
          ? draw.sometimes("delayMs", () => draw.durationMs() % (isLong ? 300 : 9_000))
          : undefined,
      hasChildren: hasChildren || undefined,
      hasCompensation:
        (!hasChildren && /step|repeat|each/.test(kind) && draw.chance(7, 8)) || undefined,
      hasCondition: mayGo && kind !== "pivot" ? draw.sometimes("when", () => true) : undefined,
      retiredIn: mayGo ? draw.sometimes("retired", () => draw.below(3)) : undefined,
      absentIn: mayGo ? draw.sometimes("absent", () => draw.below(LAST_VERSION)) : undefined,
    });
  }
  return plan;
}

function drawStart(draw: Draw<Feature>, steps: readonly StepPlan[]): Start {
  const behaviours = BEHAVIOURS.filter((each) => draw.has(each));
  const script: Record<string, (typeof BEHAVIOURS)[number]> = {};
  for (const { name, count, kind } of steps) {
    const isCrowded = steps.some(
      (each) =>
        each.count >= 20 &&
        (each.hasChildren ? name === `a${Number(each.name[1]) + 1}` : each.name === name),
    );
    const actions = ["run"];
    if (draw.has("failing compensations")) actions.push("compensate");
    if (draw.has("failing preparations") && /each|child/.test(kind)) actions.push("prepare");
    for (const action of actions) {
      // Without slow steps, a family would end before the operator's next call.
      if (draw.chance(1, 3) || (action === "run" && isCrowded))
        script[`${action} ${name}`] = "slow";
      // A program may end before it reaches a late item, so one of the first gets a chance.
      for (const below of [Math.min(count, 3), count].slice(0, count)) {
        if (behaviours.length === 0 || draw.chance(action === "compensate" ? 1 : 3, 4)) continue;
        const part = draw.chance(1, 4) ? "" : `.${draw.below(below)}`;
        script[`${action} ${name}${part}`] =
          draw.sometimes("reject", () => "reject" as const) ?? draw.pick(behaviours);
      }
    }
  }
  const locks = LEVELS.map(() => draw.pick(["k", "l"]));
  const usesTx = draw.sometimes("tx", () => true);
  return { do: "start", locks, slowMs: draw.durationMs() % 40_000, usesTx, options: script };
}
