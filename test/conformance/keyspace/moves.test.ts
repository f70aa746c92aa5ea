/**
 * Tests the steps of a move on every backend. A move concerns the whole store, so the tests of one
 * backend run in order: the store is first a target, and then a source. etcd is only a source.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { type Bytes, EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { MOVE_PAGE_KEYS } from "../../../src/contract/move.ts";
import type { Request } from "../../../src/contract/requests.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { TIER } from "../../support/effort.ts";
import { until } from "../../support/until.ts";
import { etcdApiVariant, keyspaceVariants, type OpenVariant, serverVariant } from "../variants.ts";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import { complete, keysOf, load, move, pagesOf } from "./move-steps.ts";

const key = utf8("plain/a");
const put = (name: Bytes, lease?: bigint): Request => ({
  kind: "put",
  key: name,
  value: EMPTY,
  lease,
});
const CLOSE = { kind: "close", other: "postgres://new/db" } as const;

async function assertRefuses(q: Quorate, lease: bigint, message: RegExp): Promise<void> {
  const { keyspace } = q.commitment;
  const never = { key, result: "less", target: { kind: "version", value: 0 } } as const;
  const requests: readonly Request[] = [
    put(key),
    { kind: "range", key },
    { kind: "deleteRange", key },
    { kind: "txn", compare: [never], success: [], failure: [{ kind: "deleteRange", key }] },
    { kind: "leaseGrant", id: 0n, ttlMs: 5_000 },
    { kind: "leaseKeepAlive", id: lease },
    { kind: "leaseRevoke", id: lease },
  ];
  const calls = requests.map((request) => (): Promise<unknown> => keyspace.call(request));
  const limit = q.limit("api", { rate: "5/s", onOutage: "open" });
  calls.push(
    () => q.counter("c").add(1),
    () => q.counter("c").get(),
  );
  for (const call of calls) assert.match((await failsWith(call(), "MOVED")).message, message);
  const allowed = await limit.allow("ann", { timeoutMs: 30_000 });
  assert.ok(allowed.ok && allowed.outage);
  await keyspace.call({ kind: "status" });
}

/**
 * Each tier takes the backends whose code differs. A protocol handler and `quorate/backend` refuse
 * these requests.
 */
const NAMES = { short: /^memory/, ci: /^(etcd$|postgres.* executor|redis|quorate)/ }[TIER ?? ""];
const variants = [
  ...new Set([...keyspaceVariants, ...(TIER === "ci" ? [serverVariant] : [])]),
].filter(({ name }) => NAMES?.test(name) ?? !/^(http|storage)/.test(name));

for (const variant of variants) {
  describe(`moves over ${variant.name}`, { timeout: 240_000, skip: variant.skip ?? false }, () => {
    let [open, old, q] = [] as unknown as [OpenVariant, Quorate, Quorate];
    let [source, store] = [] as unknown as [Keyspace, Keyspace];
    let [lease, oldToken] = [0n, 0];
    let alive: NodeJS.Timeout;
    before(async () => {
      alive = setInterval(() => {}, 1_000);
      // The source is the older store, as it usually is.
      old = await connect("memory:");
      source = old.commitment.keyspace;
      open = await variant.open();
      q = await open.client("ann");
      store = q.commitment.keyspace;
      lease = (await source.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 })).id;
      for (const name of ["z", "a", "m", "a"]) await source.call(put(utf8(`plain/${name}`)));
      await source.call({ ...put("plain/\0\xff" as Bytes, lease), value: "\0\\$$\xff" } as Request);
      for (let from = 0; from <= MOVE_PAGE_KEYS; from += 100) {
        const success = Array.from({ length: 100 }, (_, at) => put(utf8(`many/${from + at}`)));
        await source.call({ kind: "txn", compare: [], success, failure: [] } as Request);
      }
      await old.queue("emails").add("later", { delayMs: 1 });
      oldToken = await old.lock("report").run(({ token }) => token);
      await move(source, { ...CLOSE, id: "in" });
    });
    after(async () => {
      await Promise.all([open.close(), old.close()]);
      clearInterval(alive);
    });

    if (variant.name.startsWith("etcd")) {
      test("[MOVE-7] etcd is refused as a target, and the keys of a move are reserved", async () => {
        await failsWith(load(source, store, "in"), "GUARANTEE");
        await failsWith(store.call(put(utf8("quorate/closed"))), "PERMISSION_DENIED");
      });

      test("[MOVE-7] the pages of etcd have its keys and their leases", async () => {
        await store.call({ kind: "leaseGrant", id: lease, ttlMs: 600_000 });
        // The copies have no values, and an unreadable deadline would add keys of its own.
        const kvs = (await keysOf(source)).filter((kv) => !kv.key.startsWith("due/"));
        await Promise.all(kvs.map((kv) => store.call(put(kv.key, kv.lease))));
        const leases = (await pagesOf(store)).flatMap((page) => page.leases);
        assert.deepEqual(leases, [{ id: lease, ttlMs: 600_000 }]);
        assert.deepEqual(
          (await keysOf(store)).map((kv) => kv.key),
          kvs.map((kv) => kv.key),
        );
      });
    } else {
      test("[MOVE-5] a store that has data is refused as a target", async () => {
        await store.call(put(key));
        assert.match((await failsWith(load(source, store, "full"), "CONFIG")).message, /has data/);
        await store.call({ kind: "deleteRange", key });
      });

      test("[MOVE-2] [MOVE-5] a loading target refuses clients, and is empty after a discard", async () => {
        await load(source, store, "first");
        await assertRefuses(q, lease, /is not open yet/);
        await assertRefuses(await open.client("late"), lease, /loading old:/);
        await failsWith(move(store, { ...CLOSE, id: "other" }), "INVALID");
        await complete(store, "discard", "first");
        assert.deepEqual(await keysOf(store), []);
        assert.equal((await store.call({ kind: "leaseTimeToLive", id: lease })).ttlMs, -1);
        await failsWith(move(store, { kind: "open", id: "first", keys: 0 }), "INVALID");
        await failsWith(load(source, store, "first"), "INVALID");
      });

      test("[MOVE-6] [MOVE-3] [MOVE-11] a target gets keys, revisions and leases, also if each step is repeated", async () => {
        for (let runs = 0; runs < 2; runs++) await load(source, store, "in");
        assert.equal((await pagesOf(source)).length, 2);
        assert.deepEqual(await keysOf(store), await keysOf(source));
        const [kv] = await keysOf(source);
        for (const wrong of [
          { modRevision: 2 ** 52 },
          { version: 0 },
          { lease: 1n },
          { key: EMPTY },
        ]) {
          const page = { kvs: [{ ...kv, ...wrong }], leases: [] } as never;
          await failsWith(
            move(store, { kind: "load", id: "in", ...(page as object) } as never),
            "INVALID",
          );
        }
        const { length } = await keysOf(source);
        const early = await failsWith(complete(store, "open", "in", length + 1), "INVALID");
        assert.deepEqual([early.outcome, early.details["phase"]], ["definite", "loading"]);
        for (let runs = 0; runs < 2; runs++) await complete(store, "open", "in", length);
        await failsWith(move(store, { kind: "discard", id: "in" }), "INVALID");
        const sort = { target: "create", order: "ascend" } as const;
        const { kvs, revision } = await store.call({
          kind: "range",
          key: utf8("plain/"),
          end: utf8("plain0"),
          sort,
        });
        assert.deepEqual(
          kvs.map((each) => each.key.slice(6)),
          ["z", "a", "m", "\0\xff"],
        );
        const theirs = await keysOf(source);
        for (const each of kvs)
          assert.deepEqual(
            { ...each },
            theirs.find((one) => one.key === each.key),
          );
        assert.ok(revision > (await move(source, { kind: "show" })).revision);
        const kept = await store.call({ kind: "leaseTimeToLive", id: lease, keys: true });
        assert.deepEqual([kept.grantedTtlMs, kept.keys], [600_000, ["plain/\0\xff"]]);
      });

      test("[MOVE-6] a client that was connected before gets higher tokens, and deadlines fire", async () => {
        const tokens = [oldToken];
        for (const each of [q, await open.client("new"), q])
          tokens.push(await each.lock("report").run(({ token }) => token));
        assert.deepEqual(
          tokens,
          [...new Set(tokens)].toSorted((a, b) => a - b),
        );
        await until(
          async () => (await q.queue("emails").explain()).ready === 1,
          () => "the job is due",
        );
      });
    }

    test("[MOVE-1] the closed store has every acknowledged write, and no other", async () => {
      const acknowledged: string[] = [];
      const writeUntilRefused = async (
        name: string,
        write: (key: string) => Promise<unknown>,
      ): Promise<void> => {
        for (let n = 0; ; acknowledged.push(`race-${name}-${n++}`))
          try {
            await write(`race-${name}-${n}`);
          } catch (error) {
            return void (await failsWith(Promise.reject(error), "MOVED"));
          }
      };
      const writers = [await open.client("bob"), await open.client("cid")].flatMap((each, at) => [
        writeUntilRefused(`put${at}`, (name) => each.commitment.keyspace.call(put(utf8(name)))),
        writeUntilRefused(`run${at}`, (name) => each.counter(name).add(1)),
      ]);
      await until(
        () => acknowledged.length >= 40,
        () => "the writers are busy",
      );
      const { revision } = await move(store, { ...CLOSE, id: "out" });
      const first = await keysOf(store);
      await Promise.all(writers);
      const stored = new Set(first.flatMap((kv) => /race-\w+-\d+/.exec(kv.key) ?? []));
      assert.deepEqual([...stored].toSorted(), acknowledged.toSorted());
      assert.deepEqual(await keysOf(store), first);
      assert.equal((await move(store, { ...CLOSE, id: "out" })).revision, revision);
    });

    test("[MOVE-3] a source that is opened again serves its clients, and ignores a late close", async () => {
      await assertRefuses(q, lease, /is closed, because it is moving to postgres:\/\/new\/db/);
      for (let runs = 0; runs < 2; runs++) await move(store, { kind: "reopen", id: "out" });
      await failsWith(move(store, { ...CLOSE, id: "out" }), "INVALID");
      await failsWith(move(store, { kind: "finish", id: "out" }), "INVALID");
      await q.counter("c").add(1);
      assert.ok((await store.call({ kind: "leaseKeepAlive", id: lease })).ttlMs > 0);
    });

    test("[MOVE-2] [MOVE-4] holders, waiters and watches end, and no deadline fires", async () => {
      const holder = await open.client("holder", 3_000);
      const held = await holder.lock("report").acquire();
      const waiting = failsWith(q.lock("report").acquire(), "MOVED").catch(
        (error: unknown) => error,
      );
      await until(
        async () => (await q.lock("report").explain()).waiters.length === 1,
        () => "it waits",
      );
      const watch = store.watch({ key });
      await watch.ready;
      const watching = failsWith(watch[Symbol.asyncIterator]().next(), "MOVED");
      // A Quorate server fires deadlines itself, so only `quorate://` can close it.
      // Behind its etcd API, a Quorate server does not know of the move, and would fire the deadline.
      if (variant !== etcdApiVariant) await q.queue("emails").add("soon", { delayMs: 200 });
      await move(store, { ...CLOSE, id: "last" });
      const view = await keysOf(store);
      await Promise.all([
        watching,
        until(
          () => held.signal.aborted,
          () => "the holder gives up",
        ),
      ]);
      assert.match(String(await waiting), /MOVED/);
      assert.ok(QuorateError.is(held.signal.reason, "LOST"));
      assert.match(String(held.signal.reason), /moving to postgres/);
      const lasting = (kvs: typeof view): typeof view => kvs.filter((kv) => kv.lease === 0n);
      assert.deepEqual(lasting(await keysOf(store)), lasting(view));
    });

    test("[MOVE-3] a source that has moved never opens again", async () => {
      for (let runs = 0; runs < 2; runs++) await move(store, { kind: "finish", id: "last" });
      await failsWith(move(store, { kind: "reopen", id: "last" }), "INVALID");
      await failsWith(move(store, { ...CLOSE, id: "next" }), "INVALID");
      await assertRefuses(await open.client("late"), lease, /has moved to postgres:\/\/new\/db/);
    });
  });
}
