/** Conformance tests for the counter. */
import assert from "node:assert/strict";
import { keysOf } from "../../../support/shorthands.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant, untilLast, untilWatching } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("counter", variant, (test) => {
    test("[CNT-1] each of 64 concurrent additions counts exactly once", async ({ a, b }) => {
      const adding = Array.from({ length: 64 }, (_, at) =>
        (at % 2 === 0 ? a : b).counter("many").add(1 + (at % 3)),
      );
      const results = await Promise.all(adding);
      const values = results.map((each) => (each.ok ? each.value : assert.fail(each.why)));
      assert.equal(new Set(values).size, 64, "no value is returned twice");
      assert.equal(Math.max(...values), 127);
      assert.equal(await b.counter("many").get(), 127);
    });

    test("[CNT-2] an addition that would cross a bound is refused, and the result names the bound", async ({
      a,
      b,
    }) => {
      const seats = a.counter(["seats", 1], { min: 0, max: 3 });
      assert.deepEqual(await seats.add(2), { ok: true, value: 2 });
      const full = await b.counter(["seats", 1], { max: 3 }).add(2);
      assert.ok(!full.ok);
      assert.deepEqual([full.reason, full.value], ["max", 2]);
      assert.match(full.why, /max 3/);
      const empty = await seats.add(-3);
      assert.ok(!empty.ok);
      assert.deepEqual([empty.reason, empty.value], ["min", 2]);
      assert.deepEqual(await seats.add(1), { ok: true, value: 3 });
      const race = Array.from({ length: 10 }, (_, at) =>
        (at % 2 === 0 ? a : b).counter("last", { max: 4 }).add(1),
      );
      assert.equal((await Promise.all(race)).filter((each) => each.ok).length, 4);
    });

    test("[CNT-3] min and max apply per call, and a counter that is out of range can move towards the range", async ({
      a,
      b,
    }) => {
      assert.ok((await a.counter("bounds", { max: 10 }).add(10)).ok);
      const lower = b.counter("bounds", { max: 5 });
      assert.equal((await lower.add(1)).ok, false);
      assert.deepEqual(await lower.add(-2), { ok: true, value: 8 });
      assert.deepEqual(await a.counter("bounds", { max: 12 }).add(4), { ok: true, value: 12 });
      assert.deepEqual(await lower.explain(), {
        ...{ kind: "counter", name: "bounds", summary: "value 12", holders: [], waiters: [] },
        value: 12,
        min: undefined,
        max: 5,
      });
    });

    test("[CNT-4] reset() ignores min and returns the previous value, and a counter at 0 stores no key", async ({
      a,
      b,
    }) => {
      const one = a.counter("reset");
      const keys = async (): Promise<number> => (await keysOf(a, "counter/reset/")).length;
      await one.add(5);
      assert.equal(await keys(), 1);
      assert.equal(await b.counter("reset", { min: 2 }).reset(), 5);
      assert.deepEqual([await one.get(), await one.reset(), await keys()], [0, 0, 0]);
      await one.add(2);
      assert.deepEqual(await one.add(-2), { ok: true, value: 0 });
      assert.equal(await keys(), 0);
    });

    test("[CNT-5] watch yields the value after each change", async ({ a, b }) => {
      const stop = new AbortController();
      const seen: number[] = [];
      const added: number[] = [];
      const following = (async (): Promise<void> => {
        for await (const { value } of a.counter("seen").watch({ signal: stop.signal }))
          seen.push(value);
      })();
      const add = async (): Promise<void> => {
        added.push((await b.counter("seen").add(1)).value);
      };
      await untilWatching(seen, add);
      await untilLast(seen, added.at(-1));
      stop.abort();
      await following;
      assert.deepEqual(seen, [0, ...added].slice(-seen.length));
    });

    test("[CNT-6] invalid amounts, bounds and timeouts throw INVALID and change nothing", async ({
      a,
    }) => {
      const invalid = { code: "INVALID", outcome: "definite" };
      for (const by of [0.5, Number.NaN, 2 ** 53, "1" as never])
        await assert.rejects(a.counter("bad").add(by), invalid);
      await assert.rejects(a.counter("bad").add(1, { timeoutMs: -1 }), invalid);
      assert.throws(() => a.counter("bad", { max: 1.5 }), invalid);
      assert.throws(() => a.counter("bad", { min: 2, max: 1 }), invalid);
      assert.equal(await a.counter("bad").get(), 0);
    });
  });
}
