/** The features of `once`, and the programs that a seed makes of them. */
import type { OnceOptions } from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";

export const FEATURES = [
  ...["hold", "reject", "shortKeep", "claimMs", "longKey", "payload", "waitMs", "tx", "rollback"],
  ...["slow", "throw", "forget", "unstorable", "claims", "resolve", "pause", "kill", "close"],
  "delete",
] as const;
export type Feature = (typeof FEATURES)[number];

export interface CallOptions {
  readonly payload?: number | undefined;
  readonly waitMs?: number | undefined;
  readonly tx?: "commit" | "rollback" | undefined;
  /** How long the transaction stays open after the call. */
  readonly openMs?: number | undefined;
  /** How long the work takes. */
  readonly workMs?: number | undefined;
  readonly throws?: true | undefined;
  readonly forgets?: true | undefined;
  readonly isUnstorable?: true | undefined;
  /** With `begin`: extends the claim before the work ends. */
  readonly extends?: true | undefined;
  /** The next step begins only when the call has ended. */
  readonly isAwaited?: true | undefined;
}

export type Step =
  | {
      readonly do: "run" | "begin";
      readonly key: string;
      readonly by: number;
      readonly options: CallOptions;
    }
  | { readonly do: "resolve"; readonly key: string; readonly isRerun: boolean }
  | { readonly do: "delete"; readonly key: string; readonly isAll: boolean }
  | { readonly do: "advance"; readonly ms: number }
  | { readonly do: "pause"; readonly by: number; readonly ms: number }
  | { readonly do: "kill" | "close"; readonly by: number };

export interface Program {
  readonly options: Partial<OnceOptions>;
  readonly steps: readonly Step[];
}

export const PROCESSES = 2;
export const DEFAULTS = { keepMs: 86_400_000, onUnknown: "rerun", claimMs: 10_000 } as const;
/** Each renewal of a claim costs a test time, so work lasts only this many claims. */
const CLAIMS_MAX = 8;

export function generate(draw: Draw<Feature>): Program {
  const claimMs = draw.has("claimMs") ? draw.durationMs(1_500) : DEFAULTS.claimMs;
  const options = {
    claimMs,
    keepMs: draw.has("shortKeep") ? draw.durationMs(1) : undefined,
    onUnknown: draw.sometimes("hold", () => "hold"),
    inFlight: draw.sometimes("reject", () => "reject"),
  } as Program["options"];
  const keys = ["a", draw.has("longKey") ? "ü/".repeat(draw.around(85)) : "b"];
  const [key, by] = [() => draw.pick(keys), () => draw.below(PROCESSES)];
  const durationMs = (): number => Math.min(draw.durationMs(), CLAIMS_MAX * claimMs);
  const often = (feature: Feature): true | undefined =>
    (draw.has(feature) && draw.chance(2, 3)) || undefined;
  const call = (): CallOptions => ({
    payload: draw.has("payload") && draw.chance(1, 5) ? draw.below(2) : undefined,
    waitMs: draw.sometimes("waitMs", durationMs),
    workMs: draw.sometimes("slow", durationMs),
    throws: often("throw"),
    forgets: often("forget"),
    isAwaited: draw.chance(1, 2) || undefined,
  });
  const run = (): CallOptions => ({
    ...call(),
    tx: draw.sometimes("tx", () => (often("rollback") ? "rollback" : "commit")),
    openMs: draw.sometimes("tx", durationMs),
    isUnstorable: (draw.has("unstorable") && draw.chance(1, 6)) || undefined,
  });
  const claim = (): CallOptions => ({ ...call(), extends: draw.chance(1, 2) || undefined });
  const steps = draw.steps<Step>([
    [undefined, 10, () => ({ do: "run", key: key(), by: by(), options: run() })],
    ["claims", 4, () => ({ do: "begin", key: key(), by: by(), options: claim() })],
    ["resolve", 3, () => ({ do: "resolve", key: key(), isRerun: draw.chance(3, 4) })],
    ["delete", 2, () => ({ do: "delete", key: key(), isAll: draw.chance(1, 3) })],
    [undefined, 4, () => ({ do: "advance", ms: durationMs() })],
    ["pause", 1, () => ({ do: "pause", by: by(), ms: durationMs() })],
    ["kill", 1, () => ({ do: "kill", by: by() })],
    ["close", 1, () => ({ do: "close", by: by() })],
  ]);
  return { options, steps };
}
