/**
 * `npm run chaos` runs a chaos test on real members. It logs progress to standard error and prints
 * the report as one line of JSON. It exits with 1 if a check fails, for example on a lost write, an
 * invalid history or growing memory use.
 */
import { writeFileSync } from "node:fs";
import {
  parseCommandLine,
  exitWithError,
  parsePositiveInteger,
} from "../../../../tools/command-line.ts";
import { ProcessCluster } from "../processes.ts";
import { straceMissing } from "./faults.ts";
import { NamespacedCluster, namespacesMissing } from "./namespaces.ts";
import { ChaosTest, findProblems, type ChaosCluster } from "./chaos.ts";

const USAGE = `npm run chaos -- [options]

  --minutes M    minimum duration, default 30; the test runs until every kind of fault has happened
  --nodes N      number of members, default 3
  --seed S       seed for the faults, default 1
  --quiet        run at full load without faults, and fail on any election
  --namespaces   run each member in its own network namespace; needs root and iproute2
  --json FILE    also write the report to FILE`;

const { values } = parseCommandLine(USAGE, {
  minutes: { type: "string", default: "30" },
  nodes: { type: "string", default: "3" },
  seed: { type: "string", default: "1" },
  json: { type: "string" },
  quiet: { type: "boolean", default: false },
  namespaces: { type: "boolean", default: false },
});
const minutes = Number(values.minutes);
if (!(minutes > 0)) exitWithError(`--minutes takes a number above 0, not ${values.minutes}`);
const nodes = parsePositiveInteger("nodes", values.nodes);
const seed = parsePositiveInteger("seed", values.seed);
const impossible = values.namespaces && namespacesMissing();
if (impossible !== false) exitWithError(`--namespaces: ${impossible}`);

const began = Date.now();
const log = (what: string): void => {
  console.error(`${((Date.now() - began) / 1_000).toFixed(1).padStart(7)} s  ${what}`);
};

/** Starts the cluster under test. */
async function startCluster(): Promise<ChaosCluster & { readonly close: () => Promise<void> }> {
  if (values.namespaces) {
    const found = await NamespacedCluster.start(nodes);
    const { members, url } = found;
    return { members, url, network: found, close: () => found.close() };
  }
  // Without faults, the members connect directly, so the fault proxy does not affect the
  // measurement.
  const found = await ProcessCluster.start(nodes, { linked: !values.quiet });
  const nothing = { rule: () => Promise.resolve(), heal: () => Promise.resolve() };
  const network = values.quiet ? nothing : found.links;
  const { members, url } = found;
  return { members, url, network, close: () => found.close() };
}

async function main(): Promise<void> {
  const options = { seconds: minutes * 60, seed, isQuiet: values.quiet, log };
  const without = straceMissing();
  if (without !== false && !values.quiet) log(`disk errors are not injected: ${without}`);
  const place = await startCluster();
  try {
    const report = await new ChaosTest(place, options).run();
    console.log(JSON.stringify(report));
    if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(report)}\n`);
    const wrong = findProblems(report, values.quiet);
    for (const each of wrong) console.error(each);
    if (wrong.length > 0) process.exitCode = 1;
  } finally {
    await place.close();
  }
}

await main();
