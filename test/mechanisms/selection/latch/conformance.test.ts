/** Conformance tests for `q.latch`. */
import assert from "node:assert/strict";
import { latch } from "../../../../src/mechanisms/selection/latch/latch.ts";
import { variants } from "../../../conformance/variants.ts";
import { observed } from "../../../support/observed.ts";
import { until } from "../../../support/until.ts";
import { onVariant, untilLast, untilWatching } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("latch", variant, (test) => {
    test("[LAT-1] the last countDown opens the latch for all waiters, and the latch stays open", async ({
      a,
      b,
    }) => {
      const one = a.latch("ready", { count: 3 });
      const two = b.latch("ready", { count: 3 });
      let passed = 0;
      const waiting = [one, two, two].map(async (each) => {
        assert.deepEqual(await each.wait(), { ok: true });
        passed++;
      });
      assert.equal(await one.countDown(), 2);
      assert.equal(await two.countDown(), 1);
      assert.deepEqual(await one.wait({ waitMs: 20 }), {
        ok: false,
        reason: "timeout",
        why: "1 still missing",
        count: 1,
      });
      assert.equal(passed, 0);
      assert.equal(await one.countDown(), 0);
      await Promise.all(waiting);
      assert.deepEqual(await two.wait({ waitMs: 1 }), { ok: true });
      assert.equal(await two.countDown(), 0, "the latch stays open");
    });

    test("[LAT-1] each of 32 concurrent countDown calls counts exactly once", async ({ a, b }) => {
      const counting = Array.from({ length: 32 }, (_, at) =>
        (at % 2 === 0 ? a : b).latch("many", { count: 40 }).countDown(),
      );
      const seen = await Promise.all(counting);
      assert.deepEqual(
        seen.toSorted((x, y) => y - x),
        Array.from({ length: 32 }, (_, at) => 39 - at),
      );
      assert.equal(await a.latch("many", { count: 40 }).countDown({ by: 100 }), 0);
    });

    test("[LAT-2] the first countDown fixes the initial count for all clients", async ({
      a,
      b,
    }) => {
      assert.equal(await a.latch("first", { count: 2 }).countDown(), 1);
      const other = b.latch("first", { count: 9 });
      assert.deepEqual(await other.explain(), {
        kind: "latch",
        name: "first",
        summary: "closed, 1 of 2 are missing",
        holders: [],
        waiters: [],
        count: 1,
        of: 2,
      });
      assert.equal(await other.countDown(), 0);
    });

    test("[LAT-3] an aborted wait throws a definite ABORTED error whose cause is the abort reason", async ({
      a,
    }) => {
      const stop = new AbortController();
      const waiting = a.latch("abort", { count: 1 }).wait({ signal: stop.signal });
      const reason = new Error("enough");
      setImmediate(() => stop.abort(reason));
      await assert.rejects(waiting, { code: "ABORTED", outcome: "definite", cause: reason });
    });

    test("[LAT-4] deleting a latch ends pending waits with `deleted` and resets the count", async ({
      a,
      b,
    }) => {
      const one = a.latch("deleted", { count: 2 });
      await one.countDown();
      const on = observed(b);
      const waiting = latch(on, "deleted", { count: 2 }).wait();
      await until(
        () => on.requests.includes("watch"),
        () => "the call has not read the latch",
      );
      assert.equal(await one.count(), 1);
      assert.equal((await one.delete()).ok, true);
      const ended = await waiting;
      assert.ok(!ended.ok);
      assert.equal(ended.reason, "deleted");
      assert.equal((await one.delete()).ok, false);
      assert.equal(await one.count(), 2);
    });

    test("[LAT-5] watch yields the count after each change", async ({ a, b }) => {
      const stop = new AbortController();
      const seen: number[] = [];
      const counted: number[] = [];
      const following = (async (): Promise<void> => {
        const one = a.latch("seen", { count: 1_000 });
        for await (const { count } of one.watch({ signal: stop.signal })) seen.push(count);
      })();
      const two = b.latch("seen", { count: 1_000 });
      await untilWatching(seen, async () => counted.push(await two.countDown()));
      counted.push(await two.countDown());
      await untilLast(seen, counted.at(-1));
      stop.abort();
      await following;
      assert.ok(seen.length >= 3);
      assert.deepEqual(seen, [1_000, ...counted].slice(-seen.length));
    });
  });
}
