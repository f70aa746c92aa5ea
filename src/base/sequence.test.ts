/** Tests `Sequence` with random pushes, pops and drops. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { prng } from "./prng.ts";
import { Sequence } from "./sequence.ts";

test("[SEQ-1] a value keeps its position while other values are pushed and dropped", () => {
  const random = prng(3);
  const sequence = new Sequence<number>();
  let [start, end] = [0, 0];
  for (let step = 0; step < 60_000; step++) {
    // Alternate between growing and shrinking, so that chunks are filled, emptied and created
    // again.
    const growing = Math.floor(step / 15_000) % 2 === 0;
    if (random.chance(growing ? 4 : 1, 5)) {
      // A push after a pop reuses the popped position.
      sequence.push(end * 7);
      end++;
    } else if (start < end) {
      if (random.chance(1, 10)) assert.equal(sequence.pop(), --end * 7);
      else {
        sequence.dropFirst();
        start++;
      }
    }
    const at = start + random.below(Math.max(1, end - start));
    assert.equal(sequence.at(at), at < end ? at * 7 : undefined);
    assert.deepEqual([sequence.start, sequence.end], [start, end]);
    assert.equal(sequence.at(start - 1), undefined);
    assert.equal(sequence.at(end), undefined);
  }
  assert.ok(start > 8_192, "several chunks were dropped");
  while (start++ < end) sequence.dropFirst();
  assert.equal(sequence.pop(), undefined);
  assert.throws(() => sequence.dropFirst());
});

test("[SEQ-1] a dropped value can be collected while the rest of its chunk stays", async () => {
  const sequence = new Sequence<object>();
  for (const value of [{}, {}]) sequence.push(value);
  const [dropped, kept] = [0, 1].map((at) => new WeakRef(sequence.at(at) as object));
  sequence.dropFirst();
  await setImmediate();
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  assert.deepEqual([dropped?.deref(), kept?.deref()], [undefined, sequence.at(1)]);
});
