/** Tests the repair of a member whose log or snapshot is corrupt, in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { segmentName, segmentNumbers } from "../../../src/store/driver/log.ts";
import { snapshotName, snapshotNames } from "../../../src/store/driver/snapshot-files.ts";
import { FaultFreeCluster, must, put } from "../../support/cluster/fault-free.ts";
import { type Node, recordOf } from "../../support/cluster/node.ts";
import type { Shape } from "../../support/cluster/run.ts";

const SHAPES: readonly Partial<Shape>[] = [
  { tailBytes: 1 << 20, snapshotLogBytes: 1 << 20 },
  { tailBytes: 1, chunkBytes: 1_000, snapshotLogBytes: 8 << 10 },
];

/** Returns a stopped cluster in which every member has 90 keys. */
async function populatedCluster(shape: Partial<Shape>): Promise<FaultFreeCluster> {
  const run = new FaultFreeCluster({ shape });
  for (let at = 0; at < 90; at++)
    await run.ok(await run.waitForLeader(), put(`key-${at}`, "v".repeat(150)));
  await run.until("the members converge", () => run.hasConverged());
  for (const node of run.nodes) node.crash();
  return run;
}

/** Returns the name of the newest non-empty segment and its number of used sectors. */
function usedSectors({ disk }: Node): { readonly name: string; readonly count: number } {
  const used = segmentNumbers(disk.names()).map((number) => {
    const bytes = disk.stable(segmentName(number));
    let count = bytes.length / 512;
    while (count > 0 && bytes.subarray((count - 1) * 512, count * 512).every((byte) => byte === 0))
      count--;
    return { name: segmentName(number), count };
  });
  return used.findLast(({ count }) => count > 0) ?? assert.fail("the log is empty");
}

function flipBit(node: Node, name: string, at: number): void {
  node.disk.damage(name, (bytes) => {
    bytes[at] = (bytes[at] ?? 0) ^ 0x40;
  });
}

/** Starts all members and waits until the corrupt member has the same state as the others. */
async function waitForRepair(run: FaultFreeCluster, victim: Node, keys: number): Promise<void> {
  for (const node of run.nodes) if (node.incarnation === undefined) node.start();
  await run.waitForLeader();
  await run.until("the repair ends", () => victim.driver?.memberState().isRepairing === false);
  await run.until(
    "the repaired member has all keys",
    () => victim.driver?.status().keys === keys && run.hasConverged(),
  );
  await run.checkSameState();
  await run.until("repair.json is deleted", () => !victim.disk.names().includes("repair.json"));
  assert.ok(!must(victim.driver).status().alarms.includes("CORRUPT"));
}

test("[REP-14] a member with corruption in the middle of its log recovers from its peers and keeps the corrupt file", async () => {
  for (const shape of SHAPES) {
    const began = await populatedCluster(shape);
    const { count } = usedSectors(began.nodes[2] as Node);
    for (const sector of [0, 1, Math.floor(count / 2), count - 4]) {
      const run = await populatedCluster(shape);
      const victim = run.nodes[2] as Node;
      const { name } = usedSectors(victim);
      flipBit(victim, name, sector * 512 + 88);
      await waitForRepair(run, victim, 90);
      assert.ok(victim.disk.names().includes(`${name}.damaged`), victim.disk.names().join());
      // Stop another member, so that the quorum needs the repaired member.
      (run.nodes[0] as Node).crash();
      await run.ok(await run.waitForLeader(run.nodes[0]), put("goes-on"));
      victim.crash();
      victim.start();
      await run.until("the repaired member recovers", () => victim.driver?.status().keys === 91);
    }
  }
});

test("[REP-14] a member with a corrupt snapshot restores its state from its peers", async () => {
  const run = await populatedCluster(SHAPES[1] ?? {});
  const victim = run.nodes[1] as Node;
  const [snapshot = ""] = snapshotNames(victim.disk.names());
  flipBit(victim, snapshot, 3_000);
  await waitForRepair(run, victim, 90);
  assert.ok(victim.disk.names().includes(`${snapshot}.damaged`));
});

test("[REP-14] the first member of a grown cluster is repaired although it lost the entries that added the others", async () => {
  const run = new FaultFreeCluster({ members: 1, shape: SHAPES[0] ?? {} });
  const first = await run.waitForLeader();
  const { clusterId } = must(first.driver).status();
  for (let at = 0; at < 20; at++) await run.ok(first, put(`key-${at}`, "v".repeat(150)));
  for (const id of [2, 3]) {
    run.add(id, undefined, clusterId).start();
    await run.retryCommand({ kind: "add", member: recordOf(id) });
    await run.retryCommand({ kind: "promote", id });
  }
  for (let at = 20; at < 40; at++) await run.ok(first, put(`key-${at}`, "v".repeat(150)));
  await run.until("the members converge", () => run.hasConverged());
  first.crash();
  flipBit(first, segmentName(1), 600);
  await waitForRepair(run, first, 40);
});

test("[REP-14] a repair resumes after a power cut", async () => {
  for (let moment = 1; moment < 60; moment += 3) {
    const run = await populatedCluster(SHAPES[moment % 2] ?? {});
    const victim = run.nodes[2] as Node;
    flipBit(victim, usedSectors(victim).name, 600);
    for (const node of run.nodes) node.start();
    await run.pass(moment * 4);
    victim.crash();
    await run.pass(1_000);
    await waitForRepair(run, victim, 90);
  }
});

test("[REP-22] no leader is elected if every copy of an acknowledged entry is corrupt", async () => {
  const run = new FaultFreeCluster();
  const leader = await run.waitForLeader();
  const [behind, other] = run.others(leader) as [Node, Node];
  await run.ok(leader, put("a"));
  behind.crash();
  for (let at = 0; at < 20; at++)
    await run.ok(await run.waitForLeader(behind), put(`late-${at}`, "v".repeat(300)));
  // Restart both members, so that each logs a record for a new term. Those records will not be
  // corrupted, so each member can still tell how long its log was.
  for (const node of [leader, other]) node.crash();
  for (const node of [leader, other]) node.start();
  await run.ok(await run.waitForLeader(behind), put("last"));
  for (const node of [leader, other]) node.crash();
  for (const node of [leader, other]) flipBit(node, segmentName(1), 1_112);
  for (const node of run.nodes) node.start();
  await run.pass(10_000);
  assert.equal(
    run.leader(),
    undefined,
    "a member that lacks acknowledged entries must not become leader",
  );
  assert.ok([leader, other].every(({ driver }) => driver?.memberState().isRepairing === true));
});

test("[REP-22] two corrupt members are repaired from the one intact member", async () => {
  const run = await populatedCluster(SHAPES[0] ?? {});
  const [one, two] = run.nodes as [Node, Node];
  for (const node of [one, two]) flipBit(node, usedSectors(node).name, 600);
  for (const node of run.nodes) node.start();
  await waitForRepair(run, one, 90);
  await waitForRepair(run, two, 90);
});

test("[REP-23] a member whose last record is corrupt refuses to start, and the others keep serving", async () => {
  const run = await populatedCluster(SHAPES[0] ?? {});
  const victim = run.nodes[2] as Node;
  const { name, count } = usedSectors(victim);
  victim.corruption = "damaged";
  flipBit(victim, name, (count - 1) * 512 + 40);
  for (const node of run.nodes) node.start();
  await run.until("the member fails to start", () => victim.failure !== undefined);
  assert.match(victim.failure ?? "", /remove this member.*empty directory/i);
  assert.ok(!victim.disk.names().includes("repair.json"), "no repair must have started");
  await run.ok(await run.waitForLeader(), put("goes-on"));
});

test("[REP-23] if both the snapshot and the last record are corrupt, the error says to replace the member", async () => {
  const run = await populatedCluster(SHAPES[1] ?? {});
  const victim = run.nodes[2] as Node;
  const { name, count } = usedSectors(victim);
  const [snapshot = ""] = snapshotNames(victim.disk.names());
  victim.corruption = "damaged";
  flipBit(victim, name, (count - 1) * 512 + 40);
  flipBit(victim, snapshot, 3_000);
  for (const node of run.nodes) node.start();
  await run.until("the member fails to start", () => victim.failure !== undefined);
  assert.match(victim.failure ?? "", /snapshot.*remove this member.*empty directory/i);
});

test("[REP-23] the only member of a cluster refuses to start with a corrupt log", async () => {
  const run = new FaultFreeCluster({ members: 1 });
  for (let at = 0; at < 20; at++)
    await run.ok(await run.waitForLeader(), { kind: "put", key: utf8(`k${at}`), value: utf8("v") });
  const [node] = run.nodes as [Node];
  node.crash();
  node.corruption = "damaged";
  flipBit(node, segmentName(1), 600);
  node.start();
  await run.until("the member fails to start", () => node.failure !== undefined);
  assert.match(node.failure ?? "", /remedy|remove|restore|sector/i);
  assert.ok(!node.disk.names().includes("repair.json"), "no repair must have started");
});

for (const chunkBytes of [64, 1 << 20])
  test(`[REP-29] a leader replaces a damaged snapshot that it sends in chunks of ${chunkBytes} bytes`, async () => {
    const run = new FaultFreeCluster({
      shape: { tailBytes: 1, snapshotLogBytes: 1 << 20, chunkBytes },
    });
    const leader = await run.waitForLeader();
    const member = run.others(leader)[0] ?? assert.fail();
    await run.pass(300);
    run.network.cut.add(`${leader.id}>${member.id}`);
    for (let at = 0; at < 10; at++) await run.ok(leader, put("a"));
    run.network.cut.clear();
    const name = snapshotName(must(leader.driver).status().commitIndex);
    await run.until("the leader has a snapshot", () => leader.disk.names().includes(name));
    leader.disk.damage(name, (bytes) => bytes.fill(255, 20, 24));
    await run.until("the member catches up", () => run.hasConverged());
    for (const { warnings } of [leader, member]) assert.match(warnings.join(), /does not verify/);
    assert.equal(leader.warnings.length, 1);
    await run.checkSameState();
  });
