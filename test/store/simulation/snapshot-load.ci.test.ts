/** Tests a member that has freed its old state and is still loading a received snapshot. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { stateSum } from "../../../src/testing/simulator/state-checksum.ts";
import { FaultFreeCluster, must, put } from "../../support/cluster/fault-free.ts";
import type { Shape } from "../../support/cluster/run.ts";

/**
 * Returns during the load, which is stalled until `resumeLoad`. A backup of the old state is
 * stalled until `resumeBackup`.
 */
async function startLoad(shape: Partial<Shape> = {}, value = "x") {
  const run = new FaultFreeCluster({
    shape: { tailBytes: 1, snapshotLogBytes: 1 << 30, ...shape },
  });
  const leader = await run.waitForLeader();
  const member = run.others(leader)[0] ?? assert.fail();
  const loads: (() => void)[] = [];
  const mount = member.disk.mount.bind(member.disk);
  member.disk.mount = (clock) => {
    const disk = mount(clock);
    const open: typeof disk.open = async (name, options) => {
      if (isLagging && member.isUp && name.endsWith(".snap"))
        await new Promise<void>((resolve) => loads.push(resolve));
      return disk.open(name, options);
    };
    return { ...disk, open };
  };
  let isLagging = false;
  member.kill();
  member.start();
  await run.ok(leader, put("a", value));
  await run.until("the member has the key", () => run.hasConverged());
  const driver = must(member.driver);
  const before = driver.status();
  let resumeBackup = (): void => {};
  const backup = driver.snapshot(() => new Promise((resolve) => (resumeBackup = resolve)));
  run.network.cut.add(`${leader.id}>${member.id}`);
  isLagging = true;
  for (let at = 0; at < 30; at++) await run.ok(leader, put("a", value));
  run.network.cut.clear();
  await run.until("the load begins", () => loads.length > 0);
  const resumeLoad = loads[0] ?? assert.fail();
  return { run, leader, member, driver, before, backup, resumeBackup, resumeLoad };
}

test("[REP-28] a read and a backup during the load wait for the new state", async () => {
  const { run, leader, driver, resumeLoad } = await startLoad();
  const checksum = stateSum(driver);
  resumeLoad();
  assert.deepEqual(
    await run.send(driver, { kind: "hash" }),
    await run.ok(leader, { kind: "hash" }),
  );
  assert.equal(await checksum, await stateSum(driver));
});

test("[REP-28] a stalled backup of the old state fails, and does not delay the load", async () => {
  const { run, backup, resumeBackup, resumeLoad } = await startLoad();
  resumeLoad();
  await run.until("the member has loaded the snapshot", () => run.hasConverged());
  resumeBackup();
  await assert.rejects(backup, { code: "UNAVAILABLE" });
});

test("[REP-28] a member takes entries and the leader's time only after a long load", async () => {
  const { run, leader, member, driver, resumeLoad } = await startLoad({ tailBytes: 200 });
  const last = member.raft?.log.last;
  await run.ok(leader, put("b"));
  await run.pass(5_000);
  assert.equal(member.raft?.log.last, last);
  resumeLoad();
  await run.pass(1_000);
  assert.equal(driver.status().keys, 2);
  assert.ok(must(leader.driver).status().time - driver.status().time < 100);
  await run.checkSameState();
});

test("[REP-28] the leader keeps a backlog that takes several round trips to send", async () => {
  const raft = { appendBytesMax: 200, inflightMessagesMax: 1 };
  const { run, leader, resumeLoad } = await startLoad({ tailBytes: 1_000, raft }, "x".repeat(100));
  for (let at = 0; at < 60; at++) await run.ok(leader, put("b"));
  resumeLoad();
  for (let at = 0; at < 30; at++) await run.ok(leader, put("b"));
  await run.until("the member catches up without a second load", () => run.hasConverged());
});

test("[REP-28] the leader keeps the entry that tells a restarted member the time", async () => {
  const { run, leader, member, resumeLoad } = await startLoad();
  const third = run.others(leader).find((each) => each !== member) ?? assert.fail();
  const { log } = leader.raft ?? assert.fail();
  const { last } = log;
  third.kill();
  await run.pass(100);
  third.start();
  await run.pass(2_000);
  third.kill();
  third.start();
  await run.until("the leader has logged the time", () => log.commit > last);
  resumeLoad();
  await run.until("the member catches up without a second load", () => run.hasConverged());
});

test("[REP-28] a hand-over to a loading member fails, and the leader continues", async () => {
  const { run, leader, member } = await startLoad();
  assert.equal((await run.runCommand({ kind: "transfer", to: member.id })).ok, false);
  await run.ok(leader, put("b"));
});

test("[REP-28] a loading member votes, but neither campaigns nor stores entries", async () => {
  const { run, leader, member, resumeLoad } = await startLoad({ tailBytes: 200 });
  const last = member.raft?.log.last;
  leader.crash();
  await run.until("another member leads", () => run.leader() !== undefined);
  const next = run.leader() ?? assert.fail();
  assert.notEqual(next.id, member.id);
  await run.pass(2_000);
  assert.deepEqual([next.isLeading, member.raft?.log.last], [true, last]);
  resumeLoad();
  await run.ok(await run.waitForLeader(), put("b"));
});

test("[REP-28] a loading member reports its earlier size and alarms", async () => {
  const { driver, before } = await startLoad({ quotaBytes: 10_000 }, "x".repeat(8_350));
  const { keys, bytes, alarms } = driver.status();
  assert.deepEqual([keys, bytes, alarms], [1, before.bytes, ["NOSPACE"]]);
  assert.ok(driver.memberState().awaitsSnapshot);
});

test("[REP-28] a member that closes during the load starts from the snapshot", async () => {
  const { run, member, driver, resumeLoad } = await startLoad();
  let isClosed = false;
  void driver.close().then(() => (isClosed = true));
  resumeLoad();
  await run.until("the member has closed", () => isClosed);
  member.crash();
  member.start();
  await run.until("the member has the key", () => member.driver?.status().keys === 1);
});
