/** Runs every example for a few seconds. The short tier has the first run of `payments`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";
import { examples, resultOf, run, testBriefly, testUnsafe } from "./run.ts";

for (const name of examples) if (name !== "payments") testBriefly(name);

testUnsafe("payments");

test("[EXA-3] the runner lists the examples and exits with 2 on invalid arguments", () => {
  for (const args of [[], ["--help"], ["nothing"]]) {
    const { output } = run(...args);
    for (const name of examples) assert.match(output, new RegExp(`examples.*\\b${name}\\b`, "i"));
  }
  assert.deepEqual(
    [run("nothing"), run(), run("payments", "--seconds", "0")].map(({ status }) => status),
    [2, 2, 2],
  );
});

for (const name of ["payments", "summaries"]) {
  const title = `[EXA-1] ${name} keeps its invariant while PostgreSQL crashes and commits are interrupted`;
  test(title, { skip: postgresMissing }, () => {
    const found = run(name, "--backend", "postgres", "--seconds", "4", "--kill-every-ms", "1000");
    assert.equal(found.status, 0, found.output);
    assert.ok(resultOf(found).operations > 0, found.output);
  });
}
