import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../support/properties.ts";
import { hashKey, murmur3 } from "../../src/structures/hash.ts";
import type { Hash } from "../../src/structures/hash.ts";
import { blockedBloomFilter, bloomFilter } from "../../src/structures/suppression/bloom.ts";
import { cuckooFilter } from "../../src/structures/suppression/cuckoo.ts";
import { scalableBloomFilter } from "../../src/structures/suppression/scalable-bloom.ts";
import { assertNear, check, names } from "./samples.ts";

const keys = fc.array(fc.string(), { size: "medium" });
const words = (hash: Hash): number[] => [hash[0], hash[1], hash[2], hash[3]];
const absent = names("absent", 200_000);
const rateOf = (filter: { has(key: string): boolean }): number =>
  absent.filter((key) => filter.has(key)).length / absent.length;

test("[STRUCT-1] the hash has the verification value that SMHasher publishes for MurmurHash3 x86_128", () => {
  const key = Uint8Array.from({ length: 256 }, (_, at) => at);
  const hashes = Buffer.alloc(256 * 16);
  for (const length of key)
    for (const [at, word] of words(murmur3(key, length, 256 - length)).entries())
      hashes.writeInt32LE(word, length * 16 + at * 4);
  assert.equal(murmur3(hashes, hashes.length, 0)[0] >>> 0, 0xb3ece62a);
});

test("[STRUCT-1] a string, a number and their UTF-8 bytes are the same key", async () => {
  const key = fc.oneof(
    fc.string({ maxLength: 400, size: "max" }),
    fc.string({ unit: fc.constantFrom("a", "é", "Ā", "€", "😀", "\ud83d") }),
    fc.integer(),
    fc.bigInt(),
  );
  await check(
    fc.property(key, (key) => {
      assert.deepEqual(
        words(hashKey("test", key)),
        words(hashKey("test", Buffer.from(String(key)))),
      );
    }),
  );
});

for (const [name, create] of Object.entries({ bloomFilter, blockedBloomFilter }))
  test(`[FILTER-1] [STRUCT-3] ${name} finds every added key, and a merge equals the filter of the union`, async () => {
    await check(
      fc.property(keys, keys, fc.integer({ min: 1, max: 300 }), (left, right, capacity) => {
        const filled = (all: string[]) => {
          const filter = create({ capacity });
          for (const key of all) assert.equal(!filter.has(key), filter.add(key));
          return filter;
        };
        const merged = filled(left).merge(create.fromBytes(filled(right).toBytes()));
        const union = [...new Set([...right, ...left])];
        assert.ok(union.every((key) => merged.has(key)));
        assert.deepEqual(merged.toBytes(), filled(union).toBytes());
      }),
    );
  });

// The expected bits per key and false positive rates. The first row comes from Bloom's formula, and
// the others from the FastFilter benchmark of Graf and Lemire.
for (const [name, create, falsePositiveRate, bitsPerKey, measured] of [
  ["bloomFilter", bloomFilter, 0.01, 9.6, 0.01],
  ["bloomFilter", bloomFilter, 0.00315, 12, 0.00315],
  ["blockedBloomFilter", blockedBloomFilter, 0.0094, 10.67, 0.0094],
  ["cuckooFilter", cuckooFilter, 0.002, 12.77, 0.00184],
] as const)
  test(`[FILTER-2] ${name} has a false positive rate of ${measured} at ${bitsPerKey} bits per key`, () => {
    const capacity = 50_000;
    const filter = create({ capacity, falsePositiveRate });
    for (let key = 0; key < capacity; key++) filter.add(key);
    assertNear((filter.sizeBytes * 8) / capacity, bitsPerKey, 0.06);
    assertNear(rateOf(filter), measured, 4 * Math.sqrt(measured / absent.length));
  });

test("[FILTER-1] a scalable filter keeps its keys as it grows, even if it is serialised and restored midway", async () => {
  await check(
    fc.property(fc.string(), fc.nat(13_000), (prefix, restoreAt) => {
      const all = names(prefix, 13_000);
      let filter = scalableBloomFilter();
      for (const [at, key] of all.entries()) {
        if (at === restoreAt) filter = scalableBloomFilter.fromBytes(filter.toBytes());
        filter.add(key);
      }
      assert.ok(all.every((key) => filter.has(key) && !filter.add(key)));
    }),
  );
});

test("[FILTER-2] a scalable filter stays below its false positive rate after growing thirtyfold", () => {
  const filter = scalableBloomFilter({ falsePositiveRate: 0.01 });
  for (let key = 0; key < 125_000; key++) filter.add(key);
  assert.ok(rateOf(filter) < 0.01);
  assert.ok((filter.sizeBytes * 8) / 125_000 < 16);
});

test("[FILTER-3] a cuckoo filter behaves like a multiset, and a failed add changes nothing", async () => {
  const steps = fc.array(fc.tuple(fc.nat(4), fc.nat(60)), { minLength: 150 });
  await check(
    fc.property(steps, fc.constantFrom(0.5, 0.001, 1e-6), (steps, falsePositiveRate) => {
      const filter = cuckooFilter({ capacity: 1, falsePositiveRate });
      const empty = filter.toBytes();
      const model: number[] = [];
      for (const [action, key] of steps) {
        const before = filter.toBytes();
        if (action === 0) for (const old of model.splice(key, 1)) assert.ok(filter.delete(old));
        else
          try {
            filter.add(key);
            model.push(key);
          } catch (error) {
            assert.match(String(error), /QUOTA \(definite\)/);
            assert.deepEqual(filter.toBytes(), before);
          }
        assert.ok(model.every((each) => filter.has(each)));
      }
      for (const key of model) assert.ok(filter.delete(key));
      assert.deepEqual(filter.toBytes(), empty);
    }),
  );
});

test("[FILTER-3] cuckoo filters merge up to their capacity, and a merge beyond it changes nothing", async () => {
  await check(
    fc.property(fc.integer({ min: 200, max: 3_000 }), (capacity) => {
      const [left, right] = [cuckooFilter({ capacity }), cuckooFilter({ capacity })];
      const all = names("key", capacity);
      for (const [at, key] of all.entries()) (at % 2 === 0 ? left : right).add(key);
      const merged = left.merge(right).toBytes();
      assert.ok(all.every((key) => left.has(key)));
      assert.throws(() => left.merge(left), { code: "QUOTA" });
      assert.deepEqual(left.toBytes(), merged);
    }),
  );
});
