/** Tests when a member ends the streams that require a leader, on a simulated cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaderGuard } from "../../src/server/grpc/leader-guard.ts";
import { FaultFreeCluster, must } from "../support/cluster/fault-free.ts";
import { ELECTION_MS, type Node } from "../support/cluster/node.ts";
import { Incarnation } from "../support/cluster/scheduler.ts";

test("[CLS-6] a stream with hasleader survives an election, but not the loss of the quorum", async () => {
  const run = new FaultFreeCluster();
  const first = await run.waitForLeader();
  const [survivor, other] = run.others(first) as [Node, Node];
  const clock = new Incarnation(run.scheduler, 1, 0);
  const guards = [survivor, other].map(
    ({ driver }) => new LeaderGuard(must(driver), clock, ELECTION_MS),
  );
  await run.until("both followers know the leader", () => guards.every(({ refusal }) => !refusal));
  const ended = new Set<LeaderGuard>();
  for (const guard of guards) guard.add({ end: () => void ended.add(guard) });

  first.crash();
  await run.until("a follower has no leader", () => guards.some(({ refusal }) => refusal));
  await run.waitForLeader(first);
  await run.pass(10 * ELECTION_MS);
  assert.equal(ended.size, 0);

  other.crash();
  await run.until("the stream ends", () => ended.has(guards[0] as LeaderGuard));
});
