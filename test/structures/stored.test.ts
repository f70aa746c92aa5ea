import assert from "node:assert/strict";
import { test } from "node:test";
import { intCodec, numberCodec } from "../../src/base/codec.ts";
import { crc32cOf } from "../../src/base/crc32c.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { fc } from "../support/properties.ts";
import {
  countMinSketch,
  ddSketch,
  hyperLogLog,
  topK,
  boundedLoadRing,
  hashRing,
  jumpHash,
  rendezvousHash,
  policy,
  bloomFilter,
} from "../../src/sdk/structures/index.ts";
import * as crdts from "../../src/sdk/structures/convergence.ts";
import * as ordering from "../../src/sdk/structures/ordering.ts";
import { LwwRegister } from "../../src/structures/convergence/registers.ts";
import { store } from "../../src/structures/stored.ts";
import { check, names } from "./samples.ts";

const keys = [...names("key", 30), "größe", "a key that is longer than two blocks of the hash"];
const checksum = (bytes: Uint8Array): number => crc32cOf(bytes, 0, bytes.length - 4);

/** Changes one byte and recomputes the checksum. */
function forge(bytes: Uint8Array, at: number, value: number): Uint8Array {
  const copy = Buffer.from(bytes.with(at, value));
  copy.writeUInt32BE(checksum(copy), copy.length - 4);
  return copy;
}

function testStoredForm<T, S extends { add(item: T): unknown; toBytes(): Uint8Array }>(
  name: string,
  kind: { fromBytes(bytes: Uint8Array): S },
  structure: S,
  items: T[],
  pinned: number,
): void {
  for (const item of items.slice(1)) structure.add(item);
  const bytes = structure.toBytes();

  // Users have stored bytes in this format. If this test fails, add a new format version. Do not
  // change the pinned checksum.
  test(`[STRUCT-1] ${name} serialises to format 1, and a restored copy behaves like the original`, () => {
    assert.equal(checksum(bytes), pinned);
    const buffer = Buffer.concat([Buffer.of(0), bytes]).subarray(1);
    const copy = kind.fromBytes(buffer);
    buffer.fill(0);
    for (const each of [copy, structure]) for (const item of items) each.add(item);
    assert.deepEqual(copy.toBytes(), structure.toBytes());
  });

  test(`[STRUCT-2] ${name} rejects corrupt bytes, other kinds and newer formats, and handles forged bytes safely`, async () => {
    assert.throws(
      () => kind.fromBytes(forge(bytes, 1, name === "topK" ? 0 : 6)),
      /INVALID.*written by/,
    );
    assert.throws(() => kind.fromBytes(forge(bytes, 2, 2)), /INVALID.*newer format/);
    await check(
      fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), (at, flip) => {
        assert.throws(() => kind.fromBytes(bytes.with(at, (bytes[at] ?? 0) ^ flip)), {
          code: "DAMAGED",
        });
        assert.throws(() => kind.fromBytes(bytes.subarray(0, at)), { code: "DAMAGED" });
        try {
          const accepted = kind.fromBytes(forge(bytes, at % 24, flip - 1));
          for (const item of items) accepted.add(item);
          accepted.toBytes();
        } catch (error) {
          assert.ok(QuorateError.is(error), String(error));
        }
      }),
    );
  });
}

testStoredForm("bloomFilter", bloomFilter, bloomFilter({ capacity: 100 }), keys, 0x9bc9d865);
testStoredForm("hyperLogLog", hyperLogLog, hyperLogLog({ precision: 6 }), keys, 0x4f864ebb);
testStoredForm("countMinSketch", countMinSketch, countMinSketch({ error: 0.1 }), keys, 0x6f97c0c0);
testStoredForm("topK", topK, topK(), [...keys, "\ud83d"], 0x37e401db);
testStoredForm("ddSketch", ddSketch, ddSketch(), [7, -2.5, 0, 0.001, 3, 3, 1e9], 0xcde3dbc0);

/** Tests a CRDT whose copies all write as `writer`, with `change` in the place of `add`. */
function testCrdt<C extends { toBytes(): Uint8Array }>(
  name: string,
  kind: { fromBytes(bytes: Uint8Array, options: typeof writer): C },
  empty: C,
  change: (crdt: C, key: string) => unknown,
  pinned: number,
): void {
  const wrap = (crdt: C) => ({
    add: (key: string) => change(crdt, key),
    toBytes: () => crdt.toBytes(),
  });
  const fromBytes = (bytes: Uint8Array) => wrap(kind.fromBytes(bytes, writer));
  testStoredForm(name, { fromBytes }, wrap(empty), keys.slice(-5), pinned);
}

const writer = { replica: "a" };
const { fugueSequence, gCounter, mvRegister, opCounter, opSequence, opSet } = crdts;
const { orMap, orSet, pnCounter } = crdts;
const stopped = { id: "a", clock: { wallMs: () => 1_800_000_000_000 } };
const lww = { fromBytes: (bytes: Uint8Array) => LwwRegister.fromBytes(bytes, stopped) };
const mapOfSets = {
  // A forged map can have another type of value, which `merge` refuses.
  fromBytes(bytes: Uint8Array) {
    const map = orMap("orSet", writer);
    map.merge(orMap.fromBytes(bytes));
    return map;
  },
};
const edit = (text: crdts.Sequence | crdts.OpSequence, key: string) => [
  text.insert(text.length >> 1, key),
  text.delete(1),
];
testCrdt("gCounter", gCounter, gCounter(writer), (c, key) => c.increment(key.length), 0xdadcbcdb);
testCrdt(
  "pnCounter",
  pnCounter,
  pnCounter(writer),
  (c, key) => c.decrement(key.length),
  0x7253d9f9,
);
testCrdt("lwwRegister", lww, new LwwRegister(stopped), (c, key) => c.set(key), 0xc5d0e792);
testCrdt("mvRegister", mvRegister, mvRegister(writer), (c, key) => c.set(key), 0x4e00bc97);
testCrdt("orSet", orSet, orSet(writer), (c, key) => c.add(key), 0x762c9ab1);
testCrdt<crdts.OrMap<"orSet">>(
  "orMap",
  mapOfSets,
  orMap("orSet", writer),
  (c, key) => c.at(key).add(1),
  0x1cab00de,
);
testCrdt<crdts.Sequence>("fugueSequence", fugueSequence, fugueSequence(writer), edit, 0xaebda74c);
testCrdt(
  "opCounter",
  opCounter,
  opCounter(writer),
  (c, key) => c.decrement(key.length),
  0x0ce66406,
);
testCrdt("opSet", opSet, opSet(writer), (c, key) => c.add(key), 0x1237da93);
testCrdt<crdts.OpSequence>("opSequence", opSequence, opSequence(writer), edit, 0xe943ee00);

test("[STRUCT-1] keys stay on the nodes where the first release put them", () => {
  const nodes = ["a", "b", "c", "d", "e"];
  const placements = [
    hashRing(nodes),
    rendezvousHash(nodes),
    rendezvousHash({ a: 1, b: 2, c: 3 }),
    { get: (key: string) => jumpHash(key, 10) },
  ];
  assert.deepEqual(
    placements.map((each) => keys.map((key) => each.get(key)).join("")),
    [
      "aacdeedcabcadecbeacbbaddbaeebcee",
      "aacaaaabaaaabbbcecaecebbbabedcdc",
      "baccaaabaaaabbbcccaccacbbbbcbccc",
      "91078765156090132972116308607365",
    ],
  );
});

test("[STRUCT-4] wrong types, unknown options and huge values are INVALID", () => {
  const filter = bloomFilter({ capacity: 9 });
  const mergeable = [filter, hyperLogLog(), countMinSketch(), topK(), ddSketch()];
  const takers: ((given: never) => unknown)[] = [
    bloomFilter,
    hyperLogLog,
    countMinSketch,
    topK,
    ddSketch,
    policy,
    ...[hashRing, boundedLoadRing, rendezvousHash],
    ...([ordering.compareVectors, ordering.dottedVersions, ordering.vectorClock] as ((
      given: never,
    ) => unknown)[]),
    ...[ordering.hybridClock, ordering.intervalClock],
    ...[ordering.timeOfId, ordering.ulid, ordering.uuidv7],
    ...mergeable.flatMap((each) => [
      (given: never) => each.add(given),
      (given: never) => each.merge(given),
    ]),
    ...[ordering.lamportClock(), ordering.vectorClock("a"), ordering.hybridClock()].map(
      (each) => (given: never) => each.receive(given),
    ),
    ...["retry", "hedge", "budget", "breaker", "bulkhead", "clock", "isTransient"].map(
      (name) => (given: never) => policy({ idempotent: true, [name]: given }),
    ),
    (given) => ordering.dottedVersions("a").merge(given),
    (given) => bloomFilter.fromBytes(given),
    (given) => jumpHash("key", given),
  ];
  for (const take of takers)
    for (const given of [null, NaN, true, Symbol("s"), { unknown: "option" }, [7]])
      assert.throws(() => take(given as never), { code: "INVALID" }, String(take));
  for (const wrong of [
    () => bloomFilter({ capacity: 1e12 }),
    () => hashRing(["a"], { virtualNodes: 1e12 }),
    () => hashRing([]),
    () => hashRing(["a", "a"]),
    () => filter.merge(bloomFilter({ capacity: 99 })),
    () => hyperLogLog().merge(hyperLogLog({ precision: 8 })),
    () => countMinSketch().merge(countMinSketch({ error: 0.1 })),
    () => topK().merge(topK({ counters: 5 })),
    () => ddSketch().merge(ddSketch({ relativeError: 0.1 })),
    () => countMinSketch().add("key", -1),
  ])
    assert.throws(wrong, { code: "INVALID" }, String(wrong));
});

test("[STRUCT-2] ddSketch rejects a sum, minimum or maximum that its buckets rule out", () => {
  const bucketOfOne = 2 ** 21;
  const forge = (sum: number, min: number, max: number, buckets = 1): Uint8Array =>
    store("ddSketch", (body) => {
      for (const value of [0.01, sum, min, max]) numberCodec.encode(body, value);
      intCodec.encode(body, bucketOfOne);
      for (const value of buckets === 0 ? [0] : [1, 0, 1]) body.uint(value);
    });
  assert.equal(ddSketch.fromBytes(forge(1, 1, 1)).quantile(0.5), 1);
  assert.equal(ddSketch.fromBytes(ddSketch().toBytes()).total, 0);
  for (const bytes of [
    forge(1e308, 1, 1),
    forge(1, -1e300, 1),
    forge(1, 1, 5),
    forge(1, 1, 0.999),
    forge(0, 1, 1, 0),
  ])
    assert.throws(() => ddSketch.fromBytes(bytes), /DAMAGED/);
});
