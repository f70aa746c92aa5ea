/** `npm run staleness` prints the fresh reads in docs/reference/primitives/quorum-store.md. */
import { parseCommandLine, parsePositiveInteger } from "../../../tools/command-line.ts";
import { measureFreshReads, PROFILES } from "../../support/quorum/staleness.ts";

const USAGE = `npm run staleness -- [options]

Prints how many reads of a quorum store with n = 3 see a write that was acknowledged just before
them, under the delays of the paper "Probabilistically Bounded Staleness". It runs in virtual time.

  --trials N    writes and reads for each figure; default 5000`;

const { values } = parseCommandLine(USAGE, { trials: { type: "string", default: "5000" } });
const trials = parsePositiveInteger("trials", values.trials);
const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;

console.log("| delays | r = w = 1, published | r = w = 1, measured | r = w = 2, measured |");
console.log("|---|---|---|---|");
for (const profile of PROFILES) {
  const one = await measureFreshReads(profile, { r: 1, w: 1, trials });
  const two = await measureFreshReads(profile, { r: 2, w: 2, trials });
  console.log(`| ${profile.name} | ${[profile.published, one, two].map(percent).join(" | ")} |`);
}
