/**
 * `npm run conformance` runs the conformance suites on each backend and updates that backend's row
 * in docs/reference/backends.md.
 */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseCommandLine, exitWithError } from "../../tools/command-line.ts";
import {
  etcdVariant,
  fileVariant,
  httpVariant,
  postgresVariant,
  redisVariant,
  serverVariant,
  strictVariant,
  type Variant,
} from "./variants.ts";

const BACKENDS: Readonly<Record<string, Variant>> = {
  "memory:": strictVariant,
  "file:": fileVariant,
  "quorate://": serverVariant,
  "postgres://": postgresVariant,
  "redis://": redisVariant,
  "etcd://": etcdVariant,
  "http://": httpVariant,
};
const PAGE = join(import.meta.dirname, "../../../docs/reference/backends.md");
const RUNNER = join(import.meta.dirname, "../../tools/run-tests.js");
const USAGE = `npm run conformance -- [BACKEND…]

Runs the conformance suites and writes the results into docs/reference/backends.md. Default: ${Object.keys(BACKENDS).join(" ")}`;

const { positionals } = parseCommandLine(USAGE, {}, true);
for (const name of positionals.length > 0 ? positionals : Object.keys(BACKENDS)) {
  const variant = BACKENDS[name] ?? exitWithError(USAGE);
  if (typeof variant.skip === "string") exitWithError(variant.skip);
  const open = await variant.open();
  const { guarantee } = (await open.client("page")).commitment.keyspace;
  await open.close();
  const env = { ...process.env, QUORATE_BACKEND: variant.name };
  const args = [RUNNER, "--match", "conformance", "--except", "protocol/", "--at-once", "5"];
  const { status, stdout } = spawnSync(process.execPath, args, { env, encoding: "utf8" });
  const totals = stdout.trimEnd().split("\n").at(-1);
  console.log(`${name} ${status === 0 ? totals : stdout}`);
  if (status !== 0) process.exitCode = 1;
  const { consistency, durability, time, fencing, watch } = guarantee;
  const start = `| \`${name}\` | `;
  const row = `${start}${[consistency, durability, time, fencing, watch, totals].join(" | ")} |`;
  const lines = readFileSync(PAGE, "utf8").split("\n");
  writeFileSync(PAGE, lines.map((line) => (line.startsWith(start) ? row : line)).join("\n"));
}
