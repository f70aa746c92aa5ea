/** Tests in virtual time what counts when a handler is told to stop, for every primitive with a handler. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { define, type Quorate, steps } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { upTo } from "../../support/shorthands.ts";
import { SUBJECTS } from "../tables.ts";
import type { Handler } from "./subjects.ts";

const ITEMS = 20;
const quiet = { onError: (): void => {} };

/** The ways in which a handler learns that it must stop. Each returns the check of its loop. */
const WAYS: Record<string, (signal: AbortSignal) => () => boolean> = {
  "reads its signal": (signal) => () => signal.aborted,
  "listens to its signal": (signal) => {
    let isStopped = false;
    signal.addEventListener("abort", () => (isStopped = true));
    return () => isStopped;
  },
  "combines its signal with another": (signal) => {
    const both = AbortSignal.any([signal, new AbortController().signal]);
    return () => both.aborted;
  },
  "combines its signal only after the abort": (signal) => {
    let calls = 0;
    return () => ++calls > 7 && AbortSignal.any([signal]).aborted;
  },
};

for (const [name, subject] of Object.entries(SUBJECTS))
  describe(name, () => {
    /** Runs one piece of work with 20 items, and closes its connection after six. Returns the items of each run. */
    async function closeMidway(way: (typeof WAYS)[string], drainMs?: number): Promise<number[]> {
      await using world = await virtual();
      const { clock } = world;
      const settings = { name: "it", claimMs: 5_000 };
      const sent: number[] = [];
      const handler: Handler = async ({ signal }) => {
        const [mustStop, run] = [way(signal), sent.push(0) - 1];
        for (const item of upTo(ITEMS)) {
          if (mustStop()) break;
          await clock.sleep(50);
          sent[run] = item + 1;
        }
      };
      const { q } = await world.another("first");
      subject.work(q, settings, handler, {}).catch(() => {});
      await clock.advance(100);
      await clock.runUntil(subject.submit(world.q, settings));
      while ((sent[0] ?? 0) < 6) await clock.advance(10);
      await clock.runUntil(q.close({ drainMs }));
      subject.work((await world.another("second")).q, settings, handler, {}).catch(() => {});
      await clock.advance(20_000);
      assert.ok(await clock.runUntil(subject.hasEnded(world.q, settings)));
      return sent;
    }

    test("[WRK-7] close lets a handler finish", async () => {
      assert.deepEqual(await closeMidway((signal) => () => signal.aborted), [ITEMS]);
    });

    for (const [how, way] of Object.entries(WAYS))
      test(`[WRK-32] work runs again if its handler ${how}, and returns early`, async () => {
        assert.deepEqual(await closeMidway(way, 0), [7, ITEMS]);
      });

    test("[WRK-32] work that ignores the abort and returns is done", async () => {
      assert.deepEqual(await closeMidway(() => () => false, 0), [ITEMS]);
    });

    for (const [workMs, waitMs] of [
      [3_000, 3_000],
      [600_000, 11_000],
    ] as const)
      if (subject.hasTimeout)
        test(`[WRK-33] the retry of a handler that ignores its timeout for ${workMs} ms waits ${waitMs} ms`, async () => {
          await using world = await virtual();
          const { clock, q } = world;
          const settings = { name: "it", claimMs: 5_000, timeoutMs: 1_000 };
          const starts: number[] = [];
          const handler: Handler = () => starts.push(clock.elapsedMs) === 1 && clock.sleep(workMs);
          for (const via of [q, (await world.another("second")).q])
            subject.work(via, settings, handler, {}).catch(() => {});
          await clock.advance(100);
          await clock.runUntil(subject.submit(q, settings));
          await clock.advance(20_000);
          const [first = 0, second = 0] = starts;
          assert.equal(starts.length, 2);
          assert.ok(second - first >= waitMs && second - first < waitMs + 1_000, starts.join());
        });
  });

test("[WRK-32] a batch without results runs again if its handler has seen the signal of one job", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { q } = await world.another("worker");
  await world.q.queue("jobs").addMany(upTo(3).map((payload) => ({ payload })));
  q.queue("jobs").workBatches(
    async ([first]) => {
      while (first?.signal.aborted === false) await clock.sleep(50);
    },
    { size: 3 },
  );
  await clock.advance(100);
  await clock.runUntil(q.close({ drainMs: 0 }));
  assert.equal((await world.q.queue("jobs").explain()).ready, 3);
});

test("[SEL-16] close leaves a job its lock and its key until the job has finished", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { q } = await world.another("worker");
  const seen: boolean[] = [];
  const look = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    await clock.sleep(1_000);
    seen.push(signal.aborted);
  };
  q.queue("jobs").work(async () => {
    await q.lock("first").run(look);
    await q.lock("second").run(look);
    await q.once("mail", { keepMs: 60_000, onUnknown: "rerun" }).run("k", look);
  });
  const outside = q.lock("outside").run(look);
  await world.q.queue("jobs").add(0);
  await clock.advance(100);
  await clock.runUntil(Promise.all([q.close(), outside]));
  assert.deepEqual(seen, [true, false, false, false]);
  const { ready, running } = await world.q.queue("jobs").explain();
  assert.equal(ready + running, 0);
});

test("[WRK-33] a job that has timed out keeps its key, but not its slot", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const jobs = q.queue<string>("jobs", {
    key: (payload) => payload.charAt(0),
    timeoutMs: 1_000,
    retry: { attempts: 1 },
  });
  const log: string[] = [];
  jobs.work(async ({ payload }) => {
    log.push(payload);
    if (payload === "a1") await clock.sleep(4_000).then(() => log.push("end of a1"));
  }, quiet);
  for (const payload of ["a1", "a2", "b1"]) await jobs.add(payload);
  await clock.advance(10_000);
  assert.deepEqual(log, ["a1", "b1", "end of a1", "a2"]);
});

test("[WRK-33] a step that outlasts the default timeout charges only before its refund", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const Order = define.saga("order");
  const log: string[] = [];
  const charge = {
    run: () => clock.sleep(40_000).then(() => void log.push("charge")),
    compensate: () => void log.push("refund"),
  };
  q.saga(Order).work(steps(Order).step("charge", charge), quiet);
  await q.saga(Order).start(null);
  await clock.advance(600_000);
  assert.deepEqual(log, [...upTo(5).map(() => "charge"), "refund"]);
});

const MAIL = { keepMs: 600_000, onUnknown: "rerun" } as const;

/** Each runs `loop` in a job, with a signal that is not that of the innermost callback, or not that of the job. */
const NESTED: Record<
  string,
  (q: Quorate, own: AbortSignal, loop: (signal: AbortSignal) => Promise<void>) => Promise<unknown>
> = {
  "a lock": (q, _own, loop) => q.lock("l").run(({ signal }) => loop(signal)),
  "the job, inside once": (q, own, loop) => q.once("o", MAIL).run("k", () => loop(own)),
  "a lock, inside once": (q, _own, loop) =>
    q.lock("l").run(({ signal }) => q.once("o", MAIL).run("k", () => loop(signal))),
};

for (const [whose, nested] of Object.entries(NESTED))
  test(`[WRK-32] a job runs again if it has stopped at the signal of ${whose}`, async () => {
    await using world = await virtual();
    const { clock } = world;
    const sent: number[] = [];
    const loop = async (signal: AbortSignal): Promise<void> => {
      let count = 0;
      for (; count < ITEMS && !signal.aborted; count++) await clock.sleep(50);
      sent.push(count);
    };
    const { q } = await world.another("first");
    q.queue("jobs").work(({ signal }) => nested(q, signal, loop));
    await world.q.queue("jobs").add(0);
    await clock.advance(275);
    await clock.runUntil(q.close({ drainMs: 0 }));
    world.q.queue("jobs").work(({ signal }) => nested(world.q, signal, loop));
    await clock.advance(20_000);
    assert.deepEqual(sent, [6, ITEMS]);
  });

test("[WRK-32] a batch that stops at a timeout finishes no job that it has not run", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const jobs = q.queue<number>("jobs", { timeoutMs: 1_000, retry: { attempts: 1 } });
  await jobs.addMany(upTo(6).map((payload) => ({ payload })));
  const ran = new Set<number>();
  jobs.workBatches(
    async (batch) => {
      for (const { payload, signal } of batch) {
        await Promise.race([clock.sleep(400), once(signal, "abort")]);
        if (signal.aborted) break;
        ran.add(payload);
      }
    },
    { size: 6, ...quiet },
  );
  await clock.advance(20_000);
  for (const payload of upTo(6))
    assert.ok(
      ran.has(payload) || (await jobs.get(`#${payload + 1}`))?.state === "failed",
      `${payload}`,
    );
});

test("[WRK-7] a caller of claim gets no job while close waits for a handler", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { q } = await world.another("worker");
  q.queue("slow").work(() => clock.sleep(5_000));
  await world.q.queue("slow").add(0);
  const refused = assert.rejects(q.queue("jobs").claim({ waitMs: 60_000 }), { code: "CLOSED" });
  await clock.advance(100);
  const closed = q.close();
  await world.q.queue("jobs").add(0);
  await clock.runUntil(Promise.all([closed, refused]));
  assert.equal((await world.q.queue("jobs").explain()).ready, 1);
});

test("[SEL-16] a lead that a job has started ends without an error while another job drains", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { q } = await world.another("worker");
  let leading: Promise<void> | undefined;
  const { signal } = new AbortController();
  const work = async (leader: { signal: AbortSignal }) => void (await once(leader.signal, "abort"));
  q.queue("start").work(() => void (leading = q.election("e").lead(work, { signal })));
  q.queue("slow").work(() => clock.sleep(5_000));
  for (const name of ["start", "slow"]) await world.q.queue(name).add(0);
  await clock.advance(100);
  const closed = q.close();
  const ended = leading?.then(() => "ended");
  assert.equal(await clock.runUntil(Promise.race([ended, clock.sleep(1_000)])), "ended");
  await clock.runUntil(closed);
});

test("[ONC-14] the release of a lock inside the work is no abort", async () => {
  await using world = await virtual();
  const { q } = world;
  const seen: unknown[] = [];
  const work = () =>
    q.lock("l").run(({ signal }) => {
      signal.addEventListener("abort", () => seen.push(signal.reason));
      return "sent";
    });
  assert.deepEqual(await q.once("o", MAIL).run("k", work), {
    ok: true,
    value: "sent",
    duplicate: false,
  });
  assert.equal(seen.length, 1);
});

test("[ONC-14] work that stops at the signal of its group stores no result", async () => {
  await using world = await virtual();
  const { clock } = world;
  const { q } = await world.another("member");
  const loop = async (signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) await clock.sleep(50);
  };
  q.group("g", { partitions: 1 }).work(async ({ signal }) => {
    await q.once("o", MAIL).run("k", () => loop(signal));
  });
  await clock.advance(2_000);
  await clock.runUntil(q.close());
  assert.equal((await world.q.once("o", MAIL).get("k"))?.state, "unknown");
});
