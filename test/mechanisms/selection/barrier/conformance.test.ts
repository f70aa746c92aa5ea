/** Conformance tests for `q.barrier`. */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../src/base/errors.ts";
import { barrier } from "../../../../src/mechanisms/selection/barrier/barrier.ts";
import type { AllArrived, BarrierRefused, Quorate } from "../../../../src/sdk/index.ts";
import { variants } from "../../../conformance/variants.ts";
import { keysOf } from "../../../support/shorthands.ts";
import { until } from "../../../support/until.ts";
import { definite, intercept, onVariant, revokeSession, untilWatching } from "../../fixture.ts";
import { doubleBarrierCases } from "../double-barrier/cases.ts";
import { untilArrived } from "./until-arrived.ts";

function expectArrived(result: AllArrived | BarrierRefused): AllArrived {
  assert.equal(result.ok, true, result.ok ? "" : result.why);
  return result as AllArrived;
}

for (const variant of variants) {
  onVariant("barriers", variant, (test) => {
    test("[BAR-1] in each round, no party passes the barrier until all parties have arrived", async ({
      a,
      b,
    }) => {
      let running = 0;
      const generations: number[][] = [[], [], []];
      const party = async (q: Quorate, at: number): Promise<void> => {
        for (let round = 0; round < 4; round++) {
          running++;
          const { generation } = expectArrived(await q.barrier("phases", { parties: 3 }).arrive());
          assert.ok(running >= 3 * (round + 1), `round ${round}: ${running}`);
          generations[at]?.push(generation);
        }
      };
      await Promise.all([party(a, 0), party(b, 1), party(b, 2)]);
      for (const each of generations) assert.deepEqual(each, [1, 2, 3, 4]);
      const { waiters, generation } = await a.barrier("phases", { parties: 3 }).explain();
      assert.deepEqual([waiters.length, generation], [0, 4]);
    });

    test("[BAR-2] after waitMs, arrive returns `timeout` and withdraws the arrival", async ({
      a,
      b,
    }) => {
      const late = await a.barrier("late", { parties: 2 }).arrive({ waitMs: 30 });
      assert.deepEqual(late, {
        ok: false,
        reason: "timeout",
        why: "1 of 2 had arrived",
        arrived: 1,
        parties: 2,
      });
      const waiting = b.barrier("late", { parties: 2 }).arrive();
      await untilArrived(a.barrier("late", { parties: 2 }), 1);
      assert.equal(expectArrived(await a.barrier("late", { parties: 2 }).arrive()).generation, 1);
      assert.equal(expectArrived(await waiting).generation, 1);
    });

    test("[BAR-3] a party whose session has ended no longer counts as arrived", async ({
      a,
      b,
      open,
    }) => {
      const c = await open.client("cat");
      const dead = c.barrier("dead", { parties: 2 }).arrive();
      dead.catch(() => {});
      await untilArrived(a.barrier("dead", { parties: 2 }), 1);
      await revokeSession(c);
      await untilArrived(a.barrier("dead", { parties: 2 }), 0);
      const waiting = a.barrier("dead", { parties: 2 }).arrive();
      await untilArrived(a.barrier("dead", { parties: 2 }), 1);
      assert.equal(expectArrived(await b.barrier("dead", { parties: 2 }).arrive()).generation, 1);
      assert.equal(expectArrived(await waiting).generation, 1);
      await c.close();
      await assert.rejects(dead, (error: unknown) => QuorateError.is(error));
    });

    test("[BAR-4] the first arrive() sets the number of parties, and an aborted arrive() no longer counts", async ({
      a,
      b,
    }) => {
      const stop = new AbortController();
      let hasReply = false;
      const on = intercept(a, "arrive", () => (hasReply = true));
      const first = barrier(on, "stored", { parties: 2 }).arrive({ signal: stop.signal });
      const other = b.barrier("stored", { parties: 7 });
      await untilArrived(other, 1);
      assert.equal((await other.explain()).parties, 2);
      assert.equal((await other.explain()).waiters[0]?.service, "ann");
      // `b` can see the arrival before `a` has its reply. An abort would then be indefinite.
      await until(
        () => hasReply,
        () => "the arrival has no reply",
      );
      stop.abort();
      await assert.rejects(first, definite("ABORTED", "barrier stored"));
      await untilArrived(other, 0);
      const again = a.barrier("stored", { parties: 2 }).arrive();
      expectArrived(await other.arrive());
      expectArrived(await again);
    });

    test("[BAR-5] a barrier works with the maximum of 90 parties and refuses 91", async ({
      a,
      b,
    }) => {
      const parties = { parties: 90 };
      const met = await Promise.all(
        Array.from({ length: 90 }, (_, at) =>
          (at % 2 === 0 ? a : b).barrier("crowd", parties).arrive(),
        ),
      );
      for (const each of met) assert.equal(expectArrived(each).generation, 1);
      assert.deepEqual(await keysOf(a, "barrier/crowd/at/"), []);
      assert.throws(() => a.barrier("crowd", { parties: 91 }), { code: "INVALID" });
    });

    test("[BAR-6] watch yields arrivals, departures and completed generations in order", async ({
      a,
      b,
    }) => {
      const stop = new AbortController();
      const seen: string[] = [];
      const following = (async (): Promise<void> => {
        const one = a.barrier("watched", { parties: 2 });
        for await (const { kind, who, generation } of one.watch({ signal: stop.signal })) {
          seen.push(`${kind} ${who?.split("@")[0] ?? generation ?? ""}`);
          if (kind === "complete") stop.abort();
        }
      })();
      const alone = a.barrier("watched", { parties: 2 });
      await untilWatching(seen, () => alone.arrive({ waitMs: 20 }));
      const waiting = b.barrier("watched", { parties: 2 }).arrive();
      await untilArrived(a.barrier("watched", { parties: 2 }), 1);
      expectArrived(await a.barrier("watched", { parties: 2 }).arrive());
      expectArrived(await waiting);
      await following;
      assert.deepEqual(seen.slice(-4), ["arrived ann", "gone ann", "arrived bob", "complete 1"]);
    });

    doubleBarrierCases(test);
  });
}
