/** Conformance tests for the latch, the barrier, the double barrier and the stored guard. */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import type { Quorate } from "../../../../src/sdk/index.ts";
import type { AllArrived, BarrierEntry, BarrierRefused } from "../../../../src/sdk/index.ts";
import { barrier } from "../../../../src/mechanisms/selection/barrier/barrier.ts";
import { latch } from "../../../../src/mechanisms/selection/latch/latch.ts";
import { keysOf, waitForAbort } from "../../../support/shorthands.ts";
import { observed } from "../../../support/observed.ts";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import {
  definite,
  intercept,
  onVariant,
  REVOKED_TTL_MS,
  revokeSession,
  untilLast,
  untilWatching,
} from "../../fixture.ts";

function expectArrived(result: AllArrived | BarrierRefused): AllArrived {
  assert.equal(result.ok, true, result.ok ? "" : result.why);
  return result as AllArrived;
}

function expectEntered(result: BarrierEntry | BarrierRefused): BarrierEntry {
  assert.equal(result.ok, true, result.ok ? "" : result.why);
  return result as BarrierEntry;
}

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

async function untilArrived(
  object: { explain(): Promise<{ readonly waiters: readonly unknown[] }> },
  count: number,
): Promise<void> {
  while ((await object.explain()).waiters.length !== count) await nextTurn();
}

for (const variant of variants) {
  onVariant("latches and barriers", variant, (test) => {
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

    test("[DBL-1] [DBL-2] enter() waits until all parties have entered, and leave() waits until all have left", async ({
      a,
      b,
    }) => {
      let begun = 0;
      let ended = 0;
      const party = async (q: Quorate): Promise<void> => {
        begun++;
        const membership = expectEntered(await q.doubleBarrier("work", { parties: 3 }).enter());
        assert.equal(begun, 3);
        assert.equal(membership.generation, 1);
        await nextTurn();
        ended++;
        assert.deepEqual(await membership.leave(), { ok: true });
        assert.equal(ended, 3);
      };
      await Promise.all([party(a), party(b), party(b)]);
      const explained = await a.doubleBarrier("work", { parties: 3 }).explain();
      assert.deepEqual([explained.holders.length, explained.waiters.length], [0, 0]);
    });

    test("[DBL-2] after waitMs, leave returns `timeout`, but the party has still left", async ({
      a,
      b,
    }) => {
      const entering = a.doubleBarrier("slow", { parties: 2 }).enter();
      const two = expectEntered(await b.doubleBarrier("slow", { parties: 2 }).enter());
      const one = expectEntered(await entering);
      assert.deepEqual(await one.leave({ waitMs: 20 }), {
        ok: false,
        reason: "timeout",
        why: "1 still inside",
        inside: 1,
      });
      assert.deepEqual(await two.leave(), { ok: true });
    });

    test("[DBL-2] parties in one session can leave concurrently without a deadlock", async ({
      b,
    }) => {
      const six = { parties: 6 };
      const entering = Array.from({ length: 6 }, () => b.doubleBarrier("one", six).enter());
      const all = (await Promise.all(entering)).map(expectEntered);
      for (const left of await Promise.all(all.map((each) => each.leave())))
        assert.deepEqual(left, { ok: true });
    });

    test("[DBL-3] a party whose session has ended counts as having left, and its signal aborts", async ({
      a,
      open,
    }) => {
      const c = await open.client("cat", REVOKED_TTL_MS);
      const entering = a.doubleBarrier("dies", { parties: 2 }).enter();
      const dying = expectEntered(await c.doubleBarrier("dies", { parties: 2 }).enter());
      const one = expectEntered(await entering);
      assert.equal(dying.signal.aborted, false);
      const leaving = one.leave();
      await revokeSession(c);
      assert.deepEqual(await leaving, { ok: true });
      await waitForAbort(dying.signal);
    });

    test("[DBL-4] a party that arrives while others are inside the double barrier joins the next round", async ({
      a,
      b,
    }) => {
      const entering = a.doubleBarrier("next", { parties: 2 }).enter();
      const two = expectEntered(await b.doubleBarrier("next", { parties: 2 }).enter());
      const one = expectEntered(await entering);
      const later = a.doubleBarrier("next", { parties: 2 }).enter();
      await untilArrived(b.doubleBarrier("next", { parties: 2 }), 1);
      const { holders: within } = await b.doubleBarrier("next", { parties: 2 }).explain();
      assert.equal(within.length, 2);
      const last = expectEntered(await b.doubleBarrier("next", { parties: 2 }).enter());
      assert.equal(last.generation, 2);
      const third = expectEntered(await later);
      await Promise.all([one.leave(), two.leave()]);
      await using _ = third;
      await last[Symbol.asyncDispose]();
    });

    test("[GRD-1] [GRD-2] [GRD-3] the stored guard rejects a stale token from any session", async ({
      a,
      b,
    }) => {
      const first = await a.lock("guarded").acquire();
      const one = a.guard("report");
      assert.equal(await one.last(), undefined);
      await one.admit({ token: first.token, holder: first.key });
      await one.admit({ token: first.token, holder: first.key });
      const stale = definite("STALE_TOKEN", "guard report");
      await assert.rejects(b.guard("report").admit({ token: first.token, holder: "x" }), stale);
      await first.release();
      const second = await b.lock("guarded").acquire();
      await b.guard("report").admit({ token: second.token, holder: second.key });
      await assert.rejects(one.admit({ token: first.token, holder: first.key }), stale);
      assert.deepEqual(await one.last(), { token: second.token, holder: second.key });
      await assert.rejects(one.admit({ token: 0.5, holder: "x" }), { code: "INVALID" });
      await second.release();
      assert.equal((await one.delete()).ok, true);
      assert.equal((await one.delete()).ok, false);
    });

    test("[GRD-3] after concurrent admit calls, the guard stores the highest token", async ({
      a,
      b,
    }) => {
      const admitted = await Promise.allSettled(
        Array.from({ length: 32 }, (_, at) =>
          (at % 2 === 0 ? a : b)
            .guard("race")
            .admit({ token: 1 + ((at * 13) % 32), holder: String(at) }),
        ),
      );
      assert.equal((await a.guard("race").last())?.token, 32);
      for (const each of admitted)
        if (each.status === "rejected") assert.ok(QuorateError.is(each.reason, "STALE_TOKEN"));
    });

    test("[GRD-4] a transaction that is conditional on a lock fails after the lock is released", async ({
      a,
    }) => {
      const { keyspace } = a.namespace("ns").commitment;
      const held = await a.namespace("ns").lock("writes").acquire();
      const both = await a.locks(["writes/1", "writes/2"]).acquire();
      const write = async (value: string): Promise<boolean> => {
        const { succeeded } = await keyspace.call({
          kind: "txn",
          compare: [held.condition(), both.condition()],
          success: [{ kind: "put", key: utf8("guarded"), value: utf8(value) }],
          failure: [],
        });
        return succeeded;
      };
      assert.equal(await write("1"), true);
      await held.release();
      assert.equal(await write("2"), false);
      const later = await a.namespace("ns").lock("writes").acquire();
      assert.equal(
        await write("3"),
        false,
        "acquiring the lock again does not satisfy the old condition",
      );
      await later.release();
      await both.release();
    });
  });
}
