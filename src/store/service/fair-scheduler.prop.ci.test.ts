/** Tests the scheduler's fairness and latency on a simulated event loop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { prng, type Prng } from "../../base/prng.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { SerialQueue, TURN_MS, FairScheduler, type Task } from "./fair-scheduler.ts";

/** The maximum duration of a work item, and the number of items between clock checks. */
const PIECE_MS = 0.05;
const CLOCK_CHECK_INTERVAL = 16;
/**
 * A task counts as light (high priority) while it uses at most this fraction of the thread's time.
 */
const LIGHT_SHARE = 0.05;
/** The longest that a task can run without yielding. */
const RUN_MAX_MS: number = TURN_MS + CLOCK_CHECK_INTERVAL * PIECE_MS;

/** A simulated event loop. Each turn fires timers, reads input, then runs the `soon` callbacks. */
class Loop {
  nowMs = 0;
  /** Number of turns started. */
  count = 0;
  #soon: (() => void)[] = [];
  #timers: { readonly atMs: number; readonly fire: () => void }[] = [];
  readonly clock: Clock = {
    monotonicMs: () => this.nowMs,
    wallMs: () => this.nowMs,
    after: (ms, fire) => {
      const timer = { atMs: this.nowMs + ms, fire };
      this.#timers.push(timer);
      return () => void (this.#timers = this.#timers.filter((each) => each !== timer));
    },
    soon: (fire) => void this.#soon.push(fire),
  };

  turn(read: () => void): void {
    this.count++;
    this.nowMs += 0.01;
    const due = this.#timers.filter(({ atMs }) => atMs <= this.nowMs);
    this.#timers = this.#timers.filter(({ atMs }) => atMs > this.nowMs);
    for (const { fire } of due) fire();
    read();
    for (const fire of this.#soon.splice(0)) fire();
  }
}

/** A simulated task. Each work item is represented by its duration in ms. */
class Client {
  readonly #loop: Loop;
  readonly task: Task;
  readonly #pieces: number[] = [];
  /**
   * Each millisecond that this task runs causes this many milliseconds of later work, such as GC.
   */
  readonly #costFactor: number;
  submitted = 0;
  done = 0;
  workedMs = 0;
  /** The event-loop turn in which the task last ran or received work. */
  lastAt = 0;

  constructor(loop: Loop, scheduler: FairScheduler, costFactor = 0) {
    this.#loop = loop;
    this.#costFactor = costFactor;
    this.task = scheduler.task(() => this.#work());
  }

  /**
   * Adds work, unless the task is queued in the scheduler. This mimics a real connection, which
   * reads no input while it is queued.
   */
  submit(pieces: readonly number[]): void {
    if (this.task.waits) return;
    this.lastAt = this.#loop.count;
    this.#pieces.push(...pieces);
    this.submitted += pieces.length;
    this.#work();
  }

  #work(): void {
    if (!this.task.begin()) return;
    this.lastAt = this.#loop.count;
    for (let ms = this.#pieces.shift(); ms !== undefined; ms = this.#pieces.shift()) {
      this.#loop.nowMs += ms;
      this.workedMs += ms;
      this.done++;
      if (this.#costFactor > 0) this.task.charge(ms * this.#costFactor);
      if (this.task.isOver()) break;
    }
    this.task.end();
  }
}

function randomWork(random: Prng): readonly number[] {
  return Array.from({ length: random.below(400) }, () => (PIECE_MS * random.below(100)) / 100);
}

const totalWorkMs = (tasks: readonly Client[]): number =>
  tasks.reduce((sum, { workedMs }) => sum + workedMs, 0);

test("[TRN-1] with any number of busy tasks, event-loop turns stay short and no task starves", async () => {
  await fc.assert(
    fc.property(fc.integer(), fc.integer({ min: 1, max: 40 }), (seed, count) => {
      const random = prng(seed);
      const loop = new Loop();
      const scheduler = new FairScheduler(loop.clock);
      const floods = Array.from({ length: count }, () => new Client(loop, scheduler));
      for (let round = 0; round < 300; round++) {
        const before = totalWorkMs(floods);
        loop.turn(() => {
          for (const each of floods) if (random.chance(2, 3)) each.submit(randomWork(random));
        });
        // One turn can spend four time budgets. Light tasks share one budget for new input and one
        // for queued work. Heavy tasks have two more.
        assert.ok(
          totalWorkMs(floods) - before <= 4 * RUN_MAX_MS,
          `${totalWorkMs(floods) - before} ms`,
        );
        for (const { task, lastAt } of floods)
          if (task.waits) assert.ok(loop.count - lastAt <= 2 * count + 2, "a task is starved");
      }
      for (let rest = 0; floods.some(({ task }) => task.waits); rest++) {
        assert.ok(rest < 400 * count, "the work ends");
        loop.turn(() => {});
      }
      for (const { submitted: brought, done } of floods) assert.equal(done, brought);
    }),
    { numRuns: 12 },
  );
});

test("[TRN-2] a task with little work runs within a few event-loop turns, however many busy tasks there are", async () => {
  await fc.assert(
    fc.property(fc.integer(), fc.integer({ min: 1, max: 40 }), (seed, count) => {
      const random = prng(seed);
      const loop = new Loop();
      const scheduler = new FairScheduler(loop.clock);
      const light = new Client(loop, scheduler);
      const floods = Array.from({ length: count }, () => new Client(loop, scheduler));
      let dueMs = 0;
      let lateAt = 0;
      for (let round = 0; round < 200 + 20 * count; round++) {
        loop.turn(() => {
          for (const each of floods) each.submit(randomWork(random));
          if (loop.nowMs < dueMs) return;
          dueMs = loop.nowMs + 5;
          light.submit([PIECE_MS]);
        });
        // A flooding task competes with the light tasks until it has run long enough to be
        // classified as heavy.
        const known = floods.every(({ workedMs }) => workedMs > 4);
        lateAt = known && light.done < light.submitted ? lateAt + 1 : 0;
        assert.ok(lateAt <= 2 + count / 8, `round ${round}`);
      }
      assert.ok(light.done > 20, "the light task kept making progress");
    }),
    { numRuns: 12 },
  );
});

test("[TRN-3] busy tasks that are queued run in every second event-loop turn", () => {
  const loop = new Loop();
  const scheduler = new FairScheduler(loop.clock);
  const floods = [new Client(loop, scheduler), new Client(loop, scheduler)];
  const pieces = Array.from({ length: 4_000 }, () => PIECE_MS);
  loop.turn(() => floods.forEach((each) => each.submit(pieces)));
  // Run until both tasks are classified as heavy.
  for (let turn = 0; turn < 40; turn++) loop.turn(() => {});
  const served: boolean[] = [];
  for (let turn = 0; turn < 20; turn++) {
    const before = totalWorkMs(floods);
    loop.turn(() => {});
    served.push(totalWorkMs(floods) > before);
  }
  assert.ok(floods.every(({ task }) => task.waits));
  const [first] = served;
  assert.deepEqual(
    served,
    served.map((_, at) => (at % 2 === 0 ? first : !first)),
  );
});

test("[TRN-5] tasks that cause later work, such as GC, are slowed down while other tasks keep running", async () => {
  await fc.assert(
    fc.property(
      fc.integer(),
      fc.integer({ min: 1, max: 10 }),
      fc.integer({ min: 1, max: 9 }),
      (seed, count, costFactor) => {
        const random = prng(seed);
        const loop = new Loop();
        const scheduler = new FairScheduler(loop.clock);
        const floods = Array.from({ length: count }, () => new Client(loop, scheduler, costFactor));
        const other = new Client(loop, scheduler);
        const flood = (): void => {
          for (const each of floods) if (!each.task.waits) each.submit(randomWork(random));
          // The event loop sleeps while all tasks are waiting.
          if (floods.every(({ task }) => task.waits)) loop.nowMs += 0.1;
        };
        // Run until every flooding task is classified as heavy.
        while (floods.some(({ workedMs }) => workedMs * (1 + costFactor) < 4)) loop.turn(flood);
        let lateAt = 0;
        const [before, fromMs] = [totalWorkMs(floods), loop.nowMs];
        while (loop.nowMs - fromMs < 2_000) loop.turn(flood);
        const alone = totalWorkMs(floods) - before;
        const passed = loop.nowMs - fromMs;
        // Add `LIGHT_SHARE` of the elapsed time per task, because any task is allowed to use that
        // much.
        const share = (passed + count * LIGHT_SHARE * passed) / (1 + costFactor);
        const trace = `${count} tasks with cost factor ${costFactor} ran for ${alone} ms of a ${share} ms share`;
        assert.ok(alone < 1.1 * share + count * RUN_MAX_MS, trace);
        assert.ok(alone > passed / (1 + costFactor) / 2, trace);
        for (let round = 0; round < 300; round++) {
          const { workedMs } = other;
          loop.turn(() => (flood(), other.submit(randomWork(random))));
          lateAt = other.task.waits && other.workedMs === workedMs ? lateAt + 1 : 0;
          assert.ok(lateAt <= 2 * count + 4, `round ${round}`);
        }
      },
    ),
    { numRuns: 20 },
  );
});

test("[TRN-5] a task that causes later work, such as GC, is delayed by less than a second, even among 100 tasks", async () => {
  const CLIENT_TIMEOUT_MS = 1_000;
  await fc.assert(
    fc.property(fc.integer(), fc.integer({ min: 1, max: 100 }), (seed, count) => {
      const random = prng(seed);
      const loop = new Loop();
      const scheduler = new FairScheduler(loop.clock);
      const floods = Array.from({ length: count }, () => new Client(loop, scheduler, 50));
      const heardMs = floods.map(() => 0);
      while (loop.nowMs < 5_000) {
        const before = floods.map(({ workedMs }) => workedMs);
        loop.turn(() => {
          for (const each of floods)
            if (!each.task.waits) each.submit([...randomWork(random), PIECE_MS]);
          if (floods.every(({ task }) => task.waits)) loop.nowMs += 0.5;
        });
        for (const [at, { workedMs }] of floods.entries()) {
          if (workedMs !== before[at]) heardMs[at] = loop.nowMs;
          const silentMs = loop.nowMs - (heardMs[at] ?? 0);
          assert.ok(
            silentMs < CLIENT_TIMEOUT_MS,
            `task ${at} of ${count} waited for ${silentMs} ms`,
          );
        }
      }
    }),
    { numRuns: 10 },
  );
});

test("[TRN-4] a long job runs in order over many event-loop turns, and stops when cancelled", async () => {
  const loop = new Loop();
  const scheduler = new FairScheduler(loop.clock);
  const work = function* (): Generator<number> {
    for (let at = 0; at < 1_000; at++) {
      loop.nowMs += PIECE_MS;
      yield at;
    }
  };
  let result: readonly number[] | undefined;
  const all = scheduler.run(work(), () => false).then((found) => (result = found));
  let isCancelled = false;
  const none = scheduler.run(work(), () => isCancelled);
  const failed = assert.rejects(
    scheduler.run(
      (function* (): Generator<number> {
        yield 1;
        throw new Error("no more");
      })(),
      () => false,
    ),
    /no more/,
  );
  let taken = 0;
  for (; result === undefined && taken < 10_000; taken++) {
    loop.turn(() => {});
    if (taken === 3) isCancelled = true;
    await Promise.resolve();
  }
  await all;
  assert.deepEqual(
    result,
    Array.from({ length: 1_000 }, (_, at) => at),
  );
  assert.ok(taken > 20, `${taken} turns`);
  assert.equal(await none, undefined);
  await failed;
});

test("[TRN-4] a serial queue runs jobs one at a time, and continues after a job fails", async () => {
  const queue = new SerialQueue();
  const trace: string[] = [];
  const first = queue.run(() => Promise.reject(new Error("first")));
  const second = queue.run(() => {
    trace.push("second begins");
    return Promise.resolve(2);
  });
  assert.deepEqual(trace, []);
  await assert.rejects(first, /first/);
  assert.equal(await second, 2);
});

test("[TRN-6] strangers together get a quarter of the time", () => {
  for (const pieceMs of [0.1, 1, 10]) {
    const loop = new Loop();
    const scheduler = new FairScheduler(loop.clock);
    let workedMs = 0;
    for (const owner of "abcdef") {
      const work = (): void => {
        if (!task.begin()) return;
        loop.nowMs += pieceMs;
        workedMs += pieceMs;
        task.end();
        task.wait();
      };
      const task = scheduler.task(work, { owner, isStranger: true });
      work();
    }
    while (loop.nowMs < 2_000) loop.turn(() => {});
    assert.ok(workedMs > 500 && workedMs < 650, `strangers worked for ${workedMs} ms`);
  }
});

test("[TRN-6] new connections go before queued strangers, but do not starve them", () => {
  const loop = new Loop();
  const scheduler = new FairScheduler(loop.clock);
  let runs = 0;
  const work = (): void => {
    if (!task.begin()) return;
    loop.nowMs += 2 * TURN_MS;
    runs++;
    task.end();
    task.wait();
  };
  const task = scheduler.task(work, { owner: "a", isStranger: true });
  task.wait();
  while (loop.count < 170) loop.turn(() => scheduler.accepted());
  assert.equal(runs, 10);
});
