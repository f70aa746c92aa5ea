/** Tests recovery from a snapshot and the log records after it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../base/bytes.ts";
import { ByteWriter, Malformed } from "../../base/codec.ts";
import { Base } from "../keyspace/base.ts";
import type { Effects } from "../keyspace/effects.ts";
import { encodeEntry } from "../keyspace/entry-codec.ts";
import { encodeConfiguration } from "../raft/configuration.ts";
import type { Configuration, Entry } from "../raft/messages.ts";
import { startRaft } from "../raft/raft.ts";
import { decodeRecord, encodeRecord, type LogRecord } from "./log-record.ts";
import { Contradiction, Recovery } from "./recovery.ts";

const THREE: Configuration = { voters: [1, 2, 3], learners: [] };
const ALONE: Configuration = { voters: [1], learners: [] };

function data(index: number, term: number, ...transactions: readonly Effects[]): Entry {
  const writer = new ByteWriter();
  encodeEntry(writer, { time: 1_000 + index, transactions });
  return { index, term, kind: "data", data: writer.take() };
}
function config(index: number, term: number, members = THREE): Entry {
  return { index, term, kind: "config", data: encodeConfiguration(members) };
}
/** Returns consecutive entries with the given terms, starting at index `first`. */
function entriesFrom(first: number, ...terms: readonly number[]): readonly Entry[] {
  return terms.map((term, at) => data(first + at, term));
}
function record(
  entries: readonly Entry[],
  commit: number,
  extra: Partial<LogRecord> = {},
): LogRecord {
  const term = entries.at(-1)?.term ?? 9;
  return { hardState: { term, vote: 2 }, commit, install: undefined, entries, ...extra };
}
/** Returns a committed state that looks as if it was loaded from a snapshot at `index`. */
function state(index: number, term: number, membership = THREE): Base {
  const base = new Base();
  base.members.configure(membership);
  for (let at = 1; at <= index; at++)
    base.apply({ index: at, term: at === index ? term : 1, time: 0, transactions: [] }, 0);
  return base;
}
function recover(
  base: Base,
  records: readonly LogRecord[],
  tail = 1 << 20,
): ReturnType<Recovery["end"]> & { base: Base; last: number } {
  const recovery = new Recovery(base, 1, tail);
  for (const each of records) recovery.add(each);
  const found = recovery.end();
  const { log } = startRaft({ id: 1, random: () => 0 }, found.durable);
  return { ...found, base, last: log.last };
}

test("[REC-1] committed entries are applied, and a later record can replace uncommitted ones", () => {
  const records = [record(entriesFrom(1, 1, 1, 1), 1), record(entriesFrom(3, 2), 2), record([], 2)];
  const { base, durable, last, install } = recover(new Base(), records);
  assert.deepEqual([base.appliedIndex, last, install], [2, 3, undefined]);
  assert.deepEqual(
    durable.entries.map(({ index, term }) => [index, term]),
    [
      [1, 1],
      [2, 1],
      [3, 2],
    ],
  );
  assert.deepEqual(durable.hardState, { term: 9, vote: 2 });
});

test("[REC-2] a sole voter applies every logged entry during recovery and keeps none in memory", () => {
  const { base, durable, last } = recover(state(2, 1, ALONE), [record(entriesFrom(3, 1, 1, 2), 2)]);
  assert.deepEqual([base.appliedIndex, last, durable.entries.length], [5, 5, 0]);
  assert.deepEqual(durable.snapshot, { index: 5, term: 2, source: 1, config: ALONE });
});

test("[REC-3] the newest configuration in the log applies until its entry is replaced", () => {
  const base = state(1, 1, ALONE);
  const grown = { voters: [1], learners: [2] };
  const both = { voters: [1, 2], learners: [] };
  const cut = [record([config(2, 1, grown), data(3, 1), config(4, 1, both), data(5, 1)], 1)];
  const { base: found } = recover(base, cut);
  assert.equal(found.appliedIndex, 1, "with two voters, a local write is not a majority");
  const again = recover(state(1, 1, ALONE), [...cut, record(entriesFrom(4, 2), 1)]);
  assert.equal(
    again.base.appliedIndex,
    4,
    "the configuration was replaced, so the member is the sole voter",
  );
});

test("[REC-4] recovery discards a log that lacks the snapshot's last entry, and starts a new log at the snapshot", () => {
  const other = recover(state(3, 5), [
    record(entriesFrom(1, 1, 1, 1, 1, 1), 1, { hardState: { term: 1, vote: 3 } }),
  ]);
  assert.deepEqual([other.base.appliedIndex, other.last], [3, 3]);
  assert.deepEqual(other.install, { index: 3, term: 5 });
  assert.deepEqual(other.durable.hardState, { term: 5, vote: 0 });
  const shorter = recover(state(3, 5), [record(entriesFrom(1, 1), 1)]);
  assert.deepEqual(shorter.install, { index: 3, term: 5 });
  const same = recover(state(3, 5), [record(entriesFrom(1, 1, 1, 5, 5), 3)]);
  assert.deepEqual([same.last, same.install], [4, undefined]);
});

test("[REC-4] recovery finds the entries that follow an installed snapshot, even if it starts from a newer snapshot", () => {
  const records = [
    record(entriesFrom(1, 1, 1, 1, 1, 1), 1),
    record(entriesFrom(4, 5), 3, { install: { index: 3, term: 5 } }),
    record(entriesFrom(5, 5, 5), 5),
  ];
  const { base, last } = recover(state(3, 5), records);
  assert.deepEqual([base.appliedIndex, last], [5, 6]);
  const later = recover(state(5, 5), records);
  assert.deepEqual([later.base.appliedIndex, later.last, later.install], [5, 6, undefined]);
});

test("[REC-5] recovery rejects gaps, decreasing terms, replaced committed entries and missing snapshots", () => {
  const wrong: readonly (readonly LogRecord[])[] = [
    [record(entriesFrom(3, 1), 0)],
    [record(entriesFrom(1, 1), 0), record(entriesFrom(3, 1), 0)],
    [record(entriesFrom(1, 4), 0), record(entriesFrom(2, 3), 0)],
    [record(entriesFrom(1, 1, 1), 2), record(entriesFrom(2, 2), 2)],
    [record([], 0, { install: { index: 7, term: 1 } })],
  ];
  for (const records of wrong) assert.throws(() => recover(new Base(), records), Contradiction);
});

test("[REC-6] recovery keeps only the most recent applied entries, and the configuration that preceded them", () => {
  const entries = [
    ...entriesFrom(2, 1, 1, 1),
    config(5, 1, { ...THREE, learners: [4] }),
    ...entriesFrom(6, 1, 1, 1, 1, 1, 1),
  ];
  const { durable } = recover(state(1, 1), [record(entries, 11)], 60);
  assert.ok(durable.entries.length < 6 && durable.entries.length > 0);
  assert.deepEqual(durable.snapshot.config, { ...THREE, learners: [4] });
  assert.equal(durable.applied, 11);
  assert.equal(durable.entries.at(-1)?.index, 11);
});

test("[REC-7] a record round-trips, and is malformed if it is truncated or has trailing bytes", () => {
  const written = record(
    [
      ...entriesFrom(7, 1, 2),
      config(9, 2),
      { index: 10, term: 3, kind: "noop", data: new Uint8Array(0) },
    ],
    8,
    {
      install: { index: 6, term: 1 },
    },
  );
  const writer = new ByteWriter();
  encodeRecord(writer, written);
  const bytes = writer.take();
  assert.deepEqual(decodeRecord(bytes), written);
  for (let length = 0; length < bytes.length; length++)
    assert.throws(() => decodeRecord(bytes.subarray(0, length)), Malformed);
  assert.throws(() => decodeRecord(Uint8Array.of(...bytes, 0)), Malformed);
});

test("[REC-1] recovery drops compacted history, so a log can be larger than the memory", () => {
  const base = state(1, 1, ALONE);
  const recovery = new Recovery(base, 1, 0);
  const value = utf8("x".repeat(10_000));
  for (let revision = 2; revision < 100; revision++) {
    const overwrite: Effects = {
      revision,
      changes: [{ kind: "put", key: utf8("k"), value, lease: 0n }],
      meta: [{ kind: "compacted", revision: revision - 1 }],
    };
    recovery.add(record([data(revision, 1, overwrite)], revision));
    assert.ok(base.bytes < 3 * value.length, `${base.bytes} bytes at revision ${revision}`);
  }
  assert.equal(base.revision, 99);
});
