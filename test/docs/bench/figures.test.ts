/** Tests the tables that the pages get from the stored results of `npm run bench -- all`. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { PAGES, render, writePages } from "../../../tools/figures/pages.ts";
import { type Outcome, readResults, ROOT } from "../../../tools/figures/results.ts";

const read = (page: string): string => readFileSync(join(ROOT, page), "utf8");

test("[BENCH-6] the pages show the stored results, and leave no benchmark out", () => {
  const results = readResults();
  if (process.env["QUORATE_REWRITE"] === "1") writePages(results);
  for (const page of PAGES)
    assert.equal(read(page), render(read(page), results), `${page} needs --rewrite`);
  const blocks = PAGES.flatMap((page) => read(page).match(/(?<=<!-- figures: ).*(?= -->)/g) ?? []);
  const shown = blocks.flatMap((names) => names.split(" "));
  assert.deepEqual(shown.sort(), [...Object.keys(results.benchmarks), "setup"].sort());
  for (const page of PAGES) assert.doesNotMatch(read(page), /\| not measured \|/);
});

function pageOf(block: string, outcome: Partial<Outcome>): string {
  const benchmarks = { a: { date: "Monday", tookS: 1, busy: 0, rows: [], ...outcome } };
  const page = `<!-- figures: ${block} -->\nstale\n<!-- /figures -->`;
  return render(page, { date: "Monday", machine: "", versions: {}, benchmarks });
}

test("[BENCH-6] a row is marked if its rate is lower, or its time is longer", () => {
  const [less, more, peerName] = [[9, 11], [20, 20], "p"];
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
    "| close | 25 ms | p | 20 ms | **≈ 0.8, behind** | 120 % in 2 |",
    "| large | 3 kB |  |  | **misses the target of 2 kB** |  |",
  ]);
  assert.match(pageOf("setup", { rows }), /behind in 2 of 4 comparisons/);
});

test("[BENCH-7] the page names a benchmark that failed, ran later or ran in other conditions", () => {
  assert.doesNotMatch(pageOf("setup", {}), /`a`/);
  assert.match(pageOf("a", { failure: "it hung" }), /`a` has no figures: it hung/);
  assert.match(pageOf("setup", { failure: "it hung" }), /Missing:\*\* `a` \(it hung\)/);
  assert.match(pageOf("setup", { date: "Friday" }), /later:\*\* `a` \(Friday\)/);
  assert.match(pageOf("setup", { options: "--rounds 1" }), /settings:\*\* `a` \(`--rounds 1`\)/);
  assert.match(pageOf("setup", { busy: 0.9 }), /busy machine.* `a`/);
});
