/** Tests that snapshots round-trip, including the history, while the store keeps changing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/support/properties.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { Malformed } from "../../../base/codec.ts";
import { prng, type Prng } from "../../../base/prng.ts";
import { OPEN_END, type KeyValue } from "../../../contract/requests.ts";
import { userHash } from "../auth/show.ts";
import { Base } from "../base.ts";
import type { Change, Entry, MetaChange } from "../effects.ts";
import { runToCompletion, toKeyValue } from "../../../contract/range.ts";
import { exportWork } from "./export.ts";
import { Importer } from "./import.ts";
import { WatchHub } from "../watch-hub.ts";

function entryOf(base: Base, changes: readonly Change[], meta: readonly MetaChange[] = []): Entry {
  const revision = changes.length === 0 ? 0 : base.revision + 1;
  return {
    index: base.appliedIndex + 1,
    term: 1,
    // Put some entries more than a second apart, because `Timeline` takes at most one sample per
    // second.
    time: base.time + (base.appliedIndex % 5 === 0 ? 1_500 : 0.25),
    transactions: [{ revision, changes, meta }],
  };
}

function someUsers(random: Prng, base: Base): readonly MetaChange[] {
  const name = random.pick(["ann", "Zo\u00eb"]);
  const revision = base.users.state.revision + 1;
  const user = { name, roles: ["r"], since: revision };
  const permissions = [{ access: "read", key: "k1" as Bytes, end: OPEN_END }] as const;
  const records: readonly MetaChange[] = [
    { kind: "userSet", user: random.chance(1, 2) ? user : { ...user, password: "hash" } },
    { kind: "userGone", name },
    { kind: "roleSet", role: { name, permissions } },
    { kind: "roleGone", name },
  ];
  return [random.pick(records), { kind: "authSet", enabled: random.chance(1, 2), revision }];
}

/** Returns a random entry that may change keys, leases, callers, alarms, compaction and users. */
function someEntry(random: Prng, base: Base): Entry {
  const changes = new Map<Bytes, Change>();
  const leases = runToCompletion(base.leaseIds()).ids;
  for (let left = random.below(4); left > 0; left--) {
    const key = `k${random.below(20)}` as Bytes;
    const lease = leases.length > 0 && random.chance(1, 3) ? random.pick(leases) : 0n;
    if (!random.chance(1, 3))
      changes.set(key, { kind: "put", key, value: `v${random.below(99)}` as Bytes, lease });
    else if (base.get(key) !== undefined) changes.set(key, { kind: "delete", key });
  }
  const meta: MetaChange[] = [];
  const id = BigInt(random.below(5)) - 2n;
  if (random.chance(1, 6)) {
    if (base.leases.get(id) === undefined)
      meta.push({ kind: "leaseGranted", id, ttlMs: 1_000 + random.below(9) });
    else meta.push({ kind: "leaseFenced", id });
  }
  if (random.chance(1, 6)) {
    if (base.callers.get(id) === undefined)
      meta.push(
        random.chance(1, 2)
          ? { kind: "callerOpened", id }
          : { kind: "callerOwned", id, owner: "ann" },
      );
    else {
      const sequence = 1 + random.below(30);
      const reply = { ok: true, response: { revision: base.revision } } as const;
      meta.push({
        kind: "replied",
        id,
        sequence,
        firstUnacked: random.below(sequence),
        request: "put",
        reply,
      });
    }
  }
  if (random.chance(1, 12))
    meta.push({ kind: "alarmed", alarm: "NOSPACE", on: random.chance(1, 2) });
  if (random.chance(1, 12) && base.revision > base.compactRevision) {
    meta.push({
      kind: "compacted",
      revision: base.compactRevision + 1 + random.below(base.revision - base.compactRevision),
    });
  }
  if (random.chance(1, 8)) meta.push(...someUsers(random, base));
  return entryOf(base, [...changes.values()], meta);
}

function statesOf(base: Base): unknown {
  const states: unknown[] = [];
  for (let revision = Math.max(1, base.compactRevision); revision <= base.revision; revision++) {
    const work = base.range({ kind: "range", key: "" as Bytes, end: OPEN_END, revision });
    assert.ok(!("code" in work));
    states.push(runToCompletion(work).kvs);
  }
  return states;
}

function watchHistory(base: Base): readonly KeyValue[] {
  const seen: KeyValue[] = [];
  const hub = new WatchHub(base, () => {});
  hub.open(
    {
      key: "" as Bytes,
      end: OPEN_END,
      startRevision: Math.max(1, base.compactRevision),
      prevKv: true,
    },
    {
      started: () => {},
      batch: (batch) => {
        for (const { kv, prevKv } of batch.events)
          seen.push(kv, ...(prevKv === undefined ? [] : [prevKv]));
        return true;
      },
      ended: (failure) => assert.fail(failure.what),
    },
  );
  while (hub.deliver());
  return seen;
}

/** Returns everything that a reader can observe in `base`. */
function observe(base: Base): unknown {
  return {
    meta: [
      base.revision,
      base.compactRevision,
      base.appliedIndex,
      base.term,
      base.time,
      [...base.alarms],
      [...base.timeline.instants],
    ],
    states: statesOf(base),
    watched: watchHistory(base),
    live: base.versions.liveKeys,
    leases: new Map(
      [...base.leases.all()].map(({ id, ttlMs, fenced }) => {
        return [id, [ttlMs, fenced, runToCompletion(base.leaseTimeToLive(id, true, 0)).keys]];
      }),
    ),
    auth: [base.users.state, userHash(base.users), base.users.bytes],
    callers: [...base.callers.all()].map((caller) => ({
      ...caller,
      replies: [...caller.replies.entries()],
    })),
  };
}

function importRecords(records: readonly Uint8Array[]): Base {
  const importer = new Importer();
  for (const record of records) importer.add(record);
  return importer.take();
}

test("[SNAP-1] [SNAP-2] [SNAP-3] a snapshot holds the state as it was when the export began, despite later writes and compactions", async () => {
  await fc.assert(
    fc.property(fc.integer(), (seed) => {
      const random = prng(seed);
      const base = new Base();
      const act = (): void => {
        base.apply(someEntry(random, base), 0);
        if (random.chance(1, 10)) runToCompletion(base.compactWork());
      };
      for (let step = random.below(80); step > 0; step--) act();
      const before = observe(base);
      const records: Uint8Array[] = [];
      for (const record of exportWork(base)) {
        records.push(record);
        for (let step = random.below(4); step > 0; step--) act();
      }
      const copy = importRecords(records);
      assert.deepEqual(observe(copy), before);
      const again = importRecords(records);
      for (let step = 0; step < 30; step++) {
        const entry = someEntry(random, copy);
        copy.apply(entry, 0);
        again.apply(entry, 0);
        if (random.chance(1, 5)) runToCompletion(again.compactWork());
      }
      assert.deepEqual(observe(again), observe(copy));
      const second = importRecords([...exportWork(again)]);
      assert.deepEqual(observe(second), observe(copy));
    }),
    { numRuns: 200 },
  );
});

function largeBase(): Base {
  const base = new Base();
  for (let at = 0; at < 40; at++) {
    const changes = Array.from({ length: 100 }, (_, key): Change => {
      return {
        kind: "put",
        key: `${at}/${key}` as Bytes,
        value: "x".repeat(200) as Bytes,
        lease: 0n,
      };
    });
    base.apply(entryOf(base, changes), 0);
  }
  return base;
}

test("[SNAP-4] a large export uses records of bounded size and omits keys written after it began", () => {
  const base = largeBase();
  const before = observe(base);
  const records: Uint8Array[] = [];
  for (const record of exportWork(base)) {
    records.push(record);
    const key = `${records.length % 2 === 0 ? "0" : "z"}${records.length}` as Bytes;
    base.apply(entryOf(base, [{ kind: "put", key, value: "new" as Bytes, lease: 0n }]), 0);
  }
  assert.ok(records.length > 8);
  assert.ok(records.every((record) => record.length <= 256 << 10));
  assert.deepEqual(observe(importRecords(records)), before);
});

test("[SNAP-4] the replies of one caller are spread over records of bounded size", () => {
  const base = new Base();
  base.callers.open(7n, 0, "ann");
  for (let sequence = 3; sequence < 23; sequence++) {
    const response = { revision: sequence, result: "r".repeat(100_000) as Bytes };
    base.callers.record(7n, sequence, 3, { request: "run", reply: { ok: true, response } }, 0);
  }
  const records = [...exportWork(base)];
  assert.ok(records.every((record) => record.length <= 256 << 10));
  const stored = ({ callers }: Base) =>
    [...callers.all()].map((each) => ({ ...each, replies: [...each.replies.entries()] }));
  assert.deepEqual(stored(importRecords(records)), stored(base));
});

test("[SNAP-5] a snapshot is rejected if it is truncated or a record is missing, duplicated or out of order", () => {
  const records = [...exportWork(largeBase())];
  const attempt = (some: readonly Uint8Array[]): void =>
    assert.throws(() => importRecords(some), Malformed);
  for (let at = 0; at < records.length - 1; at++) attempt(records.slice(0, at + 1));
  attempt(records.slice(1));
  attempt([...records, records[0] as Uint8Array]);
  attempt([records[0] as Uint8Array, ...records]);
  attempt(records.toReversed());
  attempt(records.toSpliced(1, 0, records[1] as Uint8Array));
});

test("[SNAP-6] importing corrupt bytes throws no error other than Malformed", () => {
  const random = prng(11);
  const base = new Base();
  for (let step = 0; step < 60; step++) base.apply(someEntry(random, base), 0);
  const records = [...exportWork(base)];
  for (let run = 0; run < 3_000; run++) {
    const copy = records.map((record) => record.slice());
    const record = random.pick(copy);
    record[random.below(record.length)] = random.below(256);
    try {
      observe(importRecords(copy));
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
    }
  }
});

test("[SNAP-7] an empty store round-trips, and a snapshot omits keys deleted before the compacted revision", () => {
  assert.deepEqual(observe(importRecords([...exportWork(new Base())])), observe(new Base()));
  const base = new Base();
  base.apply(entryOf(base, [{ kind: "put", key: "a" as Bytes, value: "" as Bytes, lease: 0n }]), 0);
  base.apply(entryOf(base, [{ kind: "delete", key: "a" as Bytes }]), 0);
  base.apply(entryOf(base, [{ kind: "put", key: "b" as Bytes, value: "" as Bytes, lease: 0n }]), 0);
  base.apply(entryOf(base, [], [{ kind: "compacted", revision: 4 }]), 0);
  const copy = importRecords([...exportWork(base)]);
  const entries: KeyValue[] = [];
  copy.versions.scan("" as Bytes, undefined, (entry) => entries.push(toKeyValue(entry.newest)) > 0);
  assert.deepEqual(
    entries.map((kv) => kv.key),
    ["b"],
  );
});
