/** What a simulated cluster must do while its flushes take 1.5 s. Each scene takes a seed. */
import assert from "node:assert/strict";
import { must } from "../../../src/base/assert.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { simulate } from "../../../src/testing/index.ts";
import { recordOf, type Node } from "../../support/cluster/node.ts";
import { SlowDisks } from "../../support/cluster/slow-disks.ts";

const termOf = (node: Node): number | undefined => node.driver?.memberState().term;

const SCENES = {
  async keepsLeader(run, leader) {
    const term = termOf(leader);
    await run.slowDownAll(leader);
    for (let at = 0; at < 5; at++) await run.commit();
    assert.deepEqual(new Set(run.nodes.map(termOf)), new Set([term]));
  },
  async elects(run, leader) {
    run.slowDown(run.nodes);
    if (run.random.chance(1, 2)) await run.commit();
    if (run.random.chance(1, 2)) leader.crash();
    else for (const { id } of run.others(leader)) run.network.cut.add(`${leader.id}>${id}`);
    await run.commit();
  },
  async waitsForVotes(run, leader) {
    // The fast members are one too few for a majority.
    run.slowDown(run.others(leader).slice(run.nodes.length >> 1));
    leader.crash();
    for (let at = 0; at < 3; at++) await run.commit();
  },
  async replacesLeader(run, leader) {
    run.slowDown([leader]);
    await run.until("the leader steps down", () => !leader.isLeading, 1_000);
    for (let at = 0; at < 3; at++) assert.notEqual(await run.commit(), leader);
  },
  async transfers(run, leader) {
    await run.slowDownAll(leader);
    await run.commit();
    const to = run.random.pick(run.others(leader));
    const replies: boolean[] = [];
    const driver = must(leader.driver, "the leader runs");
    driver.submitMemberCommand(
      { kind: "transfer", to: to.id },
      ({ ok }) => replies.push(ok),
      SYSTEM,
    );
    await run.until("the transfer ends", () => replies.length > 0);
    assert.deepEqual([replies, (await run.commit()).id], [[true], to.id]);
  },
  async promotes(run, leader) {
    run.submitCommand({ kind: "add", member: recordOf(4) });
    const learner = run.add(4);
    learner.start();
    await run.until("the learner has joined", () => learner.driver?.members().length === 4);
    await run.slowDownAll(leader);
    for (let at = 0; at < 2; at++) await run.commit();
    await run.until("the learner votes", () => {
      run.submitCommand({ kind: "promote", id: 4 });
      return leader.raft?.config.voters.includes(4) === true;
    });
  },
} satisfies Record<string, (run: SlowDisks, leader: Node) => Promise<void>>;

export async function runScene(
  name: keyof typeof SCENES,
  seed: number,
  members: number,
): Promise<void> {
  try {
    const run = await new SlowDisks(seed, members).begin();
    await SCENES[name](run, await run.commit());
    await run.finish();
  } catch (cause) {
    throw new Error(`QUORATE_SEED=${seed}, ${members} members: ${String(cause)}`, { cause });
  }
}

/** Lets real clients hold locks for several session TTLs. Returns the number of leader changes. */
export async function holdLocks(servers: number): Promise<number> {
  const options = { seed: 3, servers, faults: [], faultsMs: 120_000 };
  const { leaderChanges } = await simulate(options, async (world) => {
    await world.sleep(3_000);
    for (let at = 1; at <= servers; at++) {
      const of = servers === 1 ? "server" : `server-${at}`;
      world.fault.slowDisk({ of, forMs: 100_000, eachMs: 1_500 });
    }
    const clients = ["a", "b", "c"].map((name) =>
      world.process(name, async ({ q, life }) => {
        assert.equal(life, 1);
        const held = await q.lock(name).acquire();
        while (world.elapsedMs < 40_000) await q.kv.put(name, "x");
        held.assertHeld();
        await held.release();
      }),
    );
    for (const { done } of clients) await done;
  });
  return leaderChanges;
}
