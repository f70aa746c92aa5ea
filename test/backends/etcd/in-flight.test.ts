/** Tests the limit on calls in flight in virtual time, with a fake etcd whose puts are slow. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { openEtcd } from "../../../src/backends/etcd/etcd.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { QuorateError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { type GrpcClient, GrpcStatus } from "../../../src/base/ports/grpc.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { CURRENT } from "../../../src/upgrade/etcd.ts";
import { VirtualServers } from "../../server/virtual-servers.ts";

const LIMIT = 256;
const PUT_MS = 1_000;
const PUT = { kind: "put", key: utf8("slow"), value: utf8("v") } as const;

/** Opens a client and fills all of its slots. */
async function setUp() {
  const { clock: time, machine } = new VirtualServers(0);
  const { clock, random: entropy } = machine;
  const closing = new AbortController();
  const sent = { puts: 0 };
  const client: GrpcClient = {
    unary: async (path, request) => {
      if (path === METHODS.range.path)
        return METHODS.range.response.encode({ kvs: [{ value: CURRENT }] });
      if (Buffer.from(request).includes(PUT.key)) sent.puts++;
      await sleep(clock, PUT_MS, closing.signal);
      if (closing.signal.aborted) throw new GrpcStatus(1, "the client was closed", false);
      return METHODS.txn.response.encode({ succeeded: true, responses: [{ put: {} }] });
    },
    duplex: (_path, handler) => {
      const reply = METHODS.leaseKeepAlive.response.encode({ ttl: 2 });
      const send = (): void => clock.soon(() => handler.received(reply));
      return { send, end() {}, pause() {}, resume() {}, cancel() {} };
    },
    ready: () => Promise.resolve(),
    close: () => closing.abort(),
  };
  const keyspace = await openEtcd({ client, clock, entropy, label: "etcd://test" });
  const put = (timeoutMs = 5 * PUT_MS): Promise<string> =>
    keyspace.call(PUT, { timeoutMs }).then(
      () => "ok",
      ({ code, outcome }: QuorateError) => `${code} ${outcome}`,
    );
  for (let at = 0; at < LIMIT; at++) void put();
  await time.advance(1);
  assert.equal(sent.puts, LIMIT);
  return { time, keyspace, sent, put };
}

test("[ETCD-13] a waiting call that times out is definite and is never sent, and the next one is sent", async () => {
  const { time, sent, put } = await setUp();
  const outcomes = await time.runUntil(Promise.all([put(PUT_MS / 2), put()]));
  assert.deepEqual(outcomes, ["TIMEOUT definite", "ok"]);
  assert.equal(sent.puts, LIMIT + 1);
});

test("[ETCD-13] a heartbeat does not wait for a slot", async () => {
  const { time, keyspace } = await setUp();
  const heartbeat = keyspace.call({ kind: "leaseKeepAlive", id: 1n }, { timeoutMs: PUT_MS / 2 });
  assert.equal((await time.runUntil(heartbeat)).ttlMs, 2_000);
});

test("[ETCD-13] close ends all waiting calls as definite, and sends none of them", async () => {
  const { time, keyspace, sent, put } = await setUp();
  const waiting = Array.from({ length: LIMIT + 1 }, () => put(PUT_MS / 2));
  await keyspace.close();
  const outcomes = await time.runUntil(Promise.all(waiting));
  assert.deepEqual([...new Set(outcomes)], ["CLOSED definite"]);
  assert.equal(sent.puts, LIMIT);
});
