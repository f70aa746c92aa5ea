/** Tests `q.transact` under faults, and compares its reads with a Map. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import type { Request } from "../../../../src/contract/requests.ts";
import { transact } from "../../../../src/mechanisms/agreement/transact/transact.ts";
import { connect, type Transaction } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { assertAsync, fc } from "../../../support/properties.ts";

const lost = fail("UNAVAILABLE", { object: "test", what: "lost the reply", remedy: "" });

test("[TRANSACT-2] get and range return what a Map with the same writes returns", async () => {
  await using root = await connect("memory:");
  const key = fc.constantFrom("a", "k/1", "k/2", "k/3", "k/4", "k/5", "z");
  const writes = fc.array(fc.tuple(key, fc.option(fc.constantFrom("", "1"), { freq: 2 })));
  const page = fc.record({
    limit: fc.option(fc.integer({ min: 1, max: 4 }), { nil: undefined }),
    after: fc.option(key, { nil: undefined, freq: 2 }),
  });
  let count = 0;
  const property = fc.property(writes, writes, key, page, async (old, own, read, options) => {
    const [q, model] = [root.namespace([count++]), new Map<string, string>()];
    const write = (tx: Transaction, all: typeof own): void => {
      for (const [name, value] of all) {
        if (value === null) tx.delete(name);
        else tx.put(name, value);
        if (value === null) model.delete(name);
        else model.set(name, value);
      }
    };
    await q.transact((tx) => write(tx, old));
    await q.transact(async (tx) => {
      write(tx, own);
      assert.equal((await tx.get(read))?.value, model.get(read));
      const all = [...model.keys()]
        .filter((name) => name.startsWith("k/") && name > (options.after ?? ""))
        .sort()
        .map((name) => ({ key: name, value: model.get(name) }));
      const entries = all.slice(0, options.limit);
      const more = entries.length < all.length;
      assert.deepEqual(await tx.range({ prefix: "k/" }, options), { entries, more });
    });
  });
  await assertAsync(property, 200);
});

test("[TRANSACT-2] reads that begin together share a snapshot, and only the first attempt may be stale", async () => {
  await using q = await connect("memory:");
  const sent: Request[] = [];
  const spied = wrapped(q, (inner) => ({
    call: async (request, options) => {
      const response = await inner.call(request, options);
      if (sent.push(request) === 1) await q.kv.put("b", "new");
      return response;
    },
  }));
  const seen: unknown[] = [];
  const work = async (tx: Transaction): Promise<void> => {
    seen.push((await Promise.all([tx.get("a"), tx.get("b")]))[1]?.value);
    tx.put("c", "");
  };
  await transact(spied, work, { consistency: "serializable" });
  assert.deepEqual(seen, [undefined, "new"]);
  assert.deepEqual(
    sent.flatMap((each) => (each.kind === "range" ? [each.consistency] : [])),
    ["serializable", "serializable", undefined, undefined],
  );
});

test("[TRANSACT-4] an attempt whose snapshot is compacted runs again, even if it catches the error", async () => {
  await using q = await connect("memory:");
  for (const onError of [undefined, () => undefined]) {
    let attempts = 0;
    const result = await q.transact(async (tx) => {
      await tx.get("a");
      if (++attempts === 1) {
        const put = await q.kv.put("b", "new");
        assert.ok(put.ok);
        await q.commitment.keyspace.call({ kind: "compact", revision: put.revision });
      }
      return (await tx.get("b").catch(onError))?.value;
    });
    assert.deepEqual([result, attempts], [{ ok: true, value: "new" }, 2]);
  }
});

test("[TRANSACT-4] the budget, the time limit and the signal each end the retries", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const times: number[] = [];
  const conflicting = async (tx: Transaction): Promise<void> => {
    times.push(clock.elapsedMs);
    await tx.get("hot");
    await q.kv.put("hot", "other");
    tx.put("cold", "");
  };
  const retry = { attempts: 3, minMs: 100, maxMs: 1_000 };
  const ends = (code: string, options: object, work = conflicting): Promise<void> =>
    assert.rejects(clock.runUntil(q.transact(work, options)), { code, outcome: "definite" });
  await ends("CONTENTION", { retry });
  const [first = 0, second = 0, third = 0] = times;
  assert.ok(times.length === 3 && second - first >= 50 && third - second >= 100, times.join());
  const begunAt = clock.elapsedMs;
  await ends("TIMEOUT", { timeoutMs: 500 });
  await ends("TIMEOUT", { timeoutMs: 500 }, () => new Promise(() => {}));
  assert.equal(clock.elapsedMs - begunAt, 1_000);
  await ends("ABORTED", { signal: AbortSignal.abort() }, () => assert.fail("must not run"));
  assert.equal(await q.kv.get("cold"), undefined);
});

test("[TRANSACT-6] a lost reply is indefinite only for the commit, which is not repeated", async () => {
  await using q = await connect("memory:");
  for (const [kind, outcome, stored] of [
    ["range", "definite", undefined],
    ["txn", "indefinite", "x"],
  ] as const) {
    const losing = wrapped(q, (inner) => ({
      call: async (request, options) => {
        const response = await inner.call(request, options);
        if (request.kind === kind) throw lost;
        return response;
      },
    }));
    const appending = transact(losing, async (tx) =>
      tx.put("a", `${(await tx.get("a"))?.value ?? ""}x`),
    );
    await assert.rejects(appending, { code: "UNAVAILABLE", outcome, object: "transaction" });
    assert.equal((await q.kv.get("a"))?.value, stored);
  }
});

test("[TRANSACT-8] a callback that throws writes nothing, and its transaction cannot be used later", async () => {
  await using q = await connect("memory:");
  const thrown = new Error("no funds");
  let leaked: Transaction | undefined;
  const throwing = q.transact((tx) => {
    (leaked = tx).put("a", "1");
    throw thrown;
  });
  await assert.rejects(throwing, (error) => error === thrown);
  assert.throws(() => leaked?.put("a", "2"), /INVALID .* after its callback had ended/);
  await assert.rejects(async () => await leaked?.get("a"), { code: "INVALID" });
  assert.equal(await q.kv.get("a"), undefined);
});

test("[TRANSACT-7] [TRANSACT-8] invalid arguments and large writes are refused", async () => {
  await using q = await connect("memory:");
  for (const call of [
    () => q.transact(undefined as never),
    () => q.transact(() => {}, { attempts: 1 } as never),
    () => q.transact(() => {}, { retry: { attempts: 0 } }),
    () => q.transact(() => {}, { consistency: "eventual" as never }),
    () => q.transact(() => {}, { conditions: {} as never }),
    () => q.transact((tx) => tx.put("a", 1 as never)),
    () => q.transact((tx) => tx.get("")),
    () => q.transact((tx) => tx.range("a" as never)),
    () => q.transact((tx) => tx.range({ prefix: "" }, { limit: 0 })),
  ])
    await assert.rejects(call, { code: "INVALID" }, String(call));
  const large = q.transact((tx) => tx.put("a", "x".repeat(2 << 20)));
  await assert.rejects(large, { code: "TOO_LARGE", outcome: "definite" });
});
