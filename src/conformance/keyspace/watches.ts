/** Keyspace contract tests for leases, watches and compaction. */
import assert from "node:assert/strict";
import { utf8 } from "../../base/bytes.ts";
import type { WatchBatch } from "../../contract/keyspace.ts";
import { until } from "../until.ts";
import { collectEvents, failsWith, formatEvent, type Case } from "./fixture.ts";

export function watchCases(test: Case): void {
  test("[KS-10] revoking a lease deletes all its keys in one revision", async ({
    c,
    keyspace,
    operator,
  }) => {
    const granted = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 30_000 });
    assert.ok(granted.id > 0n && granted.ttlMs >= 30_000);
    await c.put("a", "1", granted.id);
    const { revision } = await c.put("b", "1", granted.id);
    const left = await keyspace.call({ kind: "leaseTimeToLive", id: granted.id, keys: true });
    assert.deepEqual([...left.keys].sort(), [c.key("a"), c.key("b")]);
    assert.ok(left.ttlMs > 20_000 && left.ttlMs <= granted.ttlMs, `${left.ttlMs} ms left`);
    assert.equal(left.grantedTtlMs, granted.ttlMs);
    assert.ok((await operator.call({ kind: "leases" })).ids.includes(granted.id));
    const kept = await keyspace.call({ kind: "leaseKeepAlive", id: granted.id });
    assert.equal(kept.ttlMs, granted.ttlMs);
    assert.equal(
      (await keyspace.call({ kind: "leaseRevoke", id: granted.id })).revision,
      revision + 1,
    );
    assert.deepEqual(await c.list(), []);
    assert.ok(!(await operator.call({ kind: "leases" })).ids.includes(granted.id));
  });

  test("[KS-10] lease requests report an unknown id, a duplicate id and a TTL that is too long", async ({
    keyspace,
    operator,
  }) => {
    const id = 4_242_424_242n;
    await operator.call({ kind: "leaseGrant", id, ttlMs: 30_000 });
    await failsWith(operator.call({ kind: "leaseGrant", id, ttlMs: 30_000 }), "LEASE_EXISTS");
    await failsWith(keyspace.call({ kind: "leaseRevoke", id: 12_345n }), "LEASE_NOT_FOUND");
    assert.equal((await keyspace.call({ kind: "leaseKeepAlive", id: 12_345n })).ttlMs, 0);
    assert.equal((await keyspace.call({ kind: "leaseTimeToLive", id: 12_345n })).ttlMs, -1);
    await failsWith(keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 9.1e12 }), "LEASE_TTL");
    const negative = await operator.call({ kind: "leaseGrant", id: -7n, ttlMs: 30_000 });
    assert.equal(negative.id, -7n, "ids are signed");
    for (const each of [id, -7n]) await operator.call({ kind: "leaseRevoke", id: each });
  });

  test("[KS-10] a lease that is not renewed expires, and its keys are deleted", async ({
    c,
    keyspace,
  }) => {
    const { id, revision } = await until(
      async () => {
        const lease = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 1_000 });
        // On a slow machine, the lease may expire before the put.
        const put = await c.put("a", "1", lease.id).catch(() => undefined);
        return put && { id: lease.id, revision: put.revision };
      },
      () => "no put with a lease succeeds",
    );
    assert.deepEqual(await collectEvents(c, { startRevision: revision + 1 }, 1), ["delete a"]);
    assert.equal((await keyspace.call({ kind: "leaseTimeToLive", id })).ttlMs, -1);
  });

  test("[KS-11] a watch delivers every change since its start revision, in order", async ({
    c,
  }) => {
    const { revision } = await c.put("a", "1");
    await c.put("b", "2");
    await c.delete("a");
    const watching = collectEvents(c, { startRevision: revision }, 5);
    await c.put("c", "3");
    await c.put("d", "4");
    const all = ["put a=1", "put b=2", "delete a", "put c=3", "put d=4"];
    assert.deepEqual(await watching, all);
  });

  test("[KS-11] a watch without a start revision delivers only new changes", async ({
    c,
    keyspace,
  }) => {
    await c.put("a", "1");
    const watch = keyspace.watch(c.all);
    const readyRevision = await watch.ready;
    const { revision } = await c.put("a", "2");
    assert.ok(readyRevision < revision);
    for await (const batch of watch) {
      if (batch.events.length === 0) continue;
      assert.deepEqual(
        batch.events.map((event) => formatEvent(c, event)),
        ["put a=2"],
      );
      assert.equal(batch.revision, revision);
      break;
    }
  });

  test("[KS-11] a revision's events arrive in one batch, and a delete event has only key and revision", async ({
    c,
    keyspace,
  }) => {
    const { revision } = await c.put("a", "1");
    await keyspace.call({
      kind: "txn",
      compare: [],
      success: [
        { kind: "put", key: c.key("b"), value: utf8("2") },
        { kind: "deleteRange", key: c.key("a") },
      ],
      failure: [],
    });
    let seen: WatchBatch | undefined;
    for await (const batch of keyspace.watch({
      ...c.all,
      startRevision: revision + 1,
      prevKv: true,
    })) {
      seen = batch;
      if (batch.events.length > 0) break;
    }
    assert.equal(seen?.events.length, 2);
    const gone = seen?.events.find((event) => event.kind === "delete");
    assert.deepEqual(gone?.kv, {
      key: c.key("a"),
      value: "",
      createRevision: 0,
      modRevision: revision + 1,
      version: 0,
      lease: 0n,
    });
    assert.equal(gone?.prevKv?.value, "1");
    const made = seen?.events.find((event) => event.kind === "put");
    assert.equal(made?.prevKv, undefined, "a new key has no previous value");
  });

  test("[KS-11] a watch can filter out puts or deletes", async ({ c }) => {
    const { revision: startRevision } = await c.put("a", "1");
    await c.delete("a");
    await c.put("b", "2");
    await c.delete("b");
    assert.deepEqual(await collectEvents(c, { startRevision, without: "delete" }, 2), [
      "put a=1",
      "put b=2",
    ]);
    assert.deepEqual(await collectEvents(c, { startRevision, without: "put" }, 2), [
      "delete a",
      "delete b",
    ]);
  });

  test("[KS-11] a watch from a future revision delivers nothing before that revision", async ({
    c,
    keyspace,
  }) => {
    const { revision } = await c.put("a", "1");
    const watch = keyspace.watch({ ...c.all, startRevision: revision + 2 });
    await watch.ready;
    await c.put("a", "2");
    await c.put("a", "3");
    for await (const batch of watch) {
      if (batch.events.length === 0) continue;
      assert.deepEqual(
        batch.events.map((event) => formatEvent(c, event)),
        ["put a=3"],
      );
      break;
    }
  });

  test("[KS-12] after compaction, reads and watches at older revisions fail with COMPACTED", async ({
    c,
    keyspace,
    operator,
  }) => {
    const first = await c.put("a", "1");
    await c.put("a", "2");
    const { revision } = await c.put("b", "3");
    await operator.call({ kind: "compact", revision, physical: true });
    await failsWith(
      keyspace.call({ kind: "range", ...c.all, revision: first.revision }),
      "COMPACTED",
    );
    assert.deepEqual(
      await c.list({ revision }),
      ["a=2", "b=3"],
      "the compaction revision is still readable",
    );
    await failsWith(operator.call({ kind: "compact", revision }), "COMPACTED");
    await failsWith(
      operator.call({ kind: "compact", revision: revision + 1_000_000 }),
      "FUTURE_REVISION",
    );
    const error = await failsWith(
      collectEvents(c, { startRevision: first.revision }, 1),
      "COMPACTED",
    );
    assert.equal(error.failure.details?.["compactRevision"], revision);
  });

  test("[KS-13] aborting a watch ends its loop and does not affect other watches", async ({
    c,
    keyspace,
  }) => {
    const stop = new AbortController();
    const ended = (async (): Promise<string> => {
      for await (const batch of keyspace.watch(c.all, { signal: stop.signal }))
        assert.equal(batch.events.length, 0);
      return "ended";
    })();
    const other = keyspace.watch(c.all);
    await other.ready;
    stop.abort();
    assert.equal(await ended, "ended");
    await c.put("a", "1");
    for await (const batch of other) if (batch.events.length > 0) break;
  });
}
