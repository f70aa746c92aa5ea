/**
 * Writes the stored results into the pages. A page has blocks that begin with `<!-- figures: … -->`
 * and end with `<!-- /figures -->`. The first comment names benchmarks, or says `setup`. Without a
 * name, the block is the short comparison of the README. `<!-- figures beside PEER -->` begins such
 * a comparison with one peer.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Outcome, type Results, ROOT } from "./results.ts";
import { formatNumber, isClose, median, noiseOf, ratioOf, type Row } from "./rows.ts";

export const PAGES: readonly string[] = [
  "docs/reference/performance.md",
  "docs/guide/growing.md",
  "README.md",
  ...["bullmq", "pg-boss", "rate-limiter-flexible", "redlock", "temporal"].map(
    (peer) => `docs/guide/from-${peer}.md`,
  ),
];

const BLOCK = /(<!-- figures(?:: (.+?)| beside (.+?))? -->\n)[^]*?(?=<!-- \/figures -->)/g;
/** With a larger share of the CPU in use before a benchmark, the machine was not idle. */
const BUSY_MAX = 0.25;

/** `label` is the start of a row's label in the results of `benchmark`. */
type Comparison = readonly [
  workload: string,
  backend: string,
  benchmark: string,
  label: string,
  peer: string,
];

const FLEXIBLE = "rate-limiter-flexible";
const timeOf = (what: string, call: string, backend: string, peer: string): Comparison => [
  `median time ${what}, at 600/s`,
  backend,
  "latency",
  `${call} on ${backend}: p50`,
  peer,
];

const IN_README: readonly Comparison[] = [
  ["durable puts, 64 in flight", "a server", "put", "put, 64 ", "etcd"],
  ["jobs, added one by one", "Redis", "redis", "jobs, added one", "BullMQ"],
  ["jobs, added one by one", "PostgreSQL", "postgres", "jobs, added one", "pg-boss"],
  ["sagas of three steps", "PostgreSQL", "saga", "256 callers", "DBOS"],
  ["jobs, added in bulk", "PostgreSQL", "postgres", "jobs, added in bulk", "pg-boss"],
  ["a rate limit for each user", "Redis", "redis", "a limit for each", FLEXIBLE],
  ["a lock for each caller", "Redis", "redis", "a lock for each", "redlock"],
  timeOf("of a rate limit", "`limit.allow`", "Redis", FLEXIBLE),
  timeOf("to add a job", "`queue.add`", "PostgreSQL", "pg-boss"),
];

const BESIDE_PEERS: readonly Comparison[] = [
  ...IN_README,
  ["jobs, added in bulk", "Redis", "redis", "jobs, added in bulk", "BullMQ"],
  ["jobs, from 8 processes", "Redis", "redis-8", "jobs, added one", "BullMQ"],
  ["jobs, from 8 processes", "PostgreSQL", "postgres-8", "jobs, added one", "pg-boss"],
  ["rate limits, from 8 processes", "Redis", "redis-8", "a limit for each", FLEXIBLE],
  ["one hot lock", "Redis", "redis", "one hot lock", "redlock"],
  ["time of a single saga", "PostgreSQL", "saga", "one run from start", "DBOS"],
  timeOf("to add a job", "`queue.add`", "Redis", "BullMQ"),
  timeOf("of a free lock", "a free lock", "Redis", "redlock"),
];

export function writePages(results: Results): void {
  for (const path of PAGES.map((page) => join(ROOT, page)))
    writeFileSync(path, render(readFileSync(path, "utf8"), results));
}

/** Returns `page` with new contents in all its blocks. */
export function render(page: string, results: Results): string {
  return page.replaceAll(BLOCK, (_, begin: string, names?: string, peer?: string) => {
    const rows = peer === undefined ? IN_README : BESIDE_PEERS.filter((row) => row[4] === peer);
    const content =
      names === undefined
        ? comparison(rows, results)
        : names === "setup"
          ? setup(results)
          : figures(names.split(" "), results);
    return `${begin}${content}\n`;
  });
}

function outcomeOf(name: string, { benchmarks }: Results): Outcome {
  const outcome = benchmarks[name];
  if (outcome === undefined) throw new Error(`the results have no benchmark named ${name}`);
  return outcome;
}

/** Leaves out the columns that are empty in every line. */
function table(header: readonly string[], lines: readonly (readonly string[])[]): string {
  const used = [...header.keys()].filter((at) => lines.some((line) => line[at]));
  return [header, header.map(() => "---"), ...lines]
    .map((line) => `| ${used.map((at) => line[at] ?? "").join(" | ")} |`)
    .join("\n");
}

const amount = (value: number, unit: string): string =>
  `${formatNumber(value)}${unit === "/s" ? "" : " "}${unit}`;
const percent = (share: number): string => `${Math.round(100 * share)} %`;
const hasPeer = ({ peer }: Row): boolean => peer !== undefined;
const isBehind = (row: Row): boolean => ratioOf(row) < 1;

function verdict(row: Row): string {
  const { ours, limit, unit } = row;
  if (hasPeer(row)) {
    const ratio = `${isClose(row) ? "≈ " : ""}${formatNumber(ratioOf(row))}`;
    return isBehind(row) ? `**${ratio}, behind**` : ratio;
  }
  if (limit === undefined) return "";
  const target = `the target of ${amount(limit, unit)}`;
  return median(ours) > limit ? `**misses ${target}**` : `meets ${target}`;
}

function figures(names: readonly string[], results: Results): string {
  const rows = names.flatMap((name) => outcomeOf(name, results).rows);
  const lines = rows.map((row) => [
    row.what,
    amount(median(row.ours), row.unit),
    row.peerName ?? "",
    row.peer === undefined ? "" : amount(median(row.peer), row.unit),
    verdict(row),
    row.ours.length > 1 ? `${percent(noiseOf(row))} in ${row.ours.length}` : "",
  ]);
  const result = rows.some(hasPeer) ? "ratio" : "result";
  const header = [`\`npm run bench -- ${names.join(" ")}\``, "Quorate", "peer", "its figure"];
  const failures = names.flatMap((name) => {
    const { failure } = outcomeOf(name, results);
    return failure === undefined ? [] : `**\`${name}\` has no figures: ${failure}.**`;
  });
  const tables = rows.length > 0 ? [table([...header, result, "noise"], lines)] : [];
  return [...tables, ...failures].join("\n\n");
}

function comparison(comparisons: readonly Comparison[], results: Results): string {
  const lines = comparisons.map(([workload, backend, name, label, peerName]) => {
    const { rows, failure } = outcomeOf(name, results);
    const row = rows.find((each) => each.what.startsWith(label) && each.peerName === peerName);
    if (row?.peer === undefined) return [workload, backend, failure ?? "not measured", peerName];
    const unit = row.unit === "ms" ? "ms" : "/s";
    const [ours, peer] = [amount(median(row.ours), unit), amount(median(row.peer), unit)];
    return isBehind(row)
      ? [workload, backend, ours, peerName, `**${peer}**`]
      : [workload, backend, `**${ours}**`, peerName, peer];
  });
  return table(["workload", "backend", "Quorate", "peer", "its figure"], lines);
}

function setup(results: Results): string {
  const outcomes = Object.entries(results.benchmarks);
  const compared = outcomes.flatMap(([, { rows }]) => rows).filter(hasPeer);
  const noises = compared.map(noiseOf).filter((each) => !Number.isNaN(each));
  const minutes = outcomes.reduce((sum, [, { tookS }]) => sum + tookS, 0) / 60;
  const versions = Object.entries(results.versions).map((each) => each.join(" "));
  /** Lists the benchmarks for which `remarkOn` returns a text or true. */
  const exceptions = (title: string, remarkOn: (outcome: Outcome) => unknown): string[] => {
    const found = outcomes.flatMap(([name, outcome]) => {
      const remark = remarkOn(outcome);
      return typeof remark === "string" ? `\`${name}\` (${remark})` : remark ? `\`${name}\`` : [];
    });
    return found.length === 0 ? [] : [`**${title}:** ${found.join(", ")}`];
  };
  return [
    `**Run:** ${results.date} UTC, ${Math.round(minutes)} minutes`,
    `**Machine:** ${results.machine}`,
    `**Versions, as each reports it:** ${versions.join(", ")}`,
    `**Result:** Quorate is behind in ${compared.filter(isBehind).length} of ${compared.length} comparisons`,
    `**Noise:** ${percent(median(noises) || 0)} in the median row, and at most ${percent(Math.max(0, ...noises))}`,
    ...exceptions("Missing", ({ failure }) => failure),
    ...exceptions("Measured again later", ({ date }) => date !== results.date && date),
    ...exceptions("Measured with other settings", ({ options }) => options && `\`${options}\``),
    ...exceptions("Started on a busy machine, so not reliable", ({ busy }) => busy > BUSY_MAX),
  ]
    .map((line) => `- ${line}.`)
    .join("\n");
}
