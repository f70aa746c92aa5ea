/** The features that the members of a group and of a shard map have in common. */
import type { Choice, Draw } from "../../swarm/draw.ts";

export const MEMBER_FEATURES = [
  ...["weight", "zone", "drain", "many", "calm"],
  ...["slow", "throws", "returns", "keeps-failing", "throws-at-end", "hangs"],
  ...["stop", "close", "kill", "pause"],
] as const;
type Feature = (typeof MEMBER_FEATURES)[number];

export interface MemberOptions {
  readonly weight?: number | undefined;
  readonly zone?: string | undefined;
  readonly drainMs?: number | undefined;
  /** How long a callback takes after its signal has aborted. A `heal` step ends "for ever". */
  readonly releaseMs?: number | "for ever" | undefined;
  /** How many of the member's callbacks throw or return early. */
  readonly fails?: number | "always" | undefined;
  readonly returns?: boolean | undefined;
  readonly throwsAtEnd?: boolean | undefined;
}

/** `which` chooses among the members. `settle` waits until all is as the guide says. */
export type MemberStep =
  | { readonly do: "stop" | "close" | "kill" | "heal"; readonly which: number }
  | { readonly do: "pause"; readonly which: number; readonly ms: number }
  | { readonly do: "advance"; readonly ms: number }
  | { readonly do: "settle" };

/** Durations end at 40 s, which is above a session's TTL and the default `drainMs`. */
export const durationOf = (draw: Pick<Draw<never>, "durationMs">): number =>
  draw.durationMs() % 40_000;

export function drawMember(draw: Draw<Feature>): MemberOptions {
  const duration = (): number => durationOf(draw);
  return {
    weight: draw.sometimes("weight", () => draw.pick([2, 3, 1_000_000])),
    zone: draw.sometimes("zone", () => draw.pick(["x", "y"])),
    drainMs: draw.sometimes("drain", duration),
    releaseMs: draw.sometimes("slow", duration) ?? draw.sometimes("hangs", () => "for ever"),
    fails:
      draw.sometimes("throws", () => draw.pick([1, 4])) ??
      draw.sometimes("keeps-failing", () => "always" as const),
    returns: draw.sometimes("returns", () => true),
    throwsAtEnd: draw.sometimes("throws-at-end", () => true),
  };
}

/** Draws the steps of members among `others`. In a calm program, each step settles. */
export function drawSteps<F extends string, Step>(
  draw: Draw<F | Feature>,
  others: readonly Choice<F | Feature, Step>[],
): (Step | MemberStep)[] {
  const which = (): number => draw.below(100);
  const steps = draw.steps<Step | MemberStep>([
    ...others,
    [undefined, 3, () => ({ do: "advance", ms: durationOf(draw) })],
    [undefined, 1, () => ({ do: "settle" })],
    ["stop", 2, () => ({ do: "stop", which: which() })],
    ["close", 1, () => ({ do: "close", which: which() })],
    ["kill", 1, () => ({ do: "kill", which: which() })],
    ["hangs", 1, () => ({ do: "heal", which: which() })],
    ["pause", 2, () => ({ do: "pause", which: which(), ms: draw.pick([2_000, 9_500, 15_000]) })],
  ]);
  return draw.has("calm") ? steps.slice(0, 12).flatMap((step) => [step, { do: "settle" }]) : steps;
}
