/**
 * Runs etcdctl against three `quorate etcd` members to test membership, learners, leadership
 * transfer and status.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { etcdctlMissing } from "../../backends/etcd/etcd-process.ts";
import { etcdctl, listMembers } from "./etcdctl.ts";
import { ProcessCluster, statusOf, type Process } from "./processes.ts";
import { until } from "../../support/until.ts";

describe("etcdctl on a cluster", { skip: etcdctlMissing, timeout: 720_000 }, () => {
  const cluster = ProcessCluster.forSuite({ command: "etcd" });

  const first = (): Process => cluster.members[0] ?? assert.fail("expected three members");

  // This test comes first, so that the followers have no forwarding connection yet.
  test("[FWD-5] every member gives the same answer to negative and very large numbers", async () => {
    const key = btoa("a");
    const fields = ["min_mod", "max_mod", "min_create", "max_create"].map((f) => `${f}_revision`);
    const targets = { VERSION: "version", CREATE: "create_revision", MOD: "mod_revision" };
    const post = async ({ client }: Process, path: string, body: object): Promise<unknown> => {
      const request = { method: "POST", body: JSON.stringify(body) };
      const response = await fetch(`http://${client}/v3/${path}`, request);
      return { ...((await response.json()) as object), header: response.status };
    };
    const leader = await cluster.leader();
    const compare = async (path: string, body: object): Promise<void> => {
      const expected = await post(leader, path, body);
      for (const member of cluster.members)
        assert.deepEqual(await post(member, path, body), expected, JSON.stringify(body));
    };
    await post(leader, "kv/put", { key, value: key });
    for (const number of ["-1", "-9223372036854775808", "9223372036854775807"]) {
      for (const field of [...fields, "limit", "revision"])
        await compare("kv/range", { key, [field]: number });
      for (const [target, field] of Object.entries(targets))
        await compare("kv/txn", { compare: [{ key, target, result: "GREATER", [field]: number }] });
      await compare("kv/put", { key, lease: number });
      await compare("kv/compaction", { revision: number });
      await compare("lease/timetolive", { ID: number });
    }
  });

  test("[CLS-6] a key written through any member can be read through every member", async () => {
    for (const [at, member] of cluster.members.entries()) {
      assert.equal((await etcdctl([member], "put", `k${at}`, "v")).out.trim(), "OK");
      for (const each of cluster.members)
        assert.equal(
          (await etcdctl([each], "get", `k${at}`, "--print-value-only")).out.trim(),
          "v",
        );
    }
    const locked = await etcdctl(cluster.members, "lock", "l", "echo", "held");
    assert.match(locked.out, /held/);
  });

  test("[CLS-7] each member reports its own id, its role and its health", async () => {
    const leader = await cluster.leader();
    const { out } = await etcdctl(cluster.members, "endpoint", "status");
    const lines = out
      .trim()
      .split("\n")
      .map((each) => each.split(", "));
    assert.deepEqual(
      lines.map(([at]) => at),
      cluster.members.map(({ client }) => client),
    );
    assert.equal(new Set(lines.map(([, id]) => id)).size, 3);
    for (const [at, , , , isLeader, isLearner] of lines)
      assert.deepEqual([isLeader, isLearner], [String(at === leader.client), "false"]);
    const health = await etcdctl(cluster.members, "endpoint", "health");
    assert.equal([...health.out.matchAll(/is healthy/g)].length, 3, health.out);
  });

  test("[CLS-7] `endpoint status --cluster` finds every member at its advertised URL", async () => {
    const { out } = await etcdctl([first()], "endpoint", "status", "--cluster");
    // With `--cluster`, etcdctl 3.4 sends the full URL in the `:authority` header.
    const found = out
      .trim()
      .split("\n")
      .map((each) => each.split(", ")[0]);
    const urls = cluster.members.map(({ client }) => `http://${client}`);
    assert.deepEqual(new Set(found), new Set(urls));
  });

  test("[CLS-8] `move-leader` transfers leadership to the named member and must be sent to the leader", async () => {
    const leader = await cluster.leader();
    const other =
      cluster.members.find((each) => each !== leader) ?? assert.fail("expected three members");
    const id = BigInt((await statusOf(other))?.id ?? 0).toString(16);
    assert.match((await etcdctl([other], "move-leader", id)).out, /no leader endpoint given/);
    assert.match((await etcdctl([leader], "move-leader", "99")).out, /bad leader transferee/);
    const moved = await etcdctl([leader], "move-leader", id);
    assert.match(moved.out, /Leadership transferred/);
    await until(
      async () => (await cluster.leader()) === other,
      () => "leadership was not transferred",
    );
  });

  test("[CLS-9] a member can be added as a learner, promoted to voter and removed", async () => {
    const fourth = await cluster.createMember("m4", "etcd", () => [
      "--initial-cluster-state",
      "existing",
      "--initial-cluster",
      cluster.members.map(({ name, peer }) => `${name}=http://${peer}`).join(","),
    ]);
    await assert.rejects(fourth.start(), /is not among the members/);
    const peerUrl = `http://${fourth.peer}`;
    const added = await etcdctl(
      [first()],
      "member",
      "add",
      "m4",
      "--learner",
      `--peer-urls=${peerUrl}`,
    );
    assert.match(added.out, /ETCD_INITIAL_CLUSTER_STATE="existing"/);
    assert.match(
      (await etcdctl([first()], "member", "add", "m5", `--peer-urls=${peerUrl}`)).out,
      /Peer URLs already exists/,
    );
    const [id = ""] = (await listMembers(first())).get("") ?? [];
    assert.deepEqual((await listMembers(first())).get("")?.slice(1), [
      "unstarted",
      "",
      peerUrl,
      "",
      "true",
    ]);
    assert.match(
      (await etcdctl([first()], "member", "promote", id)).out,
      /can only promote a learner member which is in sync with leader/,
    );
    await fourth.start();
    await until(
      async () => (await etcdctl([first()], "member", "promote", id)).code === 0,
      () => fourth.output,
    );
    assert.deepEqual((await listMembers(fourth)).get("m4")?.slice(1), [
      "started",
      "m4",
      peerUrl,
      `http://${fourth.client}`,
      "false",
    ]);
    assert.match(
      (await etcdctl([first()], "member", "promote", id)).out,
      /can only promote a learner member/,
    );
    const moved = await etcdctl([first()], "member", "update", id, `--peer-urls=${peerUrl}`);
    assert.equal(moved.code, 0, moved.out);
    assert.equal((await etcdctl([fourth], "get", "k0", "--print-value-only")).out.trim(), "v");
    assert.equal((await etcdctl([first()], "member", "remove", id)).code, 0);
    await fourth.ended();
    assert.equal(fourth.exitCode, 0, fourth.output);
    assert.match(fourth.output, /was removed from the cluster/);
    assert.equal((await listMembers(first())).size, 3);
    assert.match((await etcdctl([first()], "member", "remove", id)).out, /member not found/);
  });

  test("[CLS-10] a learner serves status and serializable reads, and rejects other requests", async () => {
    const learner = await cluster.createMember("learner", "serve", () => [
      "--join",
      `quorate://${first().client}`,
      "--learner",
    ]);
    await learner.start();
    await until(
      async () =>
        (await etcdctl([learner], "get", "k0", "--consistency=s", "--print-value-only")).out ===
        "v\n",
      () => learner.output,
    );
    const { out } = await etcdctl([learner], "endpoint", "status");
    assert.equal(out.split(", ")[5], "true", out);
    for (const words of [
      ["get", "k0"],
      ["put", "k0", "w"],
      ["member", "list"],
    ])
      assert.match(
        (await etcdctl([learner], ...words)).out,
        /rpc not supported for learner/,
        words.join(" "),
      );
    const [id = ""] = (await listMembers(first())).get("learner") ?? [];
    assert.equal((await etcdctl([first()], "member", "remove", id)).code, 0);
    await learner.ended();
  });
});
