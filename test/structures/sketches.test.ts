import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../src/base/prng.ts";
import { fc } from "../support/properties.ts";
import { countMinSketch } from "../../src/structures/aggregation/count-min.ts";
import { ddSketch } from "../../src/structures/aggregation/dd-sketch.ts";
import { hyperLogLog } from "../../src/structures/aggregation/hyper-log-log.ts";
import { topK } from "../../src/structures/aggregation/top-k.ts";
import { assertNear, check, distributions, mean, tally, zipf } from "./samples.ts";

/** Generates one stream of (key, count) pairs for each of several processes. */
const streams = fc.array(
  fc.array(fc.tuple(fc.nat(25).map(String), fc.nat(9)), { size: "medium" }),
  { maxLength: 5 },
);
const expand = <T>(counted: [T, number][]): T[] =>
  counted.flatMap(([key, length]) => Array.from({ length }, () => key));

/**
 * Builds one sketch from all streams. Even streams are added directly. Odd streams go into separate
 * sketches, which are serialised, restored and merged.
 */
function gather<
  T,
  S extends { add(key: T, count: number): unknown; merge(other: S): S; toBytes(): Uint8Array },
  O,
>(
  create: { (options: O): S; fromBytes(bytes: Uint8Array): S },
  options: NoInfer<O>,
  parts: [T, number][][],
): S {
  const sketch = create(options);
  for (const [at, part] of parts.entries()) {
    const target = at % 2 === 0 ? sketch : create(options);
    for (const [key, count] of part) target.add(key, count);
    if (target !== sketch) sketch.merge(create.fromBytes(target.toBytes()));
  }
  return sketch;
}

test("[SKETCH-1] [STRUCT-3] HyperLogLog estimates the size of a Set, and a merge equals the sketch of the union", async () => {
  await check(
    fc.property(streams, (parts) => {
      const merged = gather(hyperLogLog, {}, parts);
      const model = new Set(parts.flat().map(([key]) => key));
      const single = hyperLogLog();
      for (const key of model) single.add(key);
      assert.deepEqual(merged.toBytes(), single.toBytes());
      assertNear(merged.count(), model.size, 0.05 * model.size);
    }),
  );
});

test("[SKETCH-1] HyperLogLog has a standard error of 1.04 / √registers, and no bias at any size", (t) => {
  const published = 1.04 / Math.sqrt(128);
  const errors = new Map([30, 320, 640, 4_000].map((size) => [size, [] as number[]]));
  const counter = new DataView(new ArrayBuffer(4));
  const key = new Uint8Array(counter.buffer);
  for (let run = 0; run < 1_000; run++) {
    const sketch = hyperLogLog({ precision: 7 });
    for (let size = 1; size <= 4_000; size++) {
      counter.setUint32(0, run * 4_000 + size);
      sketch.add(key);
      errors.get(size)?.push(sketch.count() / size - 1);
    }
  }
  for (const [size, each] of errors) {
    const ratio = Math.sqrt(mean(each.map((error) => error ** 2))) / published;
    t.diagnostic(`${size} keys: ${ratio} of the published error`);
    assertNear(mean(each), 0, published / 5);
    assert.ok(ratio < 1.05 && (size < 4_000 || ratio > 0.95), `${ratio} at ${size} keys`);
  }
});

test("[SKETCH-2] Count-Min never underestimates, even with a tiny table and merges", async () => {
  await check(
    fc.property(streams, (parts) => {
      const all = expand(parts.flat());
      const [tiny, large] = [
        gather(countMinSketch, { error: 0.4 }, parts),
        gather(countMinSketch, { error: 0.01 }, parts),
      ];
      assert.equal(tiny.total, all.length);
      for (const [key, count] of tally(all)) {
        assert.ok(tiny.count(key) >= count);
        assert.equal(large.count(key), count);
      }
    }),
  );
});

test("[SKETCH-2] Count-Min meets its error bound on skewed keys, and conservative update cuts the error by 40 %", (t) => {
  const stream = zipf(200_000, 100_000);
  const sketch = countMinSketch({ error: Math.E / 2_048, confidence: 0.98 });
  for (const key of stream) sketch.add(key);
  const truth = [...tally(stream)];
  const excess = truth.map(([key, count]) => sketch.count(key) - count);
  assert.ok(excess.every((each) => each >= 0));
  assert.ok(mean(excess.map((each) => Number(each <= (stream.length * Math.E) / 2_048))) >= 0.98);

  const random = prng(1);
  const rows = Array.from({ length: 4 }, () => Array.from({ length: 2_048 }, () => ({ sum: 0 })));
  const plain = truth.map(([, count]) => ({ count, cells: rows.map((row) => random.pick(row)) }));
  for (const { count, cells } of plain) for (const cell of cells) cell.sum += count;
  const ratio =
    mean(excess) /
    mean(plain.map(({ count, cells }) => Math.min(...cells.map(({ sum }) => sum)) - count));
  t.diagnostic(`ratio ${ratio}`);
  assert.ok(ratio <= 0.6);
});

test("[SKETCH-3] top-k bounds each true count, and tracks every key whose count exceeds total / counters", async () => {
  await check(
    fc.property(streams, fc.integer({ min: 1, max: 30 }), (parts, counters) => {
      const all = expand(parts.flat());
      const sketch = gather(topK, { counters }, parts);
      const [model, listed] = [tally(all), sketch.top(100)];
      assert.deepEqual([sketch.total, listed.length], [all.length, Math.min(counters, model.size)]);
      const least = model.size > counters ? (listed.at(-1)?.count ?? 0) : 0;
      assert.ok(least <= all.length / counters);
      for (const [key, truth] of model) {
        const { count, error } = listed.find((each) => each.key === key) ?? {
          count: least,
          error: least,
        };
        assert.ok(count - error <= truth && truth <= count && error <= all.length / counters);
      }
    }),
  );
});

test("[SKETCH-3] with 1,000 counters, top-k finds at least 98 of the 100 most frequent of 10,000 skewed keys", () => {
  const stream = zipf(100_000, 10_000);
  const sketch = topK();
  for (const key of stream) sketch.add(key);
  const truth = new Map([...tally(stream)].sort((a, b) => b[1] - a[1]).slice(0, 100));
  assert.ok(sketch.top(100).filter(({ key }) => truth.has(key)).length >= 98);
});

test("[SKETCH-4] [STRUCT-3] DDSketch quantiles are within the relative error, and merging does not change them", async () => {
  const value = fc.oneof(
    fc.double({ min: -1e100, max: 1e100, noNaN: true }),
    fc.integer({ min: -50, max: 50 }),
  );
  await check(
    fc.property(
      fc.array(fc.array(fc.tuple(value, fc.nat(3)))),
      fc.constantFrom(0.0001, 0.01, 0.5),
      (parts, relativeError) => {
        const [merged, single] = [
          gather(ddSketch, { relativeError }, parts),
          gather(ddSketch, { relativeError }, [parts.flat()]),
        ];
        const sorted = expand(parts.flat()).sort((a, b) => a - b);
        assert.equal(merged.total, sorted.length);
        for (const q of [0, 0.1, 0.25, 0.5, 0.75, 0.99, 1]) {
          const [truth, estimate] = [
            sorted[Math.floor(q * (sorted.length - 1))],
            merged.quantile(q),
          ];
          assert.ok(estimate === single.quantile(q));
          if (truth === undefined || q === 0 || q === 1) assert.ok(estimate === truth);
          else
            assertNear(estimate ?? NaN, truth, Math.abs(truth) * (relativeError + 1e-12) + 1e-100);
        }
      },
    ),
  );
});

test("[SKETCH-4] DDSketch estimates tail quantiles of 100,000 Pareto values within 1 %, in under 2 KiB", () => {
  const { uniform } = distributions(1);
  const values = new Float64Array(100_000).map(() => 1 / uniform());
  const sketch = ddSketch();
  for (const value of values) sketch.add(value);
  assert.equal(
    sketch.sum,
    values.reduce((a, b) => a + b),
  );
  values.sort();
  for (const q of [0.5, 0.95, 0.99, 0.9999])
    assertNear((sketch.quantile(q) ?? NaN) / (values[Math.floor(q * 99_999)] ?? NaN), 1, 0.01);
  assert.ok(sketch.toBytes().length < 2_048);
});
