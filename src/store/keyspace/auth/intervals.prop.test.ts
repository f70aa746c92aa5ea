/** Compares `Intervals` with an explicit set of keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/support/properties.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyRange } from "../../../contract/auth.ts";
import { OPEN_END } from "../../../contract/requests.ts";
import { Intervals } from "./intervals.ts";

/**
 * The alphabet of the test keys. The test uses every key of up to three letters, so there are keys
 * close to every range bound.
 */
const LETTERS = ["\0", "a", "b", "\u00ff"];
const KEYS: readonly Bytes[] = LETTERS.flatMap((first) => [
  first,
  ...LETTERS.flatMap((second) => [
    first + second,
    ...LETTERS.map((third) => first + second + third),
  ]),
]) as string[] as Bytes[];

function contains({ key, end }: KeyRange, each: Bytes): boolean {
  if (end === undefined) return each === key;
  return each >= key && (end === OPEN_END || each < end);
}

const edge = fc.constantFrom(...KEYS.filter((key) => key.length < 3));
const range: fc.Arbitrary<KeyRange> = fc.oneof(
  fc.record({ key: edge }),
  fc.record({ key: edge, end: fc.oneof({ weight: 5, arbitrary: edge }, fc.constant(OPEN_END)) }),
);

test("[AUTH-1] a range is covered if each of its keys is covered by some permission", async () => {
  let covered = 0;
  await fc.assert(
    fc.property(fc.array(range, { maxLength: 6 }), range, (granted, requested) => {
      const keys = KEYS.filter((key) => contains(requested, key));
      const each = keys.every((key) => granted.some((one) => contains(one, key)));
      const claimed = new Intervals(granted).covers(requested);
      // `covers` can be false even if every requested key in KEYS is granted. This happens in two
      // cases. Either the range is empty and its start key is not granted, or the range has
      // uncovered keys that are too long to be in KEYS.
      if (claimed) {
        covered++;
        assert.ok(each, "a key that was not granted is covered");
      } else if (keys.length > 0 && each) {
        const gaps = KEYS.flatMap((key) => LETTERS.map((letter) => (key + letter) as Bytes));
        const gap = gaps.some(
          (key) => contains(requested, key) && !granted.some((one) => contains(one, key)),
        );
        assert.ok(gap, "a fully granted range is not covered");
      }
    }),
    { numRuns: 20_000 },
  );
  assert.ok(covered > 500, `only ${covered} ranges were covered`);
});

test("[AUTH-1] adjacent ranges and single keys are merged", () => {
  const all = (...ranges: readonly (readonly [string, string?])[]): Intervals =>
    new Intervals(
      ranges.map(([key, end]) => ({ key: key as Bytes, end: end as Bytes | undefined })),
    );
  const requested = (key: string, end?: string): KeyRange => ({
    key: key as Bytes,
    end: end as Bytes | undefined,
  });
  assert.ok(all(["a", "b"], ["b", "c"]).covers(requested("a", "c")));
  assert.ok(all(["a"], ["a\0", "b"]).covers(requested("a", "b")));
  assert.ok(!all(["a"], ["a\0\0", "b"]).covers(requested("a", "b")));
  assert.ok(!all(["a", "b"], ["b\0", "c"]).covers(requested("a", "c")));
  assert.ok(all(["a", "\0"]).covers(requested("b", "\0")));
  assert.ok(!all(["a", "\u00ff"]).covers(requested("a", "\0")));
  assert.ok(!all(["a", "c"]).covers(requested("a", "\0")));
  assert.ok(!all().covers(requested("a")));
});
