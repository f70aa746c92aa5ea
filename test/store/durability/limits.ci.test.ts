/**
 * Tests that no request produces an entry too large for the log. The node rejects such a request or
 * splits the work.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8, type Bytes } from "../../../src/base/bytes.ts";
import type { CallerStamp, Reply, Request } from "../../../src/contract/requests.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { Machine } from "./machine.ts";

const MIB = 1 << 20;
const CALLER = 9n;

interface Node {
  readonly driver: Driver;
  send(request: Request, caller?: CallerStamp): Promise<Reply>;
  pass(ms: number): Promise<void>;
}

/** Starts a node with the default segment size. The test fails if the node stops unexpectedly. */
async function start(): Promise<Node> {
  const machine = new Machine();
  const driver = await machine.open({ segmentBytes: undefined });
  driver.onStopped((reason) => assert.fail(`${reason.code} ${reason.what}`));
  return {
    driver,
    send: (request, caller) => machine.reply(driver, request, caller),
    pass: (ms) => machine.pass(ms),
  };
}

async function mustSucceed(node: Node, request: Request, caller?: CallerStamp): Promise<void> {
  const reply = await node.send(request, caller);
  if (!reply.ok) assert.fail(`${request.kind}: ${reply.failure.code} ${reply.failure.what}`);
}

function put(key: string, value: Bytes, lease?: bigint): Request & { readonly kind: "put" } {
  return { kind: "put", key: utf8(key), value, lease };
}

async function withMebibytes(count: number): Promise<Node> {
  const node = await start();
  await mustSucceed(node, { kind: "callerOpen", id: CALLER });
  for (let at = 0; at < count; at++)
    await mustSucceed(node, put(`big/${at}`, "v".repeat(MIB) as Bytes));
  return node;
}

test("[HEAD-LIMITS] a command whose reply is too large to cache is rejected and changes nothing", async () => {
  const node = await withMebibytes(20);
  const remove: Request = {
    kind: "deleteRange",
    key: utf8("big/"),
    end: utf8("big0"),
    prevKv: true,
  };
  const refused = await node.send(remove, { id: CALLER, sequence: 1, firstUnacked: 1 });
  assert.ok(!refused.ok);
  assert.deepEqual([refused.failure.code, refused.failure.outcome], ["TOO_LARGE", "definite"]);
  const after = await node.send({
    kind: "range",
    key: utf8("big/"),
    end: utf8("big0"),
    countOnly: true,
  });
  assert.ok(after.ok && "count" in after.response && after.response.count === 20);
  const done = await node.send(
    { ...remove, prevKv: false },
    { id: CALLER, sequence: 2, firstUnacked: 2 },
  );
  assert.ok(done.ok && "deleted" in done.response && done.response.deleted === 20);
});

test("[HEAD-OVERLAY] concurrent large writes queue in order, and are rejected beyond 64 MiB", async () => {
  const node = await withMebibytes(0);
  const values = Array.from({ length: 100 }, (_, at) => `v${at}`.padEnd(MIB) as Bytes);
  const replies: Reply[] = [];
  for (const value of values)
    node.driver.submit(put("k", value), undefined, (reply) => replies.push(reply));
  await node.pass(5_000);
  assert.equal(replies.length, values.length);
  const refused = replies.flatMap((reply) => (reply.ok ? [] : [reply.failure]));
  const taken = values.length - refused.length;
  assert.ok(taken >= 64 && taken < 80, `${taken} writes were accepted`);
  for (const { code, outcome } of refused)
    assert.deepEqual([code, outcome], ["OVERLOADED", "definite"]);
  const last = await node.send({ kind: "range", key: utf8("k") });
  assert.ok(last.ok && "kvs" in last.response);
  const [kv] = last.response.kvs;
  assert.deepEqual([kv?.version, kv?.value.trimEnd()], [taken, `v${taken - 1}`]);
});

test("[HEAD-LEASE] [DRV-10] if expiring leases have too many keys for one log entry, they are removed in batches", async () => {
  const node = await start();
  const [leases, keys] = [40, 500];
  // Grant all leases at the same instant, so that they expire together.
  for (let lease = 1; lease <= leases; lease++) {
    node.driver.submit(
      { kind: "leaseGrant", id: BigInt(lease), ttlMs: 60_000 },
      undefined,
      () => {},
    );
  }
  for (let lease = 1; lease <= leases; lease++) {
    for (let at = 0; at < keys; at += 100) {
      const success = Array.from({ length: 100 }, (_, n) =>
        put(`${lease}/${at + n}/`.padEnd(1_000, "k"), utf8(""), BigInt(lease)),
      );
      await mustSucceed(node, { kind: "txn", compare: [], success, failure: [] });
    }
  }
  assert.equal(node.driver.status().keys, leases * keys);
  await node.pass(65_000);
  assert.deepEqual([node.driver.status().keys, node.driver.status().leases], [0, 0]);
});

test("[HEAD-LEASE] a lease whose keys exceed the transaction size limit is removed in batches", async () => {
  const node = await start();
  for (const id of [1n, 2n]) {
    await mustSucceed(node, { kind: "leaseGrant", id, ttlMs: 60_000 });
    for (let at = 0; at < 300; at++)
      await mustSucceed(node, put(`${id}/${at}/`.padEnd(30_000, "k"), utf8(""), id));
  }
  await mustSucceed(node, { kind: "leaseRevoke", id: 1n });
  await node.pass(5_000);
  assert.deepEqual([node.driver.status().keys, node.driver.status().leases], [300, 1]);
  await node.pass(65_000);
  assert.deepEqual([node.driver.status().keys, node.driver.status().leases], [0, 0]);
});
