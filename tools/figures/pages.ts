/**
 * Writes the stored results into the pages. A page has blocks that begin with `<!-- figures: … -->`
 * and end with `<!-- /figures -->`. The first comment names benchmarks, or says `setup`. Without a
 * name, the block is the short comparison of the README. `<!-- figures beside PEER -->` begins such
 * a comparison with one peer. A benchmark without stored results is left out.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BESIDE_PEERS, type Comparison, IN_README } from "./comparisons.ts";
import { type Outcome, type Results, ROOT } from "./results.ts";
import { formatNumber, isTie, median, noiseOf, ratioOf, type Row } from "./rows.ts";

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
    return content === "" ? begin : `${begin}${content}\n`;
  });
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
const isAhead = (row: Row): boolean => !isTie(row) && ratioOf(row) > 1;
const isBehind = (row: Row): boolean => !isTie(row) && ratioOf(row) < 1;

function verdict(row: Row): string {
  const { ours, limit, unit } = row;
  if (hasPeer(row)) {
    const ratio = formatNumber(ratioOf(row));
    if (isTie(row)) return `${ratio}, a tie`;
    return isBehind(row) ? `**${ratio}, behind**` : ratio;
  }
  if (limit === undefined) return "";
  const target = `the target of ${amount(limit, unit)}`;
  return median(ours) > limit ? `**misses ${target}**` : `meets ${target}`;
}

function figures(names: readonly string[], { benchmarks }: Results): string {
  const stored = names.filter((name) => name in benchmarks);
  const rows = stored.flatMap((name) => benchmarks[name]?.rows ?? []);
  const remarks = stored.flatMap((name) => benchmarks[name]?.retired ?? []);
  const failures = stored.flatMap((name) => {
    const failure = benchmarks[name]?.failure;
    return failure === undefined ? [] : `**\`${name}\` has no figures: ${failure}.**`;
  });
  const parts = [...remarks, ...figuresTable(stored, rows), ...detailsTable(rows), ...failures];
  return parts.join("\n\n");
}

function figuresTable(names: readonly string[], rows: readonly Row[]): string[] {
  if (rows.length === 0) return [];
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
  return [table([...header, result, "noise"], lines)];
}

/** Has a line for each side of each row, and a column for each kind of detail. */
function detailsTable(rows: readonly Row[]): string[] {
  const titleOf = ({ what, unit }: Row): string => (unit === "" ? what : `${what}, ${unit}`);
  const titles = [...new Set(rows.flatMap(({ details = [] }) => details.map(titleOf)))];
  const cellsOf = ({ details = [] }: Row, side: "ours" | "peer"): string[] =>
    titles.map((title) => {
      const rounds = details.find((detail) => titleOf(detail) === title)?.[side];
      return rounds === undefined ? "" : formatNumber(median(rounds));
    });

  const detailed = rows.filter(({ details = [] }) => details.length > 0);
  const lines: string[][] = [];
  for (const [at, row] of detailed.entries()) {
    if (row.what !== detailed[at - 1]?.what)
      lines.push([row.what.replace(/: p\d+$/, ""), "Quorate", ...cellsOf(row, "ours")]);
    if (row.peerName !== undefined) lines.push(["", row.peerName, ...cellsOf(row, "peer")]);
  }
  return lines.length === 0 ? [] : [table(["for each call", "product", ...titles], lines)];
}

function comparison(comparisons: readonly Comparison[], { benchmarks }: Results): string {
  const lines = comparisons.flatMap(([workload, backend, name, label, peerName]) => {
    const outcome = benchmarks[name];
    if (outcome === undefined) return [];
    const { rows, failure = "not measured" } = outcome;
    const row = rows.find((each) => each.what.startsWith(label) && each.peerName === peerName);
    if (row?.peer === undefined) return [[workload, backend, failure, peerName]];
    const cellOf = (rounds: readonly number[], isBetter: boolean): string => {
      const text = amount(median(rounds), row.unit === "ms" ? "ms" : "/s");
      return isBetter ? `**${text}**` : text;
    };
    const peer = cellOf(row.peer, isBehind(row)) + (isTie(row) ? ", a tie" : "");
    return [[workload, backend, cellOf(row.ours, isAhead(row)), peerName, peer]];
  });
  return table(["workload", "backend", "Quorate", "peer", "its figure"], lines);
}

function setup(results: Results): string {
  const outcomes = Object.entries(results.benchmarks);
  const compared = outcomes.flatMap(([, { rows }]) => rows).filter(hasPeer);
  const count = (test: (row: Row) => boolean): number => compared.filter(test).length;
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
    `**Result:** of ${compared.length} comparisons, Quorate is ahead in ${count(isAhead)}, ties in ${count(isTie)} and is behind in ${count(isBehind)}`,
    `**Noise:** ${percent(median(noises) || 0)} in the median row, and at most ${percent(Math.max(0, ...noises))}`,
    ...exceptions("Missing", ({ failure }) => failure),
    ...exceptions("Measured again later", ({ date }) => date !== results.date && date),
    ...exceptions("Measured with other settings", ({ options }) => options && `\`${options}\``),
    ...exceptions("Started on a busy machine, so not reliable", ({ busy }) => busy > BUSY_MAX),
  ]
    .map((line) => `- ${line}.`)
    .join("\n");
}
