/** Conformance tests for `q.blockSequence`. */
import assert from "node:assert/strict";
import { variants } from "../../../conformance/variants.ts";
import { times } from "../../../support/shorthands.ts";
import { onVariant } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("block sequence", variant, (test) => {
    test("[BLOCK-1] [BLOCK-2] no number of a block sequence repeats, and handles share their block", async ({
      a,
      b,
    }) => {
      const taken = await times(300, (at) =>
        (at % 2 === 0 ? a : b).blockSequence("ids", { blockSize: 1 + (at % 7) }).next(),
      );
      assert.equal(new Set(taken).size, 300);
      for (const expected of [1, 2, 3])
        assert.equal(await a.blockSequence("shared").next(), expected);
      assert.equal(await b.blockSequence("shared").next(), 1_001);
      assert.equal(await a.namespace("other").blockSequence("shared").next(), 1);
      assert.equal(await a.blockSequence("shared", { min: 5_000 }).next(), 5_000);
    });
  });
}
