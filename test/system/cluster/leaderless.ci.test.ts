/** Partitions a member from its peers, while its idle clients can still reach it. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { type AddressInfo, createConnection, createServer } from "node:net";
import { pipeline } from "node:stream";
import { afterEach, describe, test, type TestContext } from "node:test";
import { openRemote, REMOTE_GUARANTEE } from "../../../src/backends/remote/remote.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Network } from "../../../src/base/ports/network.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { hostNetwork } from "../../../src/host/network.ts";
import { connect } from "../../../src/sdk/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { encodeBody, KEYSPACE_PATH } from "../../../src/wire/http/messages.ts";
import { GrpcClient } from "../../server/etcd/grpc-client.ts";
import { ProcessCluster, type Process } from "./processes.ts";

const NO_LEADER = { code: 14, details: "etcdserver: no leader" };
const LIMIT = { timeout: 60_000 };
const key = utf8("k");

const urlOf = (members: readonly Process[]): string =>
  `quorate://${members.map(({ client }) => client).join()}`;

/** Starts a TCP load balancer that sends each new connection to `pick()`. Returns its URL. */
async function startBalancer(t: TestContext, pick: () => Process): Promise<string> {
  const server = createServer((socket) => {
    const { hostname, port } = new URL(`http://${pick().client}`);
    pipeline(socket, createConnection(Number(port), hostname), socket, () => {});
  });
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe("a member without a leader", { timeout: 480_000 }, () => {
  const cluster = ProcessCluster.forSuite({ linked: true });
  afterEach(() => cluster.links.heal());

  /** Returns all members, starting with one that has `role`. */
  async function startingWith(role: string): Promise<readonly [Process, ...Process[]]> {
    const leader = await cluster.leader();
    const [one, other] = cluster.members.filter((each) => each !== leader) as [Process, Process];
    return role === "leader" ? [leader, one, other] : [one, other, leader];
  }

  test("[HTB-4] a watch over HTTP leaves a partitioned member", LIMIT, async (t) => {
    const [member, ...others] = await startingWith("follower");
    let target = member;
    const reader = await connect(await startBalancer(t, () => target));
    t.after(() => reader.close());
    const watch = reader.commitment.keyspace.watch({ key });
    await watch.ready;
    await cluster.links.ruleAllLinks(member.name, { kind: "hold" });
    target = await cluster.leader(others);
    const writer = await connect(urlOf([target]));
    t.after(() => writer.close());
    const { revision } = await writer.commitment.keyspace.call({ kind: "put", key, value: key });
    const first = await watch[Symbol.asyncIterator]().next();
    assert.equal(first.value?.events[0]?.kv.modRevision, revision);

    // The member also closes a watch that starts during the partition.
    const late = await fetch(`http://${member.client}${KEYSPACE_PATH}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: encodeBody({ kind: "watch", request: { key } }),
    });
    await assert.rejects(late.text(), /terminated/);
    const status = await fetch(`http://${member.client}/v1/status`);
    assert.match(await status.text(), /"leader":null/);
  });

  test("[HTB-4] a partitioned member tells a watch over HTTP/2 to go away", LIMIT, async (t) => {
    const [member] = await startingWith("follower");
    const session = connectHttp2(`http://${member.client}`);
    t.after(() => session.destroy());
    const headers = { ":method": "POST", ":path": KEYSPACE_PATH };
    const watch = session.request({ ...headers, "content-type": "application/json" });
    watch.end(encodeBody({ kind: "watch", request: { key } }));
    await once(watch.resume(), "response");
    const ended = Promise.all([once(session, "goaway"), once(watch, "close")]);
    await cluster.links.ruleAllLinks(member.name, { kind: "hold" });
    await ended;
  });

  test(
    "[REM-7] a client that reaches only a load balancer leaves a partitioned member",
    LIMIT,
    async (t) => {
      const [member, ...others] = await startingWith("follower");
      let target = member;
      const port = Number(new URL(await startBalancer(t, () => target)).port);
      const balancer = { kind: "tcp", host: "127.0.0.1", port } as const;
      const dial: Network["dial"] = (address, ...rest) =>
        address === balancer
          ? hostNetwork.dial(address, ...rest)
          : Promise.reject(new Error("no route"));
      const reader = await openRemote({
        addresses: [balancer],
        network: { dial },
        clock: hostClock,
        entropy: hostEntropy,
        label: "quorate://balancer",
        guarantee: REMOTE_GUARANTEE,
        program: "test",
      });
      t.after(() => reader.close());
      const watch = reader.watch({ key });
      await watch.ready;
      await cluster.links.ruleAllLinks(member.name, { kind: "hold" });
      target = await cluster.leader(others);
      await using writer = await connect(urlOf([target]));
      const { revision } = await writer.commitment.keyspace.call({ kind: "put", key, value: key });
      const first = await watch[Symbol.asyncIterator]().next();
      assert.equal(first.value?.events[0]?.kv.modRevision, revision);
    },
  );

  for (const role of ["leader", "follower"]) {
    test(`[REM-7] a client that only watches leaves a partitioned ${role}`, LIMIT, async (t) => {
      const [member, ...others] = await startingWith(role);
      const reader = await connect(urlOf([member, ...others]));
      t.after(() => reader.close());
      const watch = reader.commitment.keyspace.watch({ key });
      await watch.ready;
      await cluster.links.ruleAllLinks(member.name, { kind: "hold" });
      const writer = await connect(urlOf([await cluster.leader(others)]));
      t.after(() => writer.close());
      const { revision } = await writer.commitment.keyspace.call({ kind: "put", key, value: key });
      const first = await watch[Symbol.asyncIterator]().next();
      assert.equal(first.value?.events[0]?.kv.modRevision, revision);
    });

    test(`[CLS-6] a partitioned ${role} fails only calls with hasleader`, LIMIT, async (t) => {
      const [member] = await startingWith(role);
      const [strict, plain] = [new GrpcClient(member.client), new GrpcClient(member.client)];
      for (const client of [strict, plain]) t.after(() => client.close());
      strict.requireLeader();
      const [ended, kept] = [strict.openStream(METHODS.watch), plain.openStream(METHODS.watch)];
      for (const watch of [ended, kept]) {
        watch.send({ create: { key } });
        await watch.next();
      }
      const watchJson = (): Promise<Response> =>
        fetch(`http://${member.client}/v3/watch`, {
          method: "POST",
          headers: { "grpc-metadata-hasleader": "true" },
          body: JSON.stringify({ create_request: { key: btoa(key) } }),
        });
      const json = await watchJson();

      await cluster.links.ruleAllLinks(member.name, { kind: "hold" });
      assert.deepEqual(await ended.end(), NO_LEADER);
      assert.deepEqual(await strict.openStream(METHODS.watch).end(), NO_LEADER);
      assert.match(await json.text(), /"created":true.*no leader/s);
      assert.equal((await watchJson()).status, 503);
      const read = { key, serializable: true };
      assert.deepEqual(await strict.expectError(METHODS.range, read), NO_LEADER);
      await plain.call(METHODS.range, read);

      await cluster.links.heal();
      await cluster.leader();
      await strict.call(METHODS.put, { key, value: key });
      assert.equal((await kept.next()).events.length, 1);
    });
  }
});
