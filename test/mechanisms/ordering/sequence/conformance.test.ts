/** Conformance tests for `q.sequence`. */
import assert from "node:assert/strict";
import { variants } from "../../../conformance/variants.ts";
import { times } from "../../../support/shorthands.ts";
import { onVariant } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("sequences", variant, (test) => {
    test("[GAPLESS-1] [GAPLESS-2] concurrent calls give 100 keys the numbers 1 to 100, also if calls are repeated", async ({
      a,
      b,
    }) => {
      const [first, second] = await Promise.all(
        [a, b].map((q) => times(100, (at) => q.sequence("many").next(`é/${at}`, { data: at }))),
      );
      let count = 0;
      for await (const { number, key, data } of b.sequence<number>("many").list()) {
        const results = [first, second].map((all) => all?.[data ?? -1]);
        assert.deepEqual([number, key], [++count, `é/${data}`]);
        assert.deepEqual(
          results.map((each) => each?.number),
          [number, number],
        );
        assert.equal(results.filter((each) => each?.duplicate).length, 1);
      }
      assert.equal(count, 100);
    });

    test("[GAPLESS-3] [GAPLESS-4] a refused call uses no number, even in a batch with others", async ({
      a,
    }) => {
      const invoices = a.sequence("refused", { start: 500 });
      await invoices.next("first");
      const [, , { number }] = await Promise.all([
        assert.rejects(
          a.sequence("refused", { start: 1 }).next("x"),
          /INVALID \(definite\).*started at 500/,
        ),
        assert.rejects(invoices.next("y", { data: "x".repeat(16_384) }), { code: "TOO_LARGE" }),
        a.sequence("refused").next("second"),
      ]);
      assert.deepEqual([number, await invoices.get("y")], [501, undefined]);
    });

    test("[GAPLESS-5] trim deletes old entries, and the numbers go on", async ({ a }) => {
      const tickets = a.sequence("trimmed");
      await times(45, (at) => tickets.next(`old ${at}`));
      await tickets.next("kept");
      assert.equal(await tickets.trim(45), 45);
      assert.equal((await a.kv.range({ prefix: "sequence/trimmed/" })).entries.length, 3);
      assert.equal((await tickets.get("kept"))?.number, 46);
      assert.equal((await tickets.next("old 0")).number, 47);
    });
  });
}
