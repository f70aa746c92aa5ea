/**
 * Runs every example on one backend. The examples take turns on the four backends. Only a run of 60 s
 * has pauses and outages. With `--effort 6`, every example gets such a run.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { isFull } from "../../support/effort.ts";
import { examples, meshOf, resultOf, run } from "./run.ts";

const BACKENDS = ["cluster", "postgres", undefined, "redis"];
/** These always run for 60 s. They cover each backend, both kinds of mesh, and `MUST_HAPPEN`. */
const ALWAYS_LONG = ["cart", "chunks", "payments", "search", "ticketing", "wordcount"];
/** The counts that must not be 0, and the rule that says so. */
const MUST_HAPPEN: Record<string, readonly [rule: string, ...counts: string[]]> = {
  chunks: [
    "[EXA-8] ",
    "foldersDeleted",
    "bytesFlipped",
    "staleReplicas",
    "replicaRepairReadBytes",
    "fragmentRepairReadBytes",
  ],
  wordcount: ["[EXA-9] ", "foldersDeleted", "bytesFlipped", "recomputed", "backupsWon"],
};

function testKills(name: string, backend: string, skip: string | false): void {
  test(
    `[EXA-1] ${name} keeps its invariant while its processes are killed (${backend})`,
    { skip },
    () => {
      const found = run(name, "--seconds", "10", "--backend", backend);
      assert.equal(found.status, 0, found.output);
      const { operations, faults } = resultOf(found);
      assert.ok(Math.min(operations, faults.kills) > 0, found.output);
    },
  );
}

/** With `summaries` last, it runs on PostgreSQL, and `ALWAYS_LONG` covers each backend. */
const inTurns = [...examples.filter((name) => name !== "summaries"), "summaries"];

for (const [at, name] of inTurns.entries()) {
  const mesh = await meshOf(name);
  const backend = mesh === "alone" ? undefined : BACKENDS[at % BACKENDS.length];
  const skip = (backend === "postgres" && postgresMissing) || (backend === "redis" && redisMissing);
  if (!isFull && !ALWAYS_LONG.includes(name)) {
    // The CI tier has the short run on `file:`.
    if (backend !== undefined) testKills(name, backend, skip);
    continue;
  }
  const outages = mesh === "alone" ? [] : [`outages (${backend ?? "file:"})`];
  const others = [...(mesh === undefined ? [] : ["partitions"]), ...outages].join(" and ");
  const [rule = "", ...counts] = MUST_HAPPEN[name] ?? [];
  const title = `[EXA-4] ${rule}${mesh ? "[EXA-5] " : ""}${name} keeps its invariant through kills, pauses and ${others}`;
  test(title, { skip }, () => {
    const found = run(
      name,
      "--seconds",
      "60",
      ...(backend === undefined ? [] : ["--backend", backend]),
    );
    assert.equal(found.status, 0, found.output);
    const { operations, faults } = resultOf(found);
    assert.ok(Math.min(operations, faults.kills, faults.pauses) > 0, found.output);
    assert.equal(faults.outages > 0, mesh !== "alone", found.output);
    assert.equal(faults.partitions > 0, mesh !== undefined, found.output);
    for (const count of counts) assert.ok(Number(resultOf(found)[count]) > 0, found.output);
  });
}
