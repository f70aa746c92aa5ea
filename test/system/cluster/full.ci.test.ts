/** Tests that a full cluster behaves the same after its leader has changed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { workOff } from "../../store/capacity/fillers.ts";
import { fill } from "../../store/capacity/small-store.ts";
import { ProcessCluster } from "./processes.ts";

test("[FULL-4] a full cluster drains under a new leader", { timeout: 240_000 }, async (t) => {
  const cluster = await ProcessCluster.start(3, { flags: ["--quota-bytes", "256k"] });
  t.after(() => cluster.close());
  const leader = await cluster.leader();
  await using q = await connect(cluster.url);
  const jobs = q.queue("jobs");
  const add = (): Promise<unknown> => jobs.add("x".repeat(500), { timeoutMs: 60_000 });
  const alarms = async (): Promise<readonly string[]> =>
    (await q.commitment.keyspace.call({ kind: "alarm", action: "get" })).alarms;
  const { length } = await fill(add);

  await leader.kill();
  // A full store drops the queue's history (HIS-8). That can make room for one more job.
  const late = await fill(add, 1);
  assert.ok(late.length <= 1, `the new leader accepted ${late.length} jobs`);
  assert.deepEqual(await alarms(), ["NOSPACE"]);
  assert.ok((await q.lock("report").tryRun(() => {})).ok);
  await workOff(length + late.length, (...all) => jobs.work(...all));
  assert.deepEqual(await alarms(), []);
  await add();
});
