/** Tests for connection states, lazy connections, closing and invalid arguments. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Guarantee } from "../../../src/contract/guarantee.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { apis } from "../../../src/mechanisms/apis.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import { Primitives, Quorate } from "../../../src/sdk/quorate.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../src/mechanisms/selection/locks/locks.ts";
import { storedGuard } from "../../../src/mechanisms/selection/guard/stored-guard.ts";
import { startServer } from "../../../src/server/index.ts";

const identity = { service: "test", host: "here", pid: 1 };

/** Returns a connection to a backend whose guarantee is weakened by `overrides`. */
async function connectWeak(
  overrides: Partial<Guarantee>,
  accept?: Guarantee["consistency"],
): Promise<Quorate> {
  const { keyspace } = (await connect("memory:")).commitment;
  const weaker: Keyspace = {
    ...keyspace,
    label: "weak:",
    guarantee: { ...keyspace.guarantee, ...overrides },
  };
  return new Quorate(weaker, { identity, sessionTtlMs: 10_000, accept });
}

function methodsOf(object: object): readonly string[] {
  if (object === Object.prototype) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(object))
    .filter(([name, { value }]) => typeof value === "function" && name !== "constructor")
    .map(([name]) => name);
  return [...own, ...methodsOf(Object.getPrototypeOf(object) as object)];
}

describe("connection", { timeout: 120_000 }, () => {
  test("[API-4] a backend with weaker consistency is allowed only if `accept` names its level", async () => {
    const q = await connectWeak({ consistency: "serializable" }, "serializable");
    assert.ok((await q.lock("a").tryAcquire()).ok);
    const other = await connectWeak({ consistency: "best-effort" }, "serializable");
    assert.throws(
      () => other.lock("a"),
      (error: unknown) => QuorateError.is(error, "GUARANTEE"),
    );
    const unfenced = await connectWeak(
      { consistency: "best-effort", fencing: "none" },
      "best-effort",
    );
    assert.throws(
      () => unfenced.lock("a"),
      (error: unknown) => QuorateError.is(error, "GUARANTEE"),
    );
    // The standalone functions apply the same check as the connection's methods.
    for (const made of [
      () => lock(other, "a"),
      () => locks(other, ["a", "b"]),
      () => storedGuard(other, "a"),
      () => other.locks(["a", "b"]),
      () => other.guard("a"),
    ])
      assert.throws(made, (error: unknown) => QuorateError.is(error, "GUARANTEE"));
    for (const each of [q, other, unfenced]) await each.close();
  });

  test("[API-8] a CLOSED error names the call site of close, or the reason passed to close", async () => {
    const closedMessage = async (q: Quorate): Promise<string> => {
      const error: unknown = await q
        .lock("a")
        .tryAcquire()
        .catch((each: unknown) => each);
      assert.ok(QuorateError.is(error, "CLOSED"));
      return error.message;
    };
    const byCall = await connect("memory:");
    await byCall.close();
    assert.match(await closedMessage(byCall), /has been closed, at .*connection\.test\.js:\d+:\d+/);
    const byReason = await connect("memory:");
    await byReason.close({ because: "for the night" });
    assert.match(await closedMessage(byReason), /has been closed, for the night\./);
  });

  test("[API-9] a missing or unknown URL throws CONFIG, and only connect() without arguments reads QUORATE_URL", async () => {
    const isConfig = (error: unknown): boolean => QuorateError.is(error, "CONFIG");
    for (const url of ["quorate:127.0.0.1:2379", "etcd:x", "memory", "FILE:x", "quorate://a:b:c"])
      await assert.rejects(connect(url), isConfig, url);
    const listsForms = /CONFIG.*QUORATE_URL.*quorate:.*etcd:.*file:.*memory:/;
    const { QUORATE_URL: before } = process.env;
    try {
      delete process.env["QUORATE_URL"];
      await assert.rejects(connect(), listsForms);
      await assert.rejects(connect.lazy().ready(), listsForms);
      process.env["QUORATE_URL"] = "memory:";
      const q = await connect();
      assert.equal(q.commitment.keyspace.label, "memory:");
      await q.close();
      for (const url of [undefined, ""]) await assert.rejects(connect(url), listsForms);
    } finally {
      if (before === undefined) delete process.env["QUORATE_URL"];
      else process.env["QUORATE_URL"] = before;
    }
  });

  test("[API-13] an invalid argument throws INVALID with a message that explains the mistake", async () => {
    const q = await connect("memory:");
    const untyped = (value: unknown): never => value as never;
    const cases: readonly (readonly [call: () => unknown, says: RegExp])[] = [
      [() => connect(untyped(42)), /given 42 .*URL string/],
      [() => connect("memory:", untyped(null)), /null.*Give an object/],
      [
        () => connect("memory:", untyped({ sesionTtlMs: 1 })),
        /no option sesionTtlMs.*sessionTtlMs/,
      ],
      [() => connect("memory:", { sessionTtlMs: Number.NaN }), /NaN.*above 0/],
      [() => connect("memory:", { signal: untyped({}) }), /AbortSignal/],
      [() => connect("memory:", { closeOn: untyped(["SIGKILL"]) }), /SIGTERM/],
      [() => q.lock("a").acquire({ signal: untyped({}) }), /lock a.*AbortSignal/],
      [() => q.lock("a").tryAcquire({ timeoutMs: untyped("5") }), /lock a.*timeoutMs/],
      [() => q.lock("a").explain({ signal: untyped(1) }), /lock a.*AbortSignal/],
      [() => q.election("a").lead(() => {}, untyped(undefined)), /election a.*signal/],
      [() => q.semaphore("a", untyped(undefined)), /semaphore.*undefined/],
      [() => q.semaphore("s", { permits: 0 }), /semaphore s:.*positive/],
      [() => q.semaphore("s", { permits: 2 }).tryAcquire({ weight: 3 }), /semaphore s:.*1 to 2/],
      [() => q.semaphore("", { permits: 1 }), /semaphore:.*orders\/42/],
      [() => q.rwlock([]), /rwlock:.*orders\/42/],
      [() => q.election(""), /election:.*orders\/42/],
      [() => q.latch("a", untyped(undefined)), /latch.*undefined/],
      [() => q.barrier("a", untyped(undefined)), /barrier.*undefined/],
      [() => q.lock("a", untyped(null)), /lock.*null/],
      [() => q.lock("a").lease(untyped(undefined)), /lock a.*undefined/],
    ];
    for (const [call, pattern] of cases) {
      await assert.rejects(
        async () => call(),
        (error: unknown) => {
          assert.ok(QuorateError.is(error, "INVALID"), `${String(call)}: ${String(error)}`);
          assert.match(error.message, pattern);
          return true;
        },
      );
    }
    assert.deepEqual((await q.lock("a").explain()).holders, []);
    await q.close();
  });

  test("[API-5] a lazy connection opens on first use and is shared per URL until it is closed", async () => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const z = connect.lazy(server.url, { service: "lazy" });
    assert.equal(connect.lazy(server.url), z);
    const held = await z.lock("a").acquire();
    assert.equal((await z.lock("a").explain()).holders[0]?.service, "lazy");
    await held.release();
    assert.equal(await z.ready(), z);
    await z.close();
    assert.notEqual(connect.lazy(server.url), z);
    await server.close();
  });

  test("[API-5] [SEL-16] a lazy connection that is closed before its first call never opens", async () => {
    const z = connect.lazy("memory:");
    await z.close();
    const isClosed = (error: unknown): boolean => QuorateError.is(error, "CLOSED");
    await assert.rejects(z.lock("a").tryAcquire(), isClosed);
    await assert.rejects(z.commitment.keyspace.call({ kind: "status" }), isClosed);
  });

  test("[API-5] different credentials for the same URL get separate lazy connections", async () => {
    const url = "quorate://127.0.0.1:1";
    const of = (user: string, password = "p"): Quorate =>
      connect.lazy(url, { credentials: { user, password } });
    const all = [of("ann"), of("bob"), of("ann", "q"), connect.lazy(url)];
    for (const user of ["ann", "bob"]) {
      const tls = { cert: `${user}.pem`, key: `${user}.key` };
      all.push(connect.lazy("quorates://127.0.0.1:1", { tls }));
    }
    assert.equal(new Set(all).size, all.length);
    assert.equal(of("ann"), all[0]);
    for (const each of all) await each.close();
  });

  test("[API-5] a call keeps its signal and timeout while a lazy connection opens", async () => {
    const { keyspace } = (await connect("memory:")).commitment;
    let finishOpening = (): void => {};
    const opening = new Promise<Keyspace>((resolve) => (finishOpening = () => resolve(keyspace)));
    await using z = connect.lazy({ label: "slow:", foreign: false, open: () => opening });
    const stop = new AbortController();
    const aborted = z.kv.put("k", "aborted", { signal: stop.signal });
    stop.abort();
    await assert.rejects(aborted, { code: "ABORTED", outcome: "definite" });
    const late = z.kv.put("k", "late", { timeoutMs: 5 });
    await assert.rejects(late, { code: "TIMEOUT", outcome: "definite" });
    finishOpening();
    assert.equal(await z.kv.get("k"), undefined);
  });

  test("[API-4] [API-5] a lazy connection throws GUARANTEE on first use if the backend is too weak", async () => {
    const lazily = (label: string, accept?: Guarantee["consistency"]): Quorate => {
      const open = async (): Promise<Keyspace> =>
        (await connectWeak({ consistency: "best-effort" })).commitment.keyspace;
      return connect.lazy({ label, foreign: false, open }, { accept });
    };
    const refused = lazily("weak:refused");
    await assert.rejects(refused.lock("a").tryAcquire(), (error: unknown) =>
      QuorateError.is(error, "GUARANTEE"),
    );
    const accepted = lazily("weak:accepted", "best-effort");
    assert.ok((await accepted.lock("a").tryAcquire()).ok);
    for (const each of [refused, accepted]) await each.close();
  });

  test("[API-6] the `states` stream yields `connected`, then `lost`, and ends when the connection closes", async () => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const warned: string[] = [];
    const q = await connect(server.url, {
      sessionTtlMs: 3_000,
      logger: { warn: (message) => warned.push(message) },
    });
    const other = await connect(server.url);
    const seen: string[] = [];
    const following = (async (): Promise<void> => {
      for await (const state of q.states()) {
        seen.push(state);
        if (state === "lost") void q.close();
      }
    })();
    const held = await q.lock("a").acquire();
    await other.commitment.keyspace.call({
      kind: "leaseRevoke",
      id: (await q.commitment.session()).lease,
    });
    await following;
    assert.deepEqual(seen, ["connected", "lost"]);
    assert.match(warned.join(), /^(EXPIRED|LOST) \(definite\) session /);
    await held.release();
    await other.close();
    await server.close();
  });

  test("[API-7] every primitive has a descriptor (its API metadata) with no empty descriptions", () => {
    // An inbox has no keys of its own. The descriptor of the outbox covers it.
    // A saga guard keeps its records in a `once`.
    const others = new Set([
      "constructor",
      "explain",
      "find",
      "list",
      "kv",
      "transact",
      "namespace",
      "inbox",
      "sagaGuard",
    ]);
    const methods = Object.getOwnPropertyNames(Primitives.prototype);
    const camel = (name: string): string =>
      name.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    assert.deepEqual(
      descriptors.map(({ name }) => camel(name)).toSorted(),
      methods.filter((name) => !others.has(name)).toSorted(),
    );
    for (const { answers, guarantee, failureModes, layout } of descriptors)
      for (const text of [...Object.values(answers), guarantee, ...failureModes, ...layout])
        assert.ok(text.length >= 5);
  });

  test("[API-7] every descriptor has its methods, in the same order", () => {
    assert.deepEqual(
      apis.map(({ descriptor }) => descriptor),
      descriptors,
    );
    for (const { descriptor, explanation } of apis)
      assert.equal(explanation === undefined, descriptor.inspectOptions === undefined);
  });

  test("[API-7] the methods of a handle are those that its Api describes, and `explain`", async () => {
    await using q = await connect("memory:");
    const differences = apis.flatMap(({ descriptor, methods, streams, sdkOnly }) => {
      const { name, handle, inspectOptions = {} } = descriptor;
      const made = handle(q, (name === "locks" ? ["a"] : "a") as never, inspectOptions as never);
      const offered = methodsOf(made);
      const described = Object.keys({ explain: true, ...methods, ...streams, ...sdkOnly });
      return [
        ...offered
          .filter((each) => !described.includes(each))
          .map((each) => `${name}.${each} is not described`),
        ...described
          .filter((each) => !offered.includes(each))
          .map((each) => `${name}.${each} does not exist`),
      ];
    });
    assert.deepEqual(differences, [
      // The SDK has it as `explain(unit)`.
      "inventory.explainUnit does not exist",
      // The outbox calls it. It is not part of the queue's public type.
      "queue.retryDelayed is not described",
      // The SDK has it as `read({ from: "end" })`.
      "topic.tail does not exist",
    ]);
  });

  test("[API-11] passing one signal to many calls causes no listener leak warning", async () => {
    const warnings: Error[] = [];
    const onWarning = (warning: Error): void => void warnings.push(warning);
    process.on("warning", onWarning);
    const q = await connect("memory:");
    const { signal } = new AbortController();
    const held = await q.lock("busy").acquire();
    const waiting = Array.from({ length: 12 }, () => q.lock("busy").run(() => {}, { signal }));
    await held.release();
    await Promise.all(waiting);
    await q.close();
    process.off("warning", onWarning);
    assert.deepEqual(warnings, []);
  });
});
