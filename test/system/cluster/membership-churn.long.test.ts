/**
 * Uses etcdctl to grow a cluster from three members to five, then removes two original members.
 * Meanwhile clients run and members are killed.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SEED } from "../../support/effort.ts";
import { prng } from "../../../src/base/prng.ts";
import { etcdctlMissing } from "../../backends/etcd/etcd-process.ts";
import { Pacer } from "./chaos/pacer.ts";
import { connectClients, closeClients, recordWindow } from "./chaos/window.ts";
import { etcdctl, listMembers } from "./etcdctl.ts";
import { ProcessCluster, type Process } from "./processes.ts";
import { until } from "../../support/until.ts";
import { assertValid } from "./recording.ts";

/** Operations started per second. The rate is low because five members may share two cores. */
const RATE = 300;
/** Long enough for an election and for a member to catch up on a busy machine. */
const CHANGE_MS = 240_000;

describe("membership churn", { skip: etcdctlMissing, timeout: 1_200_000 }, () => {
  const cluster = ProcessCluster.forSuite({ command: "etcd" });

  /** Returns the current members. */
  const currentMembers = (): readonly Process[] =>
    cluster.members.filter(({ exitCode }) => exitCode === null);

  async function change(holds: () => Promise<boolean>, what: string): Promise<void> {
    await until(holds, () => what, CHANGE_MS);
  }

  /** Adds a member, starts it and promotes it to voter. */
  async function addMember(name: string): Promise<Process> {
    const running = [...currentMembers()];
    const joining = await cluster.createMember(name, "etcd", () => [
      ...["--initial-cluster-state", "existing"],
      "--initial-cluster",
      [...running, joining].map((each) => `${each.name}=http://${each.peer}`).join(","),
    ]);
    const peerUrl = `http://${joining.peer}`;
    await change(async () => {
      const words = ["member", "add", name, "--learner", `--peer-urls=${peerUrl}`];
      const { code, out } = await etcdctl(running, ...words);
      // An earlier attempt may have timed out and still taken effect.
      return code === 0 || /Peer URLs already exists/.test(out);
    }, `${name} was not added`);
    await joining.start();
    const id = async (): Promise<string> => (await listMembers(...running)).get(name)?.[0] ?? "";
    await change(async () => {
      const { code, out } = await etcdctl(running, "member", "promote", await id());
      return code === 0 || /can only promote a learner member$/m.test(out);
    }, `${name} was not promoted: ${joining.output}`);
    return joining;
  }

  async function removeMember(member: Process): Promise<void> {
    const rest = currentMembers().filter((each) => each !== member);
    await change(async () => {
      const [id] = (await listMembers(...rest)).get(member.name) ?? [];
      if (id === undefined) return true;
      return (await etcdctl(rest, "member", "remove", id)).code === 0;
    }, `${member.name} was not removed`);
    await member.ended();
    assert.match(member.output, /was removed from the cluster/);
  }

  async function restart(member: Process): Promise<void> {
    await member.kill();
    await member.start();
    await cluster.leader(currentMembers());
  }

  test(`[CLS-22] the history is linearizable while members are added, removed and killed (seed ${SEED})`, async (t) => {
    const clients = await connectClients(cluster.url, prng(SEED), {
      editors: 4,
      counters: 1,
      lockers: 2,
    });
    let isOver = false;
    const recorded = recordWindow("churn", clients, new Pacer(RATE), () => isOver);
    const [first, second, third] = cluster.members as [Process, Process, Process];
    try {
      await addMember("m4");
      await restart(await cluster.leader(currentMembers()));
      const fifth = await addMember("m5");
      assert.equal((await listMembers(third)).size, 5);
      // Remove two members. Around each removal, restart the leader or another member.
      await restart(await cluster.leader(currentMembers()));
      await removeMember(first);
      await restart(fifth);
      await removeMember(second);
      await restart(await cluster.leader(currentMembers()));
      assert.deepEqual([...(await listMembers(third)).keys()].sort(), ["m3", "m4", "m5"]);
    } finally {
      isOver = true;
    }
    const { lines, operations, counted } = await recorded;
    await closeClients(clients);
    assertValid(lines);
    const { certainly, perhaps, found } = counted;
    assert.ok(found >= certainly && found <= certainly + perhaps, JSON.stringify(counted));
    t.diagnostic(`${operations} operations completed`);
  });
});
