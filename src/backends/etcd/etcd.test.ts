/**
 * Tests the etcd backend against a fake gRPC client that loses replies or returns malformed ones.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import { procedure } from "../../contract/procedure.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { GrpcStatus, type GrpcClient } from "../../base/ports/grpc.ts";
import { METHODS, type WatchCreateRequest } from "../../wire/etcd/messages.ts";
import { openEtcd } from "./etcd.ts";

/**
 * Opens the backend on a fake gRPC client. By default, the fake never replies. Pass `parts` to
 * override its methods.
 */
function openFakeEtcd(parts: Partial<GrpcClient>): Promise<Keyspace> {
  let end = (): void => {};
  const ended = new Promise<never>((_, reject) => {
    end = () => reject(new GrpcStatus(1, "the client was closed", false));
  });
  ended.catch(() => {});
  const client: GrpcClient = {
    unary: () => ended,
    duplex: () => ({ send() {}, end() {}, pause() {}, resume() {}, cancel() {} }),
    ready: () => Promise.resolve(),
    close: () => end(),
    ...parts,
  };
  return openEtcd({
    client,
    clock: hostClock,
    entropy: hostEntropy,
    label: "etcd://test",
  });
}

test("[ETCD-6] a put fails as indefinite if its stream is reset, and as definite if etcd rejects it", async () => {
  const outcome = async (code: number, message: string): Promise<string> => {
    const unary = (): Promise<never> => Promise.reject(new GrpcStatus(code, message, false));
    const keyspace = await openFakeEtcd({ unary });
    const put = keyspace.call({ kind: "put", key: utf8("a"), value: utf8("1") });
    const error: unknown = await put.then(
      () => undefined,
      (each: unknown) => each,
    );
    await keyspace.close();
    assert.ok(QuorateError.is(error));
    return `${error.code} ${error.outcome}`;
  };
  assert.equal(await outcome(1, "Call cancelled"), "UNAVAILABLE indefinite");
  assert.equal(
    await outcome(8, "Bandwidth exhausted or memory limit exceeded"),
    "OVERLOADED indefinite",
  );
  assert.equal(await outcome(8, "etcdserver: too many requests"), "OVERLOADED definite");
  assert.equal(await outcome(8, "etcdserver: mvcc: database space exceeded"), "QUOTA indefinite");
  assert.equal(await outcome(3, "etcdserver: key is not provided"), "INVALID definite");
  assert.equal(await outcome(16, "Received HTTP status code 401"), "CONFIG definite");
  // A proxy may send any of these after it has passed the request on.
  for (const code of [3, 5, 9, 11])
    assert.equal(await outcome(code, "the upstream has gone"), "UNAVAILABLE indefinite");
  assert.equal(await outcome(14, "upstream: too many requests"), "UNAVAILABLE indefinite");
  const sizes = "message larger than max (3000000 vs. 2097152)";
  assert.equal(await outcome(8, `grpc: received ${sizes}`), "TOO_LARGE definite");
  assert.equal(await outcome(8, `grpc: trying to send ${sizes}`), "TOO_LARGE indefinite");
});

test("[ETCD-8] a malformed reply fails only its own call or watch, with PROTOCOL", async () => {
  const noise = new Uint8Array([0xff, 0xff, 0xff]);
  // A watch response whose only event has no key.
  const keylessEvent = METHODS.watch.response.encode({ events: [{}] });
  let watched: Uint8Array = noise;
  const keyspace = await openFakeEtcd({
    unary: () => Promise.resolve(noise),
    duplex: (path, handler) => {
      const reply = path === METHODS.watch.path ? watched : noise;
      const send = (): void => hostClock.soon(() => handler.received(reply));
      return { send, end() {}, pause() {}, resume() {}, cancel() {} };
    },
  });
  const isProtocol = (error: unknown): boolean => QuorateError.is(error, "PROTOCOL");
  await assert.rejects(keyspace.watch({ key: utf8("a") }).ready, isProtocol);
  watched = keylessEvent;
  await assert.rejects(keyspace.watch({ key: utf8("a") }).ready, isProtocol);
  await assert.rejects(keyspace.call({ kind: "leaseKeepAlive", id: 1n }), isProtocol);
  await assert.rejects(
    keyspace.call({ kind: "put", key: utf8("a"), value: utf8("1") }),
    (error) => isProtocol(error) && (error as QuorateError).outcome === "indefinite",
  );
  await keyspace.close();
});

test("[ETCD-3] an idle watch resumes from its last progress notification, and hides such notifications from the caller", async () => {
  // Keep the process alive, because the backoff timer of the watch does not.
  const cancelAwake = hostClock.after(10_000, () => {});
  const { request, response } = METHODS.watch;
  const requests: WatchCreateRequest[] = [];
  const keyspace = await openFakeEtcd({
    duplex: (_, handler) => {
      const send = (bytes: Uint8Array): void => {
        requests.push(request.decode(bytes).create as WatchCreateRequest);
        const revisions = requests.length === 1 ? [4, 90] : [100];
        hostClock.soon(() => {
          for (const [at, revision] of revisions.entries())
            handler.received(response.encode({ header: { revision }, created: at === 0 }));
          if (requests.length === 1) handler.ended(new GrpcStatus(14, "Connection dropped", false));
          else handler.received(response.encode({ header: { revision: 101 }, events: [changed] }));
        });
      };
      return { send, end() {}, pause() {}, resume() {}, cancel() {} };
    },
  });
  const changed = { type: 0, kv: { key: utf8("a"), modRevision: 101, version: 1 } };
  const delivered: number[] = [];
  for await (const { revision } of keyspace.watch({ key: utf8("a") })) {
    delivered.push(revision);
    break;
  }
  assert.deepEqual(delivered, [101]);
  assert.deepEqual(
    requests.map(({ startRevision, progressNotify }) => [startRevision, progressNotify]),
    [
      [0, true],
      [91, true],
    ],
  );
  cancelAwake();
  await keyspace.close();
});

test("[ETCD-2] after a lost reply, a transaction is retried only if all its nested operations are reads", async () => {
  let requests = 0;
  const keyspace = await openFakeEtcd({
    unary: () => {
      requests++;
      if (requests % 2 === 1)
        return Promise.reject(new GrpcStatus(14, "Connection dropped", false));
      return Promise.resolve(METHODS.txn.response.encode({ succeeded: true }));
    },
  });
  const range = { kind: "range", key: utf8("a") } as const;
  const reads = { kind: "txn", compare: [], success: [range], failure: [] } as const;
  await keyspace.call({ ...reads, failure: [reads] });
  assert.equal(requests, 2);
  const put = { kind: "put", key: utf8("a"), value: utf8("1") } as const;
  const writes = { ...reads, failure: [{ ...reads, success: [put] }] };
  await assert.rejects(
    keyspace.call(writes),
    (error) => QuorateError.is(error, "UNAVAILABLE") && error.outcome === "indefinite",
  );
  assert.equal(requests, 3);
  await keyspace.close();
});

test("[ETCD-5] connecting to an unresponsive etcd can be aborted", async () => {
  const stop = new AbortController();
  let isClosed = false;
  const client: GrpcClient = {
    ...{
      unary: () => assert.fail("unexpected call"),
      duplex: () => assert.fail("unexpected stream"),
    },
    ready: () => new Promise(() => {}),
    close: () => (isClosed = true),
  };
  const given = { client, clock: hostClock, entropy: hostEntropy, label: "etcd://test" };
  const opening = openEtcd(given, stop.signal);
  stop.abort(new Error("enough"));
  await assert.rejects(
    opening,
    (error) => QuorateError.is(error, "ABORTED") && error.outcome === "definite",
  );
  assert.ok(isClosed);
});

test("[SEL-6] a user can connect and run procedures without permission to write the fencing token offset", async () => {
  const { range } = METHODS;
  const keyspace = await openFakeEtcd({
    unary: (path) =>
      path === range.path
        ? Promise.resolve(range.response.encode({ header: { revision: 7 } }))
        : Promise.reject(new GrpcStatus(7, "etcdserver: permission denied", false)),
  });
  const base = procedure<null, number>(
    "test/base@1",
    (tx) => tx.tokenBase,
    () => "base",
  );
  assert.equal((await keyspace.run(base, null)).result, 0);
  await keyspace.close();
});

test("[ETCD-11] a call that times out is cancelled", async () => {
  let last: AbortSignal | undefined;
  const keyspace = await openFakeEtcd({
    unary: (_path, request, signal) => {
      const [first] = METHODS.txn.request.decode(request).success;
      if (first?.put === undefined) return Promise.reject(new GrpcStatus(3, "invalid", false));
      last = signal;
      return new Promise(() => {});
    },
  });
  const put = keyspace.call({ kind: "put", key: utf8("a"), value: utf8("1") }, { timeoutMs: 5 });
  await assert.rejects(put, { code: "TIMEOUT" });
  assert.equal(last?.aborted, true);
  await keyspace.close();
});
