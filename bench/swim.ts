/**
 * Simulates SWIM in virtual time: the traffic of an idle member, how fast news spreads, and how often
 * healthy members are declared dead. The figures do not depend on the machine.
 */
import {
  countFalseDeaths,
  measureIdle,
  measureSpread,
  PLAIN,
} from "../test/support/swim/experiments.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { beside, type Report } from "./rounds.ts";

/** The durations are from the Lifeguard paper. The mesh has half the size. */
const STARVATIONS = [2, 8].flatMap((starved) =>
  [2_048, 8_192, 16_384, 32_768].flatMap((forMs) =>
    [64, 1_024].map((pauseMs) => ({ members: 64, starved, forMs, pauseMs })),
  ),
);

export function swimBench(options: BenchOptions, report: Report): Promise<void> {
  const rows = chosenRows(options, ["idle", "spread", "lifeguard"]);
  const members = options.processes;
  if (rows.includes("idle")) {
    const bytes = Object.values(measureIdle(members, 180)).reduce((sum, e) => sum + e.bytes, 0);
    const what = `${members} members: an idle one sends in a second`;
    report({ what, unit: "bytes", ours: [bytes], limit: 1_000 });
  }

  if (rows.includes("spread")) {
    const seeds = Array.from({ length: options.rounds }, (_, at) => measureSpread(members, at + 1));
    for (const event of ["join", "broadcast", "death"] as const) {
      const ours = seeds.map((each) => each[event]);
      report({ what: `${members} members: a ${event} reaches all`, unit: "ms", ours });
    }
  }

  if (rows.includes("lifeguard")) {
    const count = (rules: typeof PLAIN) =>
      STARVATIONS.map((each, at) => countFalseDeaths(each, rules, at + 1));
    const plain = count(PLAIN);
    const variants = { "Lifeguard alone": { doubtsDeaths: false }, Quorate: {} };
    for (const [name, rules] of Object.entries(variants)) {
      const counts = count(rules);
      for (const where of ["anywhere", "atHealthy"] as const) {
        const sum = (all: typeof plain) => all.reduce((total, each) => total + each[where], 0);
        const views = where === "anywhere" ? "all members" : "healthy members";
        const what = `${name}, false deaths in the views of ${views}`;
        report({ what, unit: "deaths", ...beside("plain SWIM", [[sum(counts)], [sum(plain)]]) });
      }
    }
  }
  return Promise.resolve();
}
