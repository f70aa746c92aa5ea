/** Kills, pauses and restarts member processes. A client must notice nothing but a delay. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { ProcessCluster, type Process } from "./processes.ts";
import { Workload } from "./workload.ts";

describe("failover", { timeout: 720_000 }, () => {
  const cluster = ProcessCluster.forSuite();

  test("[CLS-1] sessions, locks, watches and acknowledged writes survive when the leader is killed", async () => {
    await Workload.run(cluster.url, async (work) => {
      const leader = await cluster.leader();
      await leader.kill();
      await work.waitForWrites(50);
      await leader.start();
      await work.waitForWrites(20);
    });
  });

  test("[CLS-2] a paused leader is replaced, and sessions, locks and watches survive", async () => {
    await Workload.run(cluster.url, async (work) => {
      const leader = await cluster.leader();
      leader.signal("SIGSTOP");
      await work.waitForWrites(50);
      const others = cluster.members.filter((each) => each !== leader);
      const next = await cluster.leader(others);
      leader.signal("SIGCONT");
      await work.waitForWrites(20);
      assert.notEqual(next, leader);
      await cluster.leader();
    });
  });

  test("[CLS-3] a client keeps its lock, leadership and watch through a rolling restart", async () => {
    await Workload.run(cluster.url, async (work) => {
      for (const member of cluster.members) {
        member.signal("SIGTERM");
        await member.ended();
        assert.equal(member.exitCode, 0, member.output);
        await work.waitForWrites(20);
        await member.start();
        await cluster.leader();
        await work.waitForWrites(20);
      }
    });
  });

  test("[CLS-4] a client configured with one member fails over when that member is killed", async () => {
    const [first] = cluster.members as [Process, Process, Process];
    await Workload.run(`quorate://${first.client}`, async (work) => {
      await first.kill();
      await work.waitForWrites(50);
      await first.start();
      await cluster.leader();
    });
  });

  test("[CLS-5] a client can connect through any single member, including a follower", async () => {
    for (const { client } of cluster.members) {
      await using q = await connect(`quorate://${client}`);
      const held = await q.lock(`by way of ${client}`).acquire();
      assert.ok(held.token > 0);
      await held.release();
    }
  });
});
