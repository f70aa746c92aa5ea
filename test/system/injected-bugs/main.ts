/**
 * Searches for each injected bug and records the seed that finds it, so that the tests need no
 * search. Exits with 1 if a bug is not found.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { searchForBug } from "./search.ts";
import { SEEDS } from "./seeds.ts";
import { INJECTED_BUGS } from "./table.ts";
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
  --seeds N     maximum number of seeds per bug; default 20000`;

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
let found = 0;
for (const bug of bugs) {
  const finding =
    (await searchForBug(bug, seeds[bug.id] ?? 1, 1)) ?? (await searchForBug(bug, 1, seedsMax));
  console.log(`${bug.id}: ${bug.title}`);
  if (finding === undefined) {
    console.log(`  not found in ${seedsMax} seeds`);
    continue;
  }
  console.log(`  seed ${finding.seed}: ${finding.violation.slice(0, 160)}`);
  found++;
  seeds[bug.id] = finding.seed;
  record(seeds);
}
console.log(`${found} of ${bugs.length} found`);
process.exitCode = found === bugs.length ? 0 : 1;
