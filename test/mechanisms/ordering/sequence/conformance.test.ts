/** Conformance tests for gap-free sequences, block sequences and leased Snowflake ids. */
import assert from "node:assert/strict";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

const times = <T>(length: number, make: (at: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, at) => make(at)));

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

    test("[FLAKE-1] [FLAKE-4] each connection leases its own machine id, until none is left", async ({
      open,
      a,
      b,
    }) => {
      const options = { machines: 2, ttlMs: 600_000 };
      const ids = await times(200, (at) => (at % 2 === 0 ? a : b).snowflake("two", options).next());
      assert.equal(new Set(ids).size, 200);
      const machineIds = ids.map((id) => a.snowflake("two").parse(id).machineId);
      assert.deepEqual(new Set(machineIds), new Set([0, 1]));
      const third = (await open.client("third")).snowflake("two", options);
      await assert.rejects(
        third.next(),
        /OVERLOADED \(definite\) snowflake two: all 2 machine ids/,
      );
      assert.equal((await third.explain()).holding, 2);
    });

    test("[FLAKE-2] the next lease of a machine id begins after the last one", async ({ a, b }) => {
      const first = await a.snowflake("reused", { machines: 1, ttlMs: 20 }).lease();
      assert.ok(first.ok);
      const second = await until(
        async () => {
          const result = await b.snowflake("reused", { machines: 1, ttlMs: 600_000 }).lease();
          return result.ok && result;
        },
        () => "the machine id is still leased",
      );
      assert.ok(second.startsAt >= first.expiresAt);
      const late = await a.snowflake("reused", { machines: 1 }).lease({ id: first.id });
      assert.equal(late.ok || late.reason, "full");
    });
  });
}
