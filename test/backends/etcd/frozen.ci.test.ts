/** Tests an endpoint that accepts connections but never replies, as a frozen member does. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { grpcClient } from "../../../src/host/grpc-client.ts";
import { connect } from "../../../src/sdk/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { etcdMissing, startEtcd } from "./etcd-process.ts";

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
