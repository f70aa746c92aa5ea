/** Delays each write to the disks of real servers by 1.5 s. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test, type TestContext } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { straceMissing } from "./chaos/faults.ts";
import { type Process, ProcessCluster, statusOf } from "./processes.ts";

const OPTIONS = { skip: straceMissing(), timeout: 480_000 };
const CALL = { timeoutMs: 120_000 };

async function start(t: TestContext, count: number) {
  const cluster = await ProcessCluster.start(count);
  const q = await connect(cluster.url);
  t.after(async () => {
    await cluster.close();
    await q.close();
  });
  await q.kv.put("k", "fast", CALL);
  return { cluster, q, leader: await cluster.leader() };
}

/** strace ends with the processes that it traces. */
async function slowDown(members: readonly Process[]): Promise<void> {
  const calls = "pwrite64,pwritev";
  const flags = ["-f", "-o", "/dev/null", "-e", `trace=${calls}`];
  const delay = ["-e", `inject=${calls}:delay_enter=1500000`];
  const attach = async ({ pid }: Process): Promise<void> => {
    const { stderr } = spawn("strace", [...flags, ...delay, "-p", String(pid)]);
    assert.match(String(await once(stderr, "data")), /attached/);
  };
  await Promise.all(members.map(attach));
}

const reportsSlowDisk = (member: Process): Promise<unknown> =>
  until(
    () => member.output.includes("the disk is slow"),
    () => member.output,
  );

test("[REP-27] a sole member with a slow disk keeps its term", OPTIONS, async (t) => {
  const { q, leader } = await start(t, 1);
  const before = await statusOf(leader);
  await slowDown([leader]);
  await q.kv.put("k", "slow", CALL);
  await reportsSlowDisk(leader);
  assert.deepEqual(await statusOf(leader), before);
});

test("[REP-27] with three slow disks, calls succeed and an election ends", OPTIONS, async (t) => {
  const { cluster, q, leader } = await start(t, 3);
  await slowDown(cluster.members);
  await q.kv.put("k", "slow", CALL);
  await Promise.all(cluster.members.map(reportsSlowDisk));
  await leader.kill();
  await q.kv.put("k", "after", CALL);
});

test("[REP-12] a leader with the only slow disk is replaced", OPTIONS, async (t) => {
  const { cluster, q, leader } = await start(t, 3);
  await slowDown([leader]);
  await q.kv.put("k", "slow", CALL);
  await until(
    async () => (await cluster.leader()) !== leader,
    () => leader.output,
  );
});
