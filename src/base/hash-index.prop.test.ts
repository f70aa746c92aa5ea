/** Compares `HashIndex` with a `Map`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../test/support/properties.ts";
import { HashIndex, hashOf } from "./hash-index.ts";
import { prng } from "./prng.ts";

interface Entry {
  readonly key: string;
  readonly value: number;
}

function check(random: ReturnType<typeof prng>, keyOf: (number: number) => string): void {
  const index = new HashIndex<Entry>((entry) => entry.key);
  const model = new Map<string, Entry>();
  const space = 1 + random.below(6_000);
  for (let phase = 0; phase < 4; phase++) {
    // Phases alternate between mostly adding and mostly deleting, so that tables grow and shrink.
    for (let step = 0; step < 3_000; step++) {
      const key = keyOf(random.below(space));
      if (random.chance(phase % 2 === 0 ? 1 : 9, 10)) {
        assert.equal(index.delete(key), model.delete(key));
      } else if (!model.has(key)) {
        const entry = { key, value: step };
        index.add(key, entry);
        model.set(key, entry);
      }
      const other = keyOf(random.below(space));
      assert.equal(index.get(other), model.get(other));
    }
    assert.equal(index.size, model.size);
    for (const [key, entry] of model) assert.equal(index.get(key), entry);
  }
  for (const key of [...model.keys()]) assert.ok(index.delete(key));
  assert.equal(index.size, 0);
}

test("[IDX-1] add, get and delete behave like a Map while tables grow and shrink", async () => {
  await fc.assert(
    fc.property(fc.integer(), (seed) => check(prng(seed), (number) => `key/${number}`)),
    { numRuns: 20 },
  );
});

/** Returns pairs of keys with equal hashes, as a flat list. */
function collidingKeys(): readonly string[] {
  const byHash = new Map<number, string>();
  const found: string[] = [];
  for (let number = 0; found.length < 20; number++) {
    const key = `key/${number}`;
    const other = byHash.get(hashOf(key));
    if (other === undefined) byHash.set(hashOf(key), key);
    else found.push(other, key);
  }
  return found;
}

test("[IDX-2] keys with the same hash remain distinct", async () => {
  const keys = collidingKeys();
  await fc.assert(
    fc.property(fc.integer(), (seed) =>
      check(prng(seed), (number) => keys[number % keys.length] ?? ""),
    ),
    { numRuns: 5 },
  );
});

test("[IDX-3] a lookup needs fewer than two comparisons, even if keys share a 1,000-character prefix or suffix", () => {
  const long = "x".repeat(1_000);
  for (const keyOf of [
    (number: number): string => `${number}/${long}`,
    (number: number): string => `${long}/${number}`,
    (number: number): string => `${long}/${number}/${long}`,
  ]) {
    let comparisons = 0;
    const index = new HashIndex<Entry>((entry) => {
      comparisons++;
      return entry.key;
    });
    const count = 2_000;
    for (let number = 0; number < count; number++)
      index.add(keyOf(number), { key: keyOf(number), value: number });
    comparisons = 0;
    for (let number = 0; number < count; number++)
      assert.equal(index.get(keyOf(number))?.value, number);
    assert.ok(comparisons < 2 * count, `${comparisons} comparisons for ${count} keys`);
  }
});

/** Returns 2 ** `doublings` keys with one hash. Keys that collide still do with a common suffix. */
function keysOfOneHash(doublings: number): readonly string[] {
  const random = prng(1);
  let keys = [""];
  while (keys.length < 2 ** doublings) {
    const suffixes = new Map<number, string>();
    for (;;) {
      const suffix = random.u32().toString(36);
      const hash = hashOf(keys[0] + suffix);
      const other = suffixes.get(hash) ?? suffix;
      suffixes.set(hash, suffix);
      if (other === suffix) continue;
      keys = keys.flatMap((key) => [key + other, key + suffix]);
      break;
    }
  }
  return keys;
}

test("[IDX-2] chosen collisions cost a bounded number of comparisons", () => {
  const keys = keysOfOneHash(9);
  let comparisons = 0;
  const index = new HashIndex<string>((key) => (comparisons++, key));
  for (const key of keys) index.add(key, key);
  for (const key of keys) {
    comparisons = 0;
    assert.equal(index.get(key), key);
    assert.ok(comparisons <= 256, `${comparisons} comparisons`);
  }
  check(prng(1), (number) => keys[number % keys.length] ?? "");
});
