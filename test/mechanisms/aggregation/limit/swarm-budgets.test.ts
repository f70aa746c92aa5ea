/** The swarm test of `settle`, calendar windows and the rate 0. */
import type { LimitOptions, Reservation } from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";

const FEATURES = ["windows", "calendar", "timeZone", "zero", "debt", "refund", "by-id"] as const;
type Feature = (typeof FEATURES)[number];

type Step =
  | { readonly do: "reserve"; readonly cost: number }
  | { readonly do: "settle"; readonly back: number; readonly cost: number; readonly byId: boolean }
  | { readonly do: "advance"; readonly ms: number };

interface Program {
  readonly options: Pick<LimitOptions, "algorithm" | "timeZone">;
  readonly count: number;
  readonly period: "s" | "month";
  readonly steps: readonly Step[];
}

function generate(draw: Draw<Feature>): Program {
  const settle = (cost: number): Step => {
    return { do: "settle", back: draw.below(3), cost, byId: draw.has("by-id") };
  };
  const steps = draw.steps<Step>([
    [undefined, 6, () => ({ do: "reserve", cost: 1 + draw.below(10) })],
    [undefined, 3, () => ({ do: "advance", ms: draw.durationMs() % 1_500 })],
    ["debt", 2, () => settle(10 + draw.below(60))],
    ["refund", 2, () => settle(draw.below(5))],
  ]);
  const count = draw.has("zero") && draw.chance(1, 4) ? 0 : draw.pick([10, 25]);
  if (draw.has("calendar")) {
    const options = { timeZone: draw.sometimes("timeZone", () => "Asia/Kathmandu") };
    return { options, count, period: "month", steps };
  }
  const windows = ["sliding-log", "sliding-counter", "fixed-window"] as const;
  const algorithm = draw.has("windows") ? draw.pick(windows) : undefined;
  return { options: { algorithm }, count, period: "s", steps };
}

async function run(world: World, { options, count, period, steps }: Program): Promise<void> {
  const policy = { ...options, rate: `${count}/${period}`, onOutage: "closed" } as const;
  const [limit, other] = [world.q.limit("l", policy), (await world.start()).q.limit("l", policy)];
  const open: Array<{ readonly reservation: Reservation; readonly cost: number }> = [];
  const beganAt = world.now();
  let [booked, debts, deferred] = [0, 0, 0];
  for (const step of steps) {
    world.note("step", step);
    if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "settle") {
      const [one] = open.splice(-1 - step.back, 1);
      if (one === undefined) continue;
      const { reservation, cost } = one;
      const settling = step.byId
        ? other.settle("k", reservation.id, step.cost)
        : reservation.settle(step.cost);
      world.check("true-replies", (await world.wait("settle", settling)).ok, () => "settle");
      const more = step.cost - cost;
      booked += more;
      if (more > 0) debts += more;
      // A debt is booked like calls that wait, so there can be room before it (LIM-24).
      if (more < 0 || options.algorithm?.startsWith("sliding") === true) deferred = debts;
    } else {
      const { cost } = step;
      const result = await world.wait("reserve", limit.reserve("k", { cost, timeoutMs: 30_000 }));
      const elapsedMs = world.now() - beganAt + world.slackMs + world.clockErrorMs;
      // The first window may end at once, and a month may end during the program.
      const periods = 1 + (period === "s" ? Math.ceil(elapsedMs / 1_000) : Number(!world.isExact));
      if (result.ok) [booked] = [booked + cost, open.push({ reservation: result, cost })];
      const isKept = !result.ok || booked <= count * periods + deferred;
      world.check("debts-are-paid", isKept, () => `${booked} in ${periods} periods`);
      const hasRoom = period === "month" && booked + cost <= count;
      world.check("refunds-count", result.ok || !hasRoom, () => `refused ${cost} at ${booked}`);
    }
  }
}

swarmTest("[LIM-24] [LIM-25] [LIM-26] the true costs stay within the budget", {
  features: FEATURES,
  generate,
  run,
});
