/** The features of a schedule, and the programs that its swarm draws from them. */
import type { Draw } from "../../swarm/draw.ts";

export const FEATURES = [
  ...["addTo", "cron", "overlap", "misfire", "retry", "timeoutMs", "claimMs", "keepResultMs"],
  ...["slow", "throw", "ignoreSignal", "stop", "outage", "close", "kill", "freeze"],
  ...["pause", "runNow", "backfill", "change", "setPolicy", "key", "tenant", "policyAsData"],
  ...["otherQueuePolicy", "tx"],
] as const;
export type Feature = (typeof FEATURES)[number];

/** What the handlers do from now on. */
export interface Behaviour {
  readonly ms?: number | undefined;
  readonly throws?: boolean | undefined;
  readonly ignoresSignal?: boolean | undefined;
}

export type Step =
  | { readonly do: "start" | "pause" | "resume" | "runNow" | "setPolicy" | "replace" }
  /** The pods that start from now on have this release, which may be an earlier one. */
  | { readonly do: "change"; readonly release: number }
  | { readonly do: "behave"; readonly options: Behaviour }
  | { readonly do: "advance" | "outage"; readonly ms: number }
  | { readonly do: "stop" | "close" | "kill"; readonly worker: number }
  | { readonly do: "freeze"; readonly worker: number; readonly ms: number }
  /** The range ends `back` intervals before the latest planned time that has run. */
  | { readonly do: "backfill"; readonly back: number; readonly count: number };

export interface Program {
  readonly everyMs: number;
  readonly drainMs: number;
  /** The options of `addTo`. The queue's definition then returns wrong values. */
  readonly job: { readonly key?: string | undefined; readonly tenant?: string | undefined };
  /** `setPolicy` gets an argument, on a handle that has only the name. */
  readonly setsData: boolean;
  /** `addTo` gets a definition of the queue that no worker has. */
  readonly hasOtherPolicy: boolean;
  /** The schedule is deleted in a transaction that rolls back, and `addTo` runs in one that commits. */
  readonly usesTx: boolean;
  readonly options: {
    readonly addTo?: boolean | undefined;
    readonly cron?: boolean | undefined;
    readonly keepResultMs?: number | undefined;
    readonly overlap?: "skip" | "wait" | undefined;
    readonly misfire?: "all" | "skip" | undefined;
    readonly retry?: { readonly attempts: number; readonly minMs: number; readonly maxMs: number };
    readonly timeoutMs?: number | undefined;
    readonly claimMs?: number | undefined;
  };
  readonly steps: readonly Step[];
}

/** A duration covers at most this many planned times, so that a seed stays cheap. */
const TIMES_MAX = 8;

export function generate(draw: Draw<Feature>): Program {
  const addTo = draw.sometimes("addTo", () => true);
  const cron = draw.sometimes("cron", () => true);
  const drawnMs = draw.durationMs(200);
  const everyMs = cron ? ([30_000, 5_000].find((ms) => ms < drawnMs) ?? 1_000) : drawnMs;
  const ms = (minMs = 0): number => {
    const times = draw.pick([0.3, 1, 3, TIMES_MAX]);
    if (draw.chance(1, 4)) return Math.min(draw.durationMs(minMs), minMs + TIMES_MAX * everyMs);
    return minMs + draw.below(Math.ceil(times * everyMs));
  };
  const ofWork = <T>(feature: Feature, value: () => T): T | undefined =>
    addTo ? undefined : draw.sometimes(feature, value);
  const backoffMs = ms(1);
  const retry = { attempts: 1 + draw.below(4), minMs: backoffMs, maxMs: backoffMs };
  const options = {
    addTo,
    cron,
    keepResultMs: draw.sometimes("keepResultMs", () => 3_600_000),
    overlap: draw.has("overlap") ? draw.pick(["skip", "wait"] as const) : undefined,
    misfire: draw.has("misfire") ? draw.pick(["all", "all", "skip"] as const) : undefined,
    ...ofWork("retry", () => ({ retry })),
    timeoutMs: ofWork("timeoutMs", () => ms(1)),
    claimMs: ofWork("claimMs", () => ms(1_000)),
  };
  const behaviour = (): Behaviour => ({
    ms: draw.has("slow") && draw.chance(3, 4) ? ms() : undefined,
    throws: draw.sometimes("throw", () => true),
    ignoresSignal: draw.sometimes("ignoreSignal", () => true),
  });
  const worker = (): number => draw.below(2);
  const steps = draw.steps<Step>([
    [undefined, 8, () => ({ do: "advance", ms: ms() })],
    [undefined, 2, () => ({ do: "start" })],
    [undefined, 3, () => ({ do: "behave", options: behaviour() })],
    ["stop", 1, () => ({ do: "stop", worker: worker() })],
    ["close", 1, () => ({ do: "close", worker: worker() })],
    ["kill", 1, () => ({ do: "kill", worker: worker() })],
    ["freeze", 1, () => ({ do: "freeze", worker: worker(), ms: ms() })],
    ["outage", 2, () => ({ do: "outage", ms: ms() })],
    ["pause", 1, () => ({ do: "pause" })],
    ["pause", 2, () => ({ do: "resume" })],
    ["change", 2, () => ({ do: "change", release: draw.below(4) })],
    ["setPolicy", 1, () => ({ do: draw.pick(["setPolicy", "replace"] as const) })],
    ["runNow", 2, () => ({ do: "runNow" })],
    ["backfill", 1, () => ({ do: "backfill", back: 1 + draw.below(3), count: 1 + draw.below(8) })],
  ]);
  const job = {
    key: draw.sometimes("key", () => "k"),
    tenant: draw.sometimes("tenant", () => "t"),
  };
  const setsData = draw.has("policyAsData");
  const hasOtherPolicy = draw.has("otherQueuePolicy");
  return {
    everyMs,
    drainMs: draw.pick([0, ms()]),
    job,
    setsData,
    hasOtherPolicy,
    usesTx: draw.has("tx"),
    options,
    steps,
  };
}
