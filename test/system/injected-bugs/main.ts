/**
 * Searches for each injected bug and records the seed that finds it, so that the tests need no
 * search. Exits with 1 if a bug is not found.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { reasonToSkip, searchForBug, SERVER_SEEDS_MAX } from "./search.ts";
import { SEEDS } from "./seeds.ts";
import { INJECTED_BUGS, type InjectedBug, isInModel } from "./table.ts";
import {
  parseCommandLine,
  exitWithError,
  parsePositiveInteger,
} from "../../../tools/command-line.ts";

const SEEDS_FILE = "test/system/injected-bugs/seeds.ts";
const USAGE = `npm run injected-bugs -- [options]

Tries each bug's recorded seed. If that no longer finds the bug, searches from seed 1 and
updates ${SEEDS_FILE}.

  --only IDS    only these bugs, for example E1,G3
  --seeds N     maximum number of seeds per bug; default 20000, and at most ${SERVER_SEEDS_MAX} on PostgreSQL and Redis`;

function record(seeds: Readonly<Record<string, number>>): void {
  const path = join(import.meta.dirname, "../../../..", SEEDS_FILE);
  const lines = Object.entries(seeds).map(([id, seed]) => `  ${id}: ${seed},\n`);
  writeFileSync(path, readFileSync(path, "utf8").replace(/\{[^}]*\}/, `{\n${lines.join("")}}`));
}

const { values } = parseCommandLine(USAGE, {
  only: { type: "string" },
  seeds: { type: "string", default: "20000" },
});
const seedsMax = parsePositiveInteger("seeds", values.seeds);
const ids = INJECTED_BUGS.map(({ id }) => id);
const bugs = (values.only?.split(",") ?? ids).map(
  (id) =>
    INJECTED_BUGS.find((bug) => bug.id === id) ??
    exitWithError(`there is no injected bug ${id}; choose from ${ids.join()}`),
);

const seeds = { ...SEEDS };
const found = new Set<InjectedBug>();
for (const bug of bugs) {
  console.log(`${bug.id}: ${bug.title}${isInModel(bug) ? " (in a model)" : ""}`);
  const reason = reasonToSkip(bug);
  if (reason !== false) {
    console.log(`  not run: ${reason}`);
    continue;
  }
  const finding =
    (await searchForBug(bug, seeds[bug.id] ?? 1, 1)) ?? (await searchForBug(bug, 1, seedsMax));
  if (finding === undefined) {
    console.log("  not found");
    continue;
  }
  console.log(`  seed ${finding.seed}: ${finding.violation.slice(0, 160)}`);
  found.add(bug);
  seeds[bug.id] = finding.seed;
  record(seeds);
}
const tally = (some: readonly InjectedBug[]): string =>
  `${some.filter((bug) => found.has(bug)).length} of ${some.length} found`;
console.log(`in shipped code: ${tally(bugs.filter((bug) => !isInModel(bug)))}`);
console.log(`in the tests' own models: ${tally(bugs.filter(isInModel))}`);
process.exitCode = found.size === bugs.length ? 0 : 1;
