/**
 * Conformance tests for dispatch. Tests that need exact timing or crashes are in
 * test/mechanisms/selection.
 */
import assert from "node:assert/strict";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

/** Options that make `offer` return immediately. The offer does not expire during a test. */
const START = { respondMs: 600_000, waitMs: 0 };

for (const variant of variants) {
  onVariant("dispatch", variant, (test) => {
    test("[DIS-1] when several jobs are offered to the same candidates, each candidate gets one job", async ({
      a,
      b,
    }) => {
      const to = ["ann", "bob", "zoë/3"];
      const results = Promise.all(
        [a, b, a, b].map((q, i) =>
          q.dispatch("rush").offer(`ride ${i}`, { to, respondMs: 600_000, payload: i }),
        ),
      );
      const taken = await Promise.all(
        to.map(async (taker) => {
          for await (const offer of b.dispatch<number>("rush").offersFor(taker))
            if ((await offer.accept()).ok) return offer.payload;
          return undefined;
        }),
      );
      assert.deepEqual(
        (await results).map((each) => (each.ok ? each.taker : each.reason)),
        [0, 1, 2, 3].map((i) => to[taken.indexOf(i)] ?? "nobody"),
      );
      assert.deepEqual(await a.dispatch("rush").explain(), {
        kind: "dispatch",
        name: "rush",
        summary: "0 offered, 3 taken",
        holders: [],
        waiters: [],
        offered: 0,
        taken: 3,
      });
    });

    test("[DIS-2] when the previous and the current candidate both accept, the current candidate wins", async ({
      a,
      b,
    }) => {
      const [here, there] = [a.dispatch("moved"), b.dispatch("moved")];
      await here.offer("ride", { ...START, to: ["ann", "bob"] });
      await there.decline("ride", "ann");
      const [ann, bob] = await Promise.all([
        here.accept("ride", "ann"),
        there.accept("ride", "bob"),
      ]);
      assert.match(ann.ok ? "" : ann.reason, /^(expired|taken)$/);
      assert.ok(bob.ok);
    });

    test("[DIS-2] [DIS-3] an unanswered offer moves to the next candidate, and a late accept is refused", async ({
      a,
      b,
    }) => {
      const result = await a
        .dispatch("silent")
        .offer("ride", { to: ["ann", "bob"], respondMs: 10 });
      assert.equal(result.ok || result.why, "nobody took ride: 2 asked, 0 busy");
      const late = await b.dispatch("silent").accept("ride", "bob");
      assert.equal(late.ok || late.reason, "expired");
    });

    test("[DIS-7] racing cancel() and accept() calls agree on the outcome and leave the candidate without a job", async ({
      a,
      b,
    }) => {
      const [here, there] = [a.dispatch("race"), b.dispatch("race")];
      await here.offer("ride", { ...START, to: ["ann"] });
      const [accepted, cancelled] = await Promise.all([
        there.accept("ride", "ann"),
        here.cancel("ride"),
      ]);
      assert.deepEqual(cancelled, {
        ok: true,
        duplicate: false,
        taker: accepted.ok ? "ann" : undefined,
      });
      assert.equal((await here.explain()).taken, 0);
    });

    test("[DIS-4] [DIS-5] a job stays assigned after the connection that accepted it closes", async ({
      open,
      a,
      b,
    }) => {
      const gone = await open.client("gone");
      await gone.dispatch("orphan").offer("ride", { ...START, to: ["ann"] });
      await gone.dispatch("orphan").accept("ride", "ann");
      await gone.close();
      assert.deepEqual(await a.dispatch("orphan").offer("ride", { ...START, to: ["bob"] }), {
        ok: true,
        duplicate: true,
        taker: "ann",
      });
      const found = await b.dispatch("orphan").current("ann");
      assert.deepEqual([found?.job, found?.accepted], ["ride", true]);
      assert.deepEqual(await found?.complete(), { ok: true, duplicate: false });
      assert.equal((await a.dispatch("orphan").explain()).taken, 0);
    });

    test("[DIS-12] [DIS-13] an extended hold ends at its deadline, and a waiting job gets its taker", async ({
      a,
      b,
    }) => {
      const [here, there] = [a.dispatch("vanished"), b.dispatch("vanished")];
      await here.offer("other", { ...START, to: ["bob"] });
      await here.offer("first", { ...START, to: ["ann"], holdMs: 500 });
      const hold = await there.accept("first", "ann");
      await here.offer("second", { ...START, to: ["ann", "bob"] });
      const extended = await there.extend("first", "ann");
      // On a slow machine, the hold may have expired already.
      assert.ok(
        hold.ok &&
          (extended.ok ? extended.expiresAt >= hold.expiresAt : extended.reason === "expired"),
      );
      for await (const { taker } of there.follow("second")) if (taker === "ann") break;
      assert.equal((await here.get("first"))?.state, "nobody");
    });

    test("[DIS-3] [DIS-12] an expired offer and a waiting job each move past 62 busy candidates in a single commit", async ({
      a,
    }) => {
      const rides = a.dispatch("long");
      const to = Array.from({ length: 64 }, (_, i) => `driver ${i}`);
      await Promise.all(
        to.slice(1, -1).map((taker) => rides.offer(taker, { ...START, to: [taker] })),
      );
      await rides.offer("ride", { to, respondMs: 10, waitMs: 0 });
      await until(
        async () => (await rides.get("ride"))?.asked.join() === "driver 0,driver 63",
        () => "the offer reaches the last candidate",
      );
      await rides.cancel("ride");
      await rides.offer("late", { ...START, to: to.slice(1, -1) });
      await rides.cancel("driver 62");
      for await (const { taker } of rides.follow("late")) if (taker === "driver 62") break;
    });
  });
}
