/** Tests the tables that the pages get from the stored results of `npm run bench -- all`. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { PAGES, render, writePages } from "../../../tools/figures/pages.ts";
import { type Outcome, readResults, ROOT } from "../../../tools/figures/results.ts";
import { isTie } from "../../../tools/figures/rows.ts";

const read = (page: string): string => readFileSync(join(ROOT, page), "utf8");

test("[BENCH-6] the pages show the stored results, and leave no benchmark out", () => {
  const results = readResults();
  if (process.env["QUORATE_REWRITE"] === "1") writePages(results);
  for (const page of PAGES)
    assert.equal(read(page), render(read(page), results), `${page} needs --rewrite`);
  const blocks = PAGES.flatMap((page) => read(page).match(/(?<=<!-- figures: ).*(?= -->)/g) ?? []);
  const shown = blocks.flatMap((names) => names.split(" "));
  for (const name of [...Object.keys(results.benchmarks), "setup"])
    assert.equal(shown.filter((each) => each === name).length, 1, `${name} must be shown once`);
  for (const page of PAGES) assert.doesNotMatch(read(page), /\| not measured \|/);
});

function pageOf(block: string, outcome: Partial<Outcome>): string {
  const benchmarks = { a: { date: "Monday", tookS: 1, busy: 0, rows: [], ...outcome } };
  const page = `<!-- figures: ${block} -->\nstale\n<!-- /figures -->`;
  return render(page, { date: "Monday", machine: "", versions: {}, benchmarks });
}

test("[BENCH-6] a row is marked if its rate is lower, or its time is longer", () => {
  const less = [9, 11];
  const more = [20, 20];
  const peerName = "p";
  const rows = [
    { what: "slow", unit: "/s", ours: less, peerName, peer: more },
    { what: "fast", unit: "jobs/s", ours: more, peerName, peer: less },
    { what: "early", unit: "ms", ours: less, peerName, peer: more },
    { what: "close", unit: "ms", ours: [10, 40], peerName, peer: more },
    { what: "large", unit: "kB", ours: [3], limit: 2 },
  ];
  assert.deepEqual(pageOf("a", { rows }).split("\n").slice(3, -1), [
    "| slow | 10/s | p | 20/s | **0.5, behind** | 20 % in 2 |",
    "| fast | 20 jobs/s | p | 10 jobs/s | 2 | 20 % in 2 |",
    "| early | 10 ms | p | 20 ms | 2 | 20 % in 2 |",
    "| close | 25 ms | p | 20 ms | 0.8, a tie | 120 % in 2 |",
    "| large | 3 kB |  |  | **misses the target of 2 kB** |  |",
  ]);
  assert.match(
    pageOf("setup", { rows }),
    /of 4 comparisons, Quorate is ahead in 2, ties in 1 and is behind in 1/,
  );
});

test("[BENCH-6] a difference within the noise is a tie, but one slow round hides no large gap", () => {
  const rowOf = (ours: number[], peer: number[]) => ({ what: "", unit: "ms", ours, peer });
  assert.ok(isTie(rowOf([8, 10, 11], [12, 12, 12])));
  assert.ok(!isTie(rowOf([10, 10, 11], [12, 12, 12])));
  assert.ok(!isTie(rowOf([50, 60, 120], [4, 5, 6])));
});

test("[BENCH-6] a benchmark without stored results is left out, and a retired one says so", () => {
  assert.equal(pageOf("b", {}), "<!-- figures: b -->\n<!-- /figures -->");
  const rows = [{ what: "size", unit: "kB", ours: [3] }];
  assert.match(pageOf("a b", { rows, retired: "Old." }), /\nOld\.\n\n\| `npm run bench -- a` /);
});

test("[BENCH-6] the details of a row show Quorate once, and then each peer", () => {
  const rowBeside = (peerName: string, cpu: number) => ({
    what: "add: p50",
    unit: "ms",
    ours: [1],
    peerName,
    peer: [2],
    details: [{ what: "CPU", unit: "µs", ours: [10, 30], peer: [cpu] }],
  });
  const rows = [rowBeside("p", 5), rowBeside("q", 7)];
  assert.deepEqual(pageOf("a", { rows }).split("\n").slice(-6, -1), [
    "| for each call | product | CPU, µs |",
    "| --- | --- | --- |",
    "| add | Quorate | 20 |",
    "|  | p | 5 |",
    "|  | q | 7 |",
  ]);
});

test("[BENCH-7] the page names a benchmark that failed, ran later or ran in other conditions", () => {
  assert.doesNotMatch(pageOf("setup", {}), /`a`/);
  assert.match(pageOf("a", { failure: "it hung" }), /`a` has no figures: it hung/);
  assert.match(pageOf("setup", { failure: "it hung" }), /Missing:\*\* `a` \(it hung\)/);
  assert.match(pageOf("setup", { date: "Friday" }), /later:\*\* `a` \(Friday\)/);
  assert.match(pageOf("setup", { options: "--rounds 1" }), /settings:\*\* `a` \(`--rounds 1`\)/);
  assert.match(pageOf("setup", { busy: 0.9 }), /busy machine.* `a`/);
});
