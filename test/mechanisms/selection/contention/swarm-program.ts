/** The features and steps of the swarm for locks, read/write locks, semaphores and elections. */
import type { Draw } from "../../swarm/draw.ts";

export const FEATURES = [
  ...["lock", "locks", "rwlock", "semaphore", "election", "etcdName", "weight", "resize"],
  ...["run", "lead", "lease", "extend", "release-one", "waitMs", "timeoutMs", "within", "crowd"],
  ...["abort", "early-abort", "revoke", "handover", "proclaim", "delete-key"],
  ...["processes", "close", "kill", "pause"],
] as const;
type Feature = (typeof FEATURES)[number];

/** `a`, `b` and `c` are locks, `r` is a read/write lock, `s` a semaphore and `e` an election. */
export type ObjectName = "a" | "b" | "c" | "r" | "s" | "e";

export interface Ask {
  readonly process?: number | undefined;
  /** Default: `acquire`, or `campaign`. */
  readonly method?: "run" | "lead" | "lease" | undefined;
  /** Default: no limit. */
  readonly waitMs?: number | undefined;
  readonly timeoutMs?: number | undefined;
  /** How long the call holds, or its `ttlMs`. Default: until a step ends it. */
  readonly holdMs?: number | undefined;
  readonly mode?: "read" | undefined;
  readonly weight?: number | undefined;
  readonly permits?: number | undefined;
  readonly revocable?: boolean | undefined;
  /** Counts back among the holds. The call runs in the process of that hold. */
  readonly within?: number | undefined;
  readonly times?: number | undefined;
  /** Aborts the call before its reply arrives. */
  readonly abortsEarly?: boolean | undefined;
}

/** `back` counts from the latest call to which the action applies. */
export interface Action {
  readonly do: "release" | "abort" | "handover" | "proclaim" | "extend" | "release-one" | "delete";
  readonly back: number;
  readonly ms: number;
}

export type Step =
  | { readonly do: "ask"; readonly objects: readonly ObjectName[]; readonly options: Ask }
  | Action
  | { readonly do: "revoke"; readonly object: ObjectName }
  | { readonly do: "close" | "kill" | "pause"; readonly process: number; readonly ms: number }
  | { readonly do: "advance"; readonly ms: number };

export interface Program {
  readonly options: { readonly etcdName?: boolean | undefined; readonly permits?: number };
  readonly steps: readonly Step[];
}

export function generate(draw: Draw<Feature>): Program {
  const lists = (feature: Feature, ...all: string[]): string[] => (draw.has(feature) ? all : []);
  const targets = [
    ...lists("lock", "a", "b"),
    ...lists("locks", "ab", "cb", "abc"),
    ...lists("rwlock", "r", "r"),
    ...lists("semaphore", "s", "s"),
    ...lists("election", "e", "e"),
  ];
  const process = (): number => (draw.has("processes") ? draw.below(3) : 0);
  const ask = (): Step => {
    const target = targets.length === 0 ? "a" : draw.pick(targets);
    const methods = (["lease", target === "e" ? "lead" : "run"] as const).filter((name) =>
      draw.has(name),
    );
    const options: Ask = {
      process: process(),
      method: draw.pick([undefined, ...methods]),
      waitMs: draw.sometimes("waitMs", () => draw.pick([0, draw.durationMs()])),
      timeoutMs: draw.chance(1, 3)
        ? draw.sometimes("timeoutMs", () => draw.durationMs(1))
        : undefined,
      holdMs: draw.chance(1, 2) ? draw.durationMs(1) : undefined,
      mode: target === "r" && draw.chance(2, 3) ? "read" : undefined,
      weight: draw.sometimes("weight", () => 1 + draw.below(3)),
      permits: draw.sometimes("resize", () => draw.pick([1, 2, 3, 5, 70])),
      revocable: draw.sometimes("revoke", () => true),
      within: draw.sometimes("within", () => draw.below(4)),
      times: draw.chance(1, 4)
        ? draw.sometimes("crowd", () => draw.pick([3, 18, 18, 66]))
        : undefined,
      abortsEarly: draw.sometimes("early-abort", () => draw.chance(1, 3)),
    };
    return { do: "ask", objects: target.split("") as ObjectName[], options };
  };
  const action = (name: Action["do"]) => (): Step => ({
    do: name,
    back: draw.below(4),
    ms: draw.durationMs(1),
  });
  const fault = (name: "close" | "kill" | "pause") => (): Step => ({
    do: name,
    process: process(),
    ms: draw.durationMs(1) % 30_000,
  });
  const steps = draw.steps<Step>([
    [undefined, 14, ask],
    [undefined, 4, action("release")],
    [undefined, 3, () => ({ do: "advance", ms: draw.durationMs() % 20_000 })],
    ["abort", 2, action("abort")],
    ["handover", 2, action("handover")],
    ["proclaim", 2, action("proclaim")],
    ["extend", 2, action("extend")],
    ["release-one", 2, action("release-one")],
    ["delete-key", 1, action("delete")],
    ["revoke", 2, () => ({ do: "revoke", object: draw.pick(["a", "b"] as const) })],
    ["close", 1, fault("close")],
    ["kill", 1, fault("kill")],
    ["pause", 1, fault("pause")],
  ]);
  const options = {
    etcdName: draw.has("etcdName") || undefined,
    permits: draw.pick([2, 3, 3, 70]),
  };
  return { options, steps };
}
