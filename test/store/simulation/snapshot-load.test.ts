/** Tests a member that has freed its old state and is still loading a received snapshot. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { stateSum } from "../../../src/testing/simulator/state-checksum.ts";
import { FaultFreeCluster, must, put } from "../../support/cluster/fault-free.ts";

/** Returns during the load. A backup of the old state is stalled until `resumeBackup`. */
async function startLoad() {
  const run = new FaultFreeCluster({ shape: { tailBytes: 1, snapshotLogBytes: 1 << 20 } });
  const leader = await run.waitForLeader();
  const member = run.others(leader)[0] ?? assert.fail();
  const driver = must(member.driver);
  await run.ok(leader, put("a"));
  await run.until("the member has the key", () => driver.status().keys === 1);
  let resumeBackup = (): void => {};
  const backup = driver.snapshot(() => new Promise((resolve) => (resumeBackup = resolve)));
  run.network.cut.add(`${leader.id}>${member.id}`);
  for (let at = 0; at < 30; at++) await run.ok(leader, put("a", `${at}`));
  member.disk.slowMs = 50;
  run.network.cut.clear();
  await run.until("the member frees its old state", () => driver.status().keys === 0);
  return { run, leader, member, driver, backup, resumeBackup };
}

test("[REP-28] a read and a backup during the load wait for the new state", async () => {
  const { run, leader, driver } = await startLoad();
  const checksum = stateSum(driver);
  assert.deepEqual(
    await run.send(driver, { kind: "hash" }),
    await run.ok(leader, { kind: "hash" }),
  );
  assert.equal(await checksum, await stateSum(driver));
});

test("[REP-28] a stalled backup of the old state fails, and does not delay the load", async () => {
  const { run, driver, backup, resumeBackup } = await startLoad();
  await run.until("the member has loaded the snapshot", () => driver.status().keys === 1);
  resumeBackup();
  await assert.rejects(backup, { code: "UNAVAILABLE" });
});

test("[REP-28] entries that arrive during the load are applied after it", async () => {
  const { run, leader, driver } = await startLoad();
  await run.ok(leader, put("b"));
  await run.until("the member has both keys", () => driver.status().keys === 2);
  await run.checkSameState();
});

test("[REP-28] a member that closes during the load starts from the snapshot", async () => {
  const { run, member, driver } = await startLoad();
  let isClosed = false;
  void driver.close().then(() => (isClosed = true));
  await run.until("the member has closed", () => isClosed);
  member.crash();
  member.start();
  await run.until("the member has the key", () => member.driver?.status().keys === 1);
});
