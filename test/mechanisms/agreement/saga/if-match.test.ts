/** A decision with `ifMatch` applies only to the failure that the caller has seen. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, define, JobError, steps } from "../../../../src/sdk/index.ts";

test("[SAG-9] ifMatch keeps the skip of a failed step from skipping its compensation", async () => {
  await using q = await connect("memory:", { logger: { warn: () => {} } });
  const Order = define.saga("order");
  const runs = q.saga(Order);
  const fail = (): never => {
    throw new JobError("down", { retry: false });
  };
  await runs.start(null, { id: "a" });
  const healthy = (await runs.get("a"))?.etag;
  runs.work(
    steps(Order)
      .pivot("charge", { run: () => {} })
      .step("pack", { run: fail, compensate: fail }),
  );
  await runs.result("a");
  const seen = (await runs.get("a"))?.etag;
  assert.equal((await runs.compensate("a", { ifMatch: seen })).ok, true);
  await runs.result("a");
  for (const ifMatch of [healthy, seen]) {
    const late = await runs.skip("a", "pack", { ifMatch });
    assert.equal(!late.ok && late.reason, "changed");
  }
  const run = await runs.get("a");
  assert.equal(run?.steps[1]?.state, "compensation-failed");
  assert.equal((await runs.skip("a", "pack", { ifMatch: run.etag })).ok, true);
});
