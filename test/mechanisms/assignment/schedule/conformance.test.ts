/** Conformance tests for schedules. Tests that span more time are in test/mechanisms/assignment. */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../src/base/errors.ts";
import type { ScheduledRun, ScheduleExplanation, Quorate } from "../../../../src/sdk/index.ts";
import { keysOf } from "../../../support/shorthands.ts";
import { until as eventually } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

/**
 * Repeats a call that loses all its conflicts. On a slow machine, a schedule of 20 ms is always due,
 * so on an optimistic backend it writes its record without a pause.
 */
async function despiteContention<T>(call: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (attempt === 10 || !QuorateError.is(error, "CONTENTION")) throw error;
    }
  }
}

/** Runs at least `count` jobs from `queue` and returns their planned times. */
async function plannedJobs(q: Quorate, queue: string, count: number): Promise<readonly number[]> {
  const times: number[] = [];
  const ending = new AbortController();
  await q.queue(queue).work(
    ({ plannedAt }) => {
      if (times.push(Number(plannedAt)) === count) ending.abort();
    },
    { signal: ending.signal },
  ).done;
  return times;
}

for (const variant of variants) {
  onVariant("schedule", variant, (test) => {
    test("[HIS-67] another process sees a failure after the recovery, until the schedule is deleted", async ({
      a,
      b,
    }) => {
      const ending = new AbortController();
      let runs = 0;
      await a
        .schedule("kept", { everyMs: 20, retry: { attempts: 1 } })
        .work(() => (++runs === 1 ? Promise.reject(new Error("disk full")) : ending.abort()), {
          signal: ending.signal,
          onError: () => {},
        }).done;
      const [second, first, ...others] = await b.schedule("kept").lastEnded();
      assert.deepEqual([second?.state, first?.state, others], ["done", "failed", []]);
      assert.match(first?.error ?? "", /disk full/);
      await b.schedule("kept").delete();
      assert.deepEqual(await keysOf(b, "schedule/kept/"), []);
    });

    test("[SCH-1] with four workers, each scheduled run happens once and the tokens increase", async ({
      a,
      b,
    }) => {
      const runs: ScheduledRun[] = [];
      const ending = new AbortController();
      const often = { everyMs: 20, misfire: "all", overlap: "wait" } as const;
      const workers = [a, b, a, b].map((q) =>
        q.schedule("often", often).work(
          (run) => {
            if (runs.push(run) === 12) ending.abort();
          },
          { signal: ending.signal },
        ),
      );
      await Promise.all(workers.map(({ done }) => done));
      assert.ok(runs.length >= 12);
      for (const [at, run] of runs.slice(1).entries()) {
        const before = runs[at] ?? assert.fail();
        assert.equal(run.plannedAt.getTime() - before.plannedAt.getTime(), 20);
        assert.ok(run.token > before.token);
      }
    });

    test("[SCH-12] a schedule with `at` runs only once, unless it is deleted and created again", async ({
      a,
      b,
    }) => {
      const at = new Date(Date.now() - 3_600_000);
      let runs = 0;
      const work = async (): Promise<void> => {
        const each = [a, b].map((q) => q.schedule("single", { at }).work(() => void runs++));
        await Promise.all(each.map(({ done }) => done));
      };
      await work();
      await work();
      assert.equal(runs, 1);
      assert.equal((await b.schedule("single").delete()).ok, true);
      assert.equal((await a.schedule("single").delete()).ok, false);
      await work();
      assert.equal(runs, 2);
    });

    test("[SCH-28] the last addTo wins", async ({ a, b }) => {
      const [old, fresh] = [{ everyMs: 3_600_000 }, { everyMs: 7_200_000 }];
      const store = (q: Quorate, times: typeof old) =>
        despiteContention(() => q.schedule("deployed", times).addTo("unused", null));
      await store(a, old);
      await store(b, fresh);
      assert.deepEqual(await store(a, old), { ok: true, duplicate: false });
      assert.partialDeepStrictEqual((await b.schedule("deployed").explain()).policy, old);
      assert.deepEqual(await store(a, old), { ok: true, duplicate: true });
      await despiteContention(() => a.schedule("deployed").delete());
    });

    test("[SCH-10] no run starts while the schedule is paused", async ({ a, b }) => {
      const [mine, theirs] = [a.schedule("paused", { everyMs: 20 }), b.schedule("paused")];
      const until = async (holds: (now: ScheduleExplanation) => boolean): Promise<void> => {
        while (!holds(await theirs.explain())) await new Promise((done) => setImmediate(done));
      };
      assert.equal((await theirs.pause()).ok, false, "the schedule is not stored yet");
      let runs = 0;
      const { done } = mine.work(() => void runs++);
      await until(({ last }) => last !== undefined);
      assert.equal((await despiteContention(() => theirs.pause())).ok, true);
      await until(({ running }) => running === undefined);
      const before = runs;
      const pausedAt = performance.now();
      await until(({ paused, next }) => {
        assert.ok(paused && next.length === 0);
        return performance.now() - pausedAt > 60;
      });
      assert.equal(runs, before);
      assert.equal((await theirs.resume()).ok, true);
      await until(() => runs > before);
      await despiteContention(() => theirs.delete());
      await done;
    });

    test("[SCH-6] [SCH-18] one job is added at each scheduled time, even if several sessions store the schedule", async ({
      a,
      b,
    }) => {
      const store = (q: Quorate) =>
        despiteContention(() =>
          q.schedule("adding", { everyMs: 20, misfire: "all" }).addTo("added", null),
        );
      await Promise.all([a, b].map(store));
      const first = await plannedJobs(a, "added", 4);
      await store(b);
      const times = [...first, ...(await plannedJobs(b, "added", 4))];
      await despiteContention(() => a.schedule("adding").delete());
      assert.deepEqual(
        times,
        times.map((_, at) => (first[0] ?? 0) + at * 20),
      );
    });

    test("[SCH-8] [SCH-12] [SCH-19] addTo() adds a job for a missed time by default, and can skip missed or overlapping runs", async ({
      a,
      b,
    }) => {
      const at = new Date(Date.now() - 3_600_000);
      await a.schedule("too-late", { at, misfire: "skip" }).addTo("late", null);
      await a.schedule("behind", { everyMs: 20, overlap: "skip" }).addTo("unworked", null);
      await a.schedule("late", { at }).addTo("late", null);
      assert.deepEqual(await plannedJobs(b, "late", 1), [at.getTime()]);
      for (const [name, why] of [
        ["too-late", "missed"],
        ["behind", "overlap"],
      ] as const)
        await eventually(
          async () => (await b.schedule(name).explain()).skipped?.why === why,
          () => `${name} skips`,
        );
      await despiteContention(() => a.schedule("behind").delete());
      assert.equal((await b.queue("late").explain()).ready, 0);
      assert.equal((await b.queue("unworked").explain()).ready, 1);
    });

    test("[SCH-14] [SCH-15] [SCH-21] a backfill across a daylight saving change runs each planned time once", async ({
      a,
      b,
    }) => {
      const year = [new Date("2023-01-01"), new Date("2023-12-31")] as const;
      const timeZone = "Europe/Berlin";
      const spring = a.schedule("spring", { cron: "30 2 26,27 3 *", timeZone });
      await spring.addTo("backfilled", null);
      await spring.pause();
      assert.deepEqual(await b.schedule("spring").backfill(...year), {
        ok: true,
        duplicate: false,
        count: 2,
      });
      await spring.resume();
      assert.deepEqual(
        await plannedJobs(b, "backfilled", 2),
        ["2023-03-26T01:00Z", "2023-03-27T00:30Z"].map(Date.parse),
      );

      const ran: number[] = [];
      const workers = [a, b].map((q) =>
        q
          .schedule("autumn", { cron: "30 2 29,30 10 *", timeZone })
          .work(({ plannedAt }) => ran.push(Number(plannedAt))),
      );
      await eventually(
        async () => (await b.schedule("autumn").backfill(...year)).ok,
        () => "the schedule is stored",
      );
      await eventually(
        () => ran.length >= 2,
        () => "two runs",
      );
      await b.schedule("autumn").delete();
      await Promise.all(workers.map(({ done }) => done));
      assert.deepEqual(ran, ["2023-10-29T00:30Z", "2023-10-30T01:30Z"].map(Date.parse));
    });

    test("[SCH-11] watch shows runs of other processes", async ({ a, b }) => {
      const ending = new AbortController();
      const seen: unknown[] = [];
      const watching = (async () => {
        for await (const { last } of b.schedule("watched").watch()) {
          if (last !== undefined) seen.push(last.by);
          if (seen.length === 3) return;
        }
      })();
      const { done } = a.schedule("watched", { everyMs: 10 }).work(() => {}, ending);
      await watching;
      ending.abort();
      await done;
      assert.match(String(seen[0]), /^ann@/);
    });
  });
}
