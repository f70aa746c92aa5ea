/** Compares the parser of stored numbers with `split` and `Number`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseNumbers } from "../../src/mechanisms/kit/records/numbers.ts";
import { fc } from "../support/properties.ts";

test("[INPUT-4] stored numbers are read exactly, and a value with anything else is refused", async () => {
  const word = fc.oneof(
    fc.double().map(String),
    fc.bigInt(0n, 10n ** 20n).map(String),
    fc.constantFrom("", "x", "1x", "/", ":", "007"),
  );
  await fc.assert(
    fc.property(fc.array(word, { minLength: 1, maxLength: 4 }), fc.nat(4), (words, countMax) => {
      const numbers = words.slice(0, countMax).map((each) => (each === "" ? NaN : Number(each)));
      const expected = numbers.every(Number.isFinite) ? numbers : undefined;
      assert.deepEqual(parseNumbers(words.join(" "), countMax), expected);
    }),
  );
});
