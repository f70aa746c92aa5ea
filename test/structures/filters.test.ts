import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../support/properties.ts";
import { hashKey, murmur3, type Hash } from "../../src/structures/hash.ts";
import { bloomFilter } from "../../src/structures/suppression/bloom.ts";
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

test("[FILTER-1] [STRUCT-3] a Bloom filter finds every added key, and a merge equals the filter of the union", async () => {
  await check(
    fc.property(keys, keys, fc.integer({ min: 1, max: 300 }), (left, right, capacity) => {
      const filled = (all: string[]) => {
        const filter = bloomFilter({ capacity });
        for (const key of all) assert.equal(!filter.has(key), filter.add(key));
        return filter;
      };
      const merged = filled(left).merge(bloomFilter.fromBytes(filled(right).toBytes()));
      const union = [...new Set([...right, ...left])];
      assert.ok(union.every((key) => merged.has(key)));
      assert.deepEqual(merged.toBytes(), filled(union).toBytes());
    }),
  );
});

// The expected bits per key and false positive rates, from Bloom's formula.
for (const [falsePositiveRate, bitsPerKey] of [
  [0.01, 9.6],
  [0.00315, 12],
] as const)
  test(`[FILTER-2] a Bloom filter has a false positive rate of ${falsePositiveRate} at ${bitsPerKey} bits per key`, () => {
    const capacity = 50_000;
    const filter = bloomFilter({ capacity, falsePositiveRate });
    for (let key = 0; key < capacity; key++) filter.add(key);
    assertNear((filter.sizeBytes * 8) / capacity, bitsPerKey, 0.06);
    assertNear(rateOf(filter), falsePositiveRate, 4 * Math.sqrt(falsePositiveRate / absent.length));
  });
