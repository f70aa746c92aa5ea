/** Partitions member processes in one or both directions while a client keeps working. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { LinkRule } from "../../../src/cli/up/proxy/rules.ts";
import { ProcessCluster, statusOf, type Process } from "./processes.ts";
import { Workload } from "./workload.ts";

const HOLD: LinkRule = { kind: "hold" };

describe("partitions", { timeout: 720_000 }, () => {
  const cluster = ProcessCluster.forSuite({ linked: true });

  const others = (member: Process): readonly Process[] =>
    cluster.members.filter((each) => each !== member);

  for (const kind of ["hold", "swallow", "cut"] as const)
    test(`[CLS-19] a fully partitioned leader is replaced without data loss (${kind})`, async () => {
      await Workload.run(cluster.url, async (work) => {
        const leader = await cluster.leader();
        await cluster.links.ruleAllLinks(leader.name, { kind });
        await work.waitForWrites(50);
        assert.notEqual(await cluster.leader(others(leader)), leader);
        await cluster.links.heal();
        await cluster.leader();
        await work.waitForWrites(20);
      });
    });

  /** Holds all traffic to `member`, or all traffic from it. */
  const hold = (way: "to" | "from", member: Process): Promise<void> =>
    cluster.links.rule(
      ...others(member).map(({ name }) => ({
        from: name,
        to: name,
        [way]: member.name,
        rule: HOLD,
      })),
    );

  for (const way of ["to", "from"] as const)
    test(`[CLS-19] writes continue when no traffic passes ${way} the leader`, async () => {
      await Workload.run(cluster.url, async (work) => {
        await hold(way, await cluster.leader());
        await work.waitForWrites(50);
        await cluster.links.heal();
        await cluster.leader();
        await work.waitForWrites(20);
      });
    });

  test("[CLS-20] a follower that is partitioned in one direction does not depose the leader", async () => {
    await Workload.run(cluster.url, async (work) => {
      const leader = await cluster.leader();
      const [follower] = others(leader) as [Process];
      for (const way of ["to", "from"] as const) {
        await hold(way, follower);
        const { term } =
          (await statusOf(leader)) ?? assert.fail("the leader did not report its status");
        // Wait long enough for three elections.
        await pause(2_000);
        await work.waitForWrites(20);
        assert.equal((await statusOf(leader))?.term, term, way);
        await cluster.links.heal();
        assert.equal(await cluster.leader(), leader);
        await work.waitForWrites(20);
        assert.equal((await statusOf(leader))?.term, term, `${way}, after healing`);
      }
    });
  });
});
