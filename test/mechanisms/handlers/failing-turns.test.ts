import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { wrapped } from "../../support/wrapped.ts";

test("[WRK-4] a worker whose turns fail still starts the jobs that it holds", async () => {
  await using q = await connect("memory:");
  await q.queue("jobs").addMany([{ payload: 1 }, { payload: 2 }]);
  const started: unknown[] = [];
  let turnsFail = false;
  const on = wrapped(q, (inner) => ({
    run: (procedure, args, options) =>
      turnsFail && options?.priority !== "renew"
        ? Promise.reject(fail("TIMEOUT", { object: "test", what: "got no reply", remedy: "" }))
        : inner.run(procedure, args, options),
  }));
  const handler = ({ payload }: { readonly payload: unknown }): void => {
    turnsFail = started.push(payload) === 1;
    // This uses up the slice, so that a turn comes before the second job.
    if (turnsFail) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 55);
  };
  queue(on, "jobs").work(handler, { concurrency: 2 });
  try {
    await until(
      () => started.length === 2,
      () => "the second job starts",
      30_000,
    );
  } finally {
    turnsFail = false;
  }
  assert.deepEqual(started, [1, 2]);
});
