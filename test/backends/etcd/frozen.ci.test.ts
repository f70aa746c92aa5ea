/** Tests an endpoint that accepts connections but never replies, as a frozen member does. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { grpcClient } from "../../../src/host/grpc-client.ts";
import { connect } from "../../../src/sdk/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { etcdMissing, startEtcd } from "./etcd-process.ts";
import { connectToFirst } from "./first-member.ts";

const OPTIONS = { skip: etcdMissing, timeout: 60_000 };

for (const kind of ["call", "watch"])
  test(
    `[ETCD-9] a ${kind} moves on from a member that never finishes a handshake`,
    OPTIONS,
    async (t) => {
      const server = await startEtcd();
      t.after(() => server.stop());
      const url = `etcd://${server.endpoint}`;
      const [first, second] = [await TcpProxy.start(url), await TcpProxy.start(url)];
      t.after(() => [first, second].forEach((proxy) => proxy.close()));
      second.set("hung");
      await using q = await connect(`${first.url},${new URL(second.url).host}`);
      await q.kv.put("key", "value");
      second.set("up");
      first.set("away");
      first.set("hung");
      if (kind === "call")
        return assert.equal((await q.kv.get("key", { timeoutMs: 30_000 }))?.value, "value");
      const signal = AbortSignal.timeout(30_000);
      await assert.doesNotReject(
        q.commitment.keyspace.watch({ key: utf8("key") }, { signal }).ready,
      );
    },
  );

for (const [when, refusals] of [
  ["at once", 0],
  ["after refused connections", 2],
] as const)
  test(
    `[ETCD-15] a client leaves a frozen member that a balancer chose ${when}`,
    OPTIONS,
    async (t) => {
      const server = await startEtcd();
      t.after(() => server.stop());
      const url = `etcd://${server.endpoint}`;
      const [balancer, frozen] = [await TcpProxy.start(url), await TcpProxy.start(url)];
      t.after(() => [balancer, frozen].forEach((proxy) => proxy.close()));
      frozen.set("hung");
      await using q = await connect(balancer.url);
      await q.kv.put("key", "value");
      const healthy = balancer.port;
      balancer.port = Number(new URL(frozen.url).port);
      balancer.attempts = 0;
      balancer.set("away");
      const read = q.kv.get("key", { timeoutMs: 45_000 });
      await until(
        () => balancer.attempts >= refusals,
        () => "the client does not reconnect",
      );
      balancer.set("up");
      await until(
        () => frozen.attempts > 0,
        () => "the client has not reached the frozen member",
      );
      balancer.port = healthy;
      assert.equal((await read)?.value, "value");
    },
  );

for (const [protocol, tls] of [
  ["HTTP/2", undefined],
  ["TLS", {}],
] as const)
  test(
    `[ETCD-15] a client closes a connection whose ${protocol} handshake hangs`,
    OPTIONS,
    async (t) => {
      const server = await startEtcd();
      t.after(() => server.stop());
      const healthy = await TcpProxy.start(`etcd://${server.endpoint}`);
      t.after(() => healthy.close());
      await using q = await connect(healthy.url);
      const sockets: Socket[] = [];
      const silent = createServer((socket) => sockets.push(socket.on("error", () => {}).resume()));
      t.after(() => {
        silent.close();
        for (const socket of sockets) socket.destroy();
      });
      await once(silent.listen(0, "127.0.0.1"), "listening");
      const client = await grpcClient([`localhost:${(silent.address() as AddressInfo).port}`], tls);
      t.after(() => client.close());
      await assert.rejects(client.unary(METHODS.put.path, Buffer.of()), { unsent: true });
      await until(
        () => sockets.length > 1 && sockets[0]?.closed,
        () => "the client has not replaced its connection",
      );
      await q.kv.get("key");
      assert.equal(healthy.attempts, 1, "an older connection that works stays open");
    },
  );

test("[ETCD-9] a write without a handshake counts as unsent, and stays so", OPTIONS, async (t) => {
  const server = await startEtcd();
  t.after(() => server.stop());
  const proxy = await TcpProxy.start(`etcd://${server.endpoint}`);
  t.after(() => proxy.close());
  proxy.set("hung");
  const client = await grpcClient(Array(2).fill(new URL(proxy.url).host), undefined);
  t.after(() => client.close());
  const put = (): Promise<unknown> =>
    client.unary(METHODS.put.path, METHODS.put.request.encode({ key: utf8("key") }));
  await assert.rejects(put(), { unsent: true });
  proxy.set("up");
  await put();
  await using q = await connect(proxy.url);
  const { kvs } = await q.commitment.keyspace.call({ kind: "range", key: utf8("key") });
  assert.equal(kvs[0]?.version, 1);
});

test("[ETCD-16] locks and watches outlast a frozen member", OPTIONS, async (t) => {
  const server = await startEtcd();
  t.after(() => server.stop());
  const url = `etcd://${server.endpoint}`;
  const frozen = await TcpProxy.start(url);
  const balancer = await TcpProxy.start(frozen.url);
  t.after(() => [balancer, frozen].forEach((proxy) => proxy.close()));
  await using other = await connect(url);
  await using listed = await connectToFirst(t, [frozen.url, url]);
  await using balanced = await connect(balancer.url);
  const holds = [await listed.lock("a").acquire(), await balanced.lock("b").acquire()];
  const key = utf8("key");
  const watches = [listed, balanced].map((q) => q.commitment.keyspace.watch({ key }));
  await Promise.all(watches.map(({ ready }) => ready));

  frozen.set("hung");
  balancer.port = frozen.port;
  const { revision } = await other.commitment.keyspace.call({ kind: "put", key, value: key });
  await assert.rejects(other.lock("a").acquire({ timeoutMs: 12_000 }), { code: "TIMEOUT" });
  for (const { signal } of holds) assert.equal(signal.aborted, false);
  for (const watch of watches) {
    const first = await watch[Symbol.asyncIterator]().next();
    assert.equal(first.value?.events[0]?.kv.modRevision, revision);
  }
});

test(
  "[ETCD-16] a write still succeeds on a connection that the client has left",
  OPTIONS,
  async (t) => {
    const server = await startEtcd();
    t.after(() => server.stop());
    const slow = await TcpProxy.start(`etcd://${server.endpoint}`);
    const balancer = await TcpProxy.start(slow.url);
    t.after(() => [balancer, slow].forEach((proxy) => proxy.close()));
    await using q = await connect(balancer.url);
    const { keyspace } = q.commitment;
    const put = { kind: "put", key: utf8("key"), value: utf8("value") } as const;
    const watch = keyspace.watch({ key: put.key });
    await watch.ready;
    slow.stallReplies();
    balancer.port = slow.port;
    await Promise.all([
      assert.doesNotReject(keyspace.call(put, { timeoutMs: 45_000 })),
      // The event can arrive only through a new connection.
      watch[Symbol.asyncIterator]()
        .next()
        .then(() => slow.set("up")),
    ]);
  },
);

test("[WRK-3] a commit whose reply is lost costs no other call its claim", OPTIONS, async (t) => {
  const server = await startEtcd();
  t.after(() => server.stop());
  const proxy = await TcpProxy.start(`etcd://${server.endpoint}`);
  t.after(() => proxy.close());
  await using q = await connect(proxy.url);
  const calls = q.once("calls", { keepMs: 60_000, onUnknown: "rerun" });
  let swallowed = 0;
  proxy.onSent = (text) => (text.includes("a result") && swallowed++ === 0 ? "swallow" : undefined);
  await calls.run("healthy", async ({ signal }) => {
    await calls.run("stalled", () => "a result", { timeoutMs: 45_000 });
    assert.deepEqual([swallowed > 0, signal.aborted], [true, false]);
  });
});
