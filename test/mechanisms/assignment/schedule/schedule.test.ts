/**
 * Tests schedule workers in virtual time, with lost replies and with killed or paused processes.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fail, QuorateError } from "../../../../src/base/errors.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";
import type { ScheduledRun } from "../../../../src/sdk/index.ts";
import { schedule } from "../../../../src/mechanisms/assignment/schedule/schedule.ts";
import { virtual } from "../../../../src/testing/index.ts";

const MINUTE_MS = 60_000;
const brief = { claimMs: 10_000 };
const never = new Promise<never>(() => {});

describe("schedules in virtual time", () => {
  test("[SCH-1] each scheduled run happens once even if every other reply is lost", async () => {
    await using world = await virtual();
    let calls = 0;
    const failure = { object: "test", what: "had no reply", remedy: "" };
    const error = (): Error => fail(calls % 4 === 0 ? "TIMEOUT" : "CALLER_UNKNOWN", failure);
    const losing = losingReplies(() => calls++ % 2 === 1, error);
    const runs: unknown[] = [];
    schedule(wrapped(world.q, losing), "lossy", { cron: "* * * * *" }).work(
      ({ plannedAt, attempt }) => {
        runs.push([plannedAt.getUTCMinutes(), attempt]);
      },
    );
    await world.clock.advance(4.5 * MINUTE_MS);
    assert.deepEqual(runs, [
      [1, 1],
      [2, 1],
      [3, 1],
      [4, 1],
    ]);
    assert.ok(calls > 16);
  });

  test("[SCH-2] the run of a killed process is retried with the same plannedAt and a higher token", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const dying = await world.another("dying");
    const seen: ScheduledRun[] = [];
    const at = new Date(clock.now().getTime() + 1_000);
    const first = dying.q.schedule("once", { ...brief, at }).work((run) => {
      seen.push(run);
      return never;
    });
    first.done.catch(() => {});
    await clock.advance(2_000);
    const second = q.schedule("once", { ...brief, at }).work((run) => void seen.push(run));
    await clock.advance(2 * MINUTE_MS);
    assert.equal(seen.length, 1, "the first worker should still hold its claim");
    dying.kill();
    const diedAt = clock.elapsedMs;
    await clock.runUntil(second.done);
    assert.ok(clock.elapsedMs - diedAt <= 10_000);
    assert.deepEqual(
      seen.map(({ plannedAt, attempt }) => [plannedAt, attempt]),
      [
        [at, 1],
        [at, 2],
      ],
    );
    assert.ok((seen[1]?.token ?? 0) > (seen[0]?.token ?? 0));
    await clock.runUntil(q.schedule("once", { at }).work(() => assert.fail("again")).done);
  });

  test("[SCH-2] [SCH-3] a run that keeps throwing or crashing fails, and the schedule continues", async () => {
    await using world = await virtual({ strict: true });
    const { clock } = world;
    const errors: unknown[] = [];
    const attempts: number[] = [];
    const report = world.q.schedule("report", { everyMs: MINUTE_MS, retry: { attempts: 3 } });
    report.work(
      ({ attempt, plannedAt }) => {
        attempts.push(attempt);
        if (plannedAt.getTime() <= Date.parse("2026-01-01T00:01:10Z")) throw new Error("no disk");
      },
      { onError: (error) => errors.push(error) },
    );
    await clock.advance(MINUTE_MS + 10_000);
    assert.deepEqual(attempts, [1, 2, 3]);
    assert.equal(errors.length, 3);
    const { last } = await report.explain();
    assert.deepEqual([last?.ok, last?.error, last?.attempt], [false, "Error: no disk", 3]);
    await clock.advance(MINUTE_MS);
    assert.deepEqual(attempts, [1, 2, 3, 1]);
    assert.equal((await report.explain()).last?.ok, true);

    const at = new Date(clock.now().getTime());
    for (const name of ["x", "y", "z"]) {
      const dying = await world.another(name);
      const { done } = dying.q
        .schedule("deadly", { ...brief, at, retry: { attempts: 2 } })
        .work(() => {
          attempts.push(0);
          dying.kill();
          return never;
        });
      done.catch(() => {});
      await clock.advance(11_000);
    }
    const { done } = world.q
      .schedule("deadly", { ...brief, at, retry: { attempts: 2 } })
      .work(() => assert.fail());
    await clock.runUntil(done);
    assert.deepEqual(attempts.slice(4), [0, 0, 0]);
    assert.match(
      (await world.q.schedule("deadly").explain()).last?.error ?? "",
      /stopped reporting/,
    );
  });

  test("[SCH-4] a process paused until its claim expires sees its signal aborted, and its outcome is ignored", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const paused = await world.another("paused");
    const at = new Date(clock.now().getTime());
    let signal: AbortSignal | undefined;
    const first = paused.q.schedule("once", { ...brief, at }).work(async (run) => {
      ({ signal } = run);
      await clock.sleep(MINUTE_MS + 5_000);
    });
    await clock.advance(1_000);
    paused.pause(MINUTE_MS);
    const ran: number[] = [];
    const second = q.schedule("once", { ...brief, at }).work(async ({ attempt }) => {
      ran.push(attempt);
      await clock.sleep(2 * MINUTE_MS);
    });
    await clock.runUntil(Promise.all([first.done, second.done]));
    assert.deepEqual(ran, [2]);
    assert.ok(signal?.aborted === true && QuorateError.is(signal.reason, "LOST"));
    assert.equal((await q.schedule("once").explain()).last?.by, "test@virtual");
  });

  test("[SCH-5] when a worker stops, another process takes over its run without using up an attempt", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const other = await world.another("other");
    const at = new Date(clock.now().getTime());
    const ending = new AbortController();
    const reasons: unknown[] = [];
    const stopped = q.schedule("once", { at }).work(
      async ({ signal }) => {
        while (!signal.aborted) await clock.sleep(100);
        reasons.push(signal.reason);
        throw signal.reason;
      },
      { signal: ending.signal, drainMs: 500 },
    );
    await clock.advance(1_000);
    const next = other.q.schedule("once", { at }).work(({ attempt }) => void reasons.push(attempt));
    await clock.advance(1_000);
    ending.abort();
    const endedAt = clock.elapsedMs;
    await clock.runUntil(Promise.all([stopped.done, next.done]));
    assert.ok(
      clock.elapsedMs - endedAt < 1_000,
      "the next worker should not wait for the claim to expire",
    );
    assert.ok(QuorateError.is(reasons[0], "SHUTDOWN"));
    assert.equal(reasons[1], 1);
  });

  test("[SCH-5] closing the connection lets a run finish", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const closing = await world.another("closing");
    const at = new Date(clock.now().getTime());
    let end = "";
    const { done } = closing.q.schedule("once", { at }).work(async ({ signal }) => {
      await clock.sleep(5_000);
      end = signal.aborted ? String(signal.reason) : "ended";
    });
    await clock.advance(1_000);
    await clock.runUntil(closing.q.close());
    assert.equal(end, "ended");
    await done;
    const { last } = await q.schedule("once").explain();
    assert.deepEqual([last?.ok, last?.attempt], [true, 1]);
  });

  test("[SCH-9] [SCH-10] [SCH-11] runs that fall due during another run or a pause are skipped, and explain() reports them", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const long = q.schedule("long", { cron: "* * * * *" });
    const ran: string[] = [];
    const at = (time: Date): string => time.toISOString().slice(14, 19);
    long.work(async ({ plannedAt }) => {
      ran.push(at(plannedAt));
      if (ran.length === 1) await clock.sleep(2.5 * MINUTE_MS);
    });
    await clock.advance(3.8 * MINUTE_MS);
    const { skipped, next, last } = await long.explain();
    assert.deepEqual(
      [skipped && at(skipped.firstAt), skipped && at(skipped.lastAt)],
      ["02:00", "03:00"],
    );
    assert.equal(skipped?.why, "overlap");
    assert.deepEqual(
      next.map(({ plannedAt }) => at(plannedAt)),
      ["04:00", "05:00", "06:00", "07:00", "08:00"],
    );
    assert.deepEqual([last && at(last.plannedAt), last && at(last.endedAt)], ["01:00", "03:30"]);
    await clock.advance(0.5 * MINUTE_MS);
    for (const duplicate of [false, true])
      assert.deepEqual(await long.pause(), { ok: true, duplicate });
    assert.deepEqual((await long.explain()).next, []);
    await clock.advance(2 * MINUTE_MS);
    for (const duplicate of [false, true])
      assert.deepEqual(await long.resume(), { ok: true, duplicate });
    await clock.advance(MINUTE_MS);
    assert.deepEqual(ran, ["01:00", "04:00", "07:00"]);
    assert.equal((await long.explain()).skipped?.why, "paused");
  });
});

test("[SCH-6] a waiting worker follows a step of the clock, and sends no requests without one", async (t) => {
  await using world = await virtual();
  const { q, clock } = world;
  const ran: string[] = [];
  q.schedule("s", { cron: "0 6 * * *", misfire: "skip" }).work(
    () => void ran.push(clock.now().toISOString().slice(11, 16)),
  );
  await clock.advance(1_000);
  const { mock } = t.mock.method(q.commitment.keyspace, "run");
  await clock.advance(300 * MINUTE_MS);
  assert.equal(mock.callCount(), 0);
  clock.jump(5 * MINUTE_MS);
  // The store needs 50 minutes to catch up with the wall clock.
  await clock.advance(65 * MINUTE_MS);
  assert.deepEqual(ran, ["06:00"]);
});

test("[SCH-9] a single run that becomes due during the previous run waits for it by default", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const chain = q.schedule("s", { delayMs: 1_000 });
  let runs = 0;
  chain.work(async () => {
    if (++runs < 3) await chain.setPolicy({ at: new Date(clock.now().getTime() + 2_000) });
    await clock.sleep(5_000);
  });
  await clock.advance(20_000);
  assert.equal(runs, 3);
});

test("[SCH-12] deleting a schedule aborts its run at once", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const schedule = q.schedule("s", { everyMs: 2_000 });
  let signal: AbortSignal | undefined;
  const { done } = schedule.work(async (run) => {
    ({ signal } = run);
    await clock.sleep(5_000);
  });
  await clock.advance(3_000);
  await schedule.delete();
  await clock.advance(10);
  assert.ok(QuorateError.is(signal?.reason, "LOST"));
  await clock.runUntil(done);
});
