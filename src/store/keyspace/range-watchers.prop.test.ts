/** Compares the range index with a linear scan. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { fc } from "../../../test/support/properties.ts";
import type { Bytes } from "../../base/bytes.ts";
import { prng } from "../../base/prng.ts";
import { RangeWatchers, type Ranged } from "./range-watchers.ts";

test("[WATCH-9] a lookup finds exactly the ranges that contain the key, after additions and removals", async () => {
  await fc.assert(
    fc.property(fc.integer(), (seed) => {
      const random = prng(seed);
      const key = (): Bytes =>
        String.fromCharCode(97 + random.below(12)).repeat(1 + random.below(2)) as Bytes;
      const index = new RangeWatchers<Ranged>();
      const all: Ranged[] = [];
      // Large batches trigger a re-sort. Small batches stay in the unsorted list.
      const many = random.chance(1, 4) ? 400 : 2;
      for (let step = 0; step < 80; step++) {
        const count = 1 + random.below(many);
        if (random.chance(2, 3))
          for (let at = 0; at < count && all.length < 2_000; at++) {
            const range = { from: key(), until: random.chance(1, 6) ? undefined : key() };
            all.push(range);
            index.add(range);
          }
        else
          for (const removed of all.splice(random.below(all.length + 1), count))
            index.delete(removed);
        const at = key();
        const found = new Set<Ranged>();
        index.visit(at, (range) => void found.add(range));
        const contains = (range: Ranged): boolean =>
          range.from <= at && (range.until === undefined || at < range.until);
        assert.deepEqual(found, new Set(all.filter(contains)));
      }
    }),
    { numRuns: 300 },
  );
});

test("[WATCH-9] a lookup among 10,000 disjoint ranges does not scan unrelated ranges", () => {
  const index = new RangeWatchers<Ranged>();
  let looked = 0;
  for (let at = 10_000; at < 20_000; at++) {
    const until = `${at}0` as Bytes;
    index.add({
      from: `${at}/` as Bytes,
      get until() {
        looked++;
        return until;
      },
    });
  }
  index.visit("0" as Bytes, () => assert.fail("no range contains this key"));
  looked = 0;
  let found = 0;
  index.visit("15000/x" as Bytes, () => void found++);
  assert.equal(found, 1);
  assert.ok(looked <= 4, `read ${looked} range ends`);
});

test("[WATCH-14] deleted ranges are freed without a lookup", async () => {
  const index = new RangeWatchers();
  const deleted = Array.from({ length: 3_000 }, () => {
    const range = { from: "a" as Bytes, until: undefined };
    index.add(range);
    index.delete(range);
    return new WeakRef(range);
  });
  await new Promise(setImmediate);
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  assert.ok(deleted.filter((each) => each.deref() !== undefined).length < 300);
  assert.deepEqual([...index], []);
});
