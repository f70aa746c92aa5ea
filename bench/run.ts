/** The command `npm run bench`. Run it on an idle machine. */
import { mkdirSync, writeFileSync } from "node:fs";
import { exitWithError, parseCommandLine } from "../tools/command-line.ts";
import type { Row } from "../tools/figures/rows.ts";
import { runAll } from "./all.ts";
import { OTHER_BUILD } from "./calls/builds.ts";
import { type Benchmark, BENCHMARKS, PROBES } from "./catalog.ts";
import { DEFAULTS, FLAGS, FLAGS_HELP, parseFlags } from "./options.ts";
import { printRow, printSummary } from "./rounds.ts";
import { BENCH_DIRECTORY } from "./servers.ts";

const list = (benchmarks: typeof BENCHMARKS): string =>
  Object.entries(benchmarks)
    .map(([name, [about]]) => `  ${name.padEnd(21)}${about}`)
    .join("\n");

const USAGE = `npm run bench -- NAME… [options]      runs benchmarks and prints their rows
npm run bench -- all [options]        runs all benchmarks, and writes bench/results.json and the pages
npm run bench -- all NAME… [options]  runs these again, and keeps the other results

Benchmarks:
${list(BENCHMARKS)}

Probes, which are not part of \`all\`:
${list(PROBES)}

Options replace the settings in bench/catalog.ts:
${FLAGS_HELP}
  --json FILE       also writes the rows to a file`;

const options = { ...FLAGS, json: { type: "string" } } as const;
const { values, positionals } = parseCommandLine(USAGE, options, true);
const { json, ...flags } = values;
const given = parseFlags(flags);
if (positionals.length === 0) exitWithError(USAGE);

const isAll = positionals[0] === "all";
const names = positionals.slice(Number(isAll));
const known = isAll ? BENCHMARKS : { ...BENCHMARKS, ...PROBES };
const find = (name: string): Benchmark =>
  known[name] ??
  exitWithError(`unknown benchmark: ${name}. Choose from: ${Object.keys(known).join(", ")}`);
const chosen = names.map(find);
if (given.against !== undefined && (isAll || !names.every((name) => name.startsWith("calls-"))))
  exitWithError("--against works only with the benchmarks calls-…, and without `all`");
mkdirSync(BENCH_DIRECTORY, { recursive: true });

if (isAll) process.exitCode = (await runAll(names, flags)) ? 0 : 1;
else {
  const rows: Row[] = [];
  for (const [, run, settings] of chosen)
    await run({ ...DEFAULTS, ...settings, ...given }, (row) => {
      rows.push(row);
      printRow(row);
      if (json !== undefined) writeFileSync(json, JSON.stringify(rows));
    });
  if (given.against !== undefined) printSummary(rows.filter((row) => row.peerName === OTHER_BUILD));
}
