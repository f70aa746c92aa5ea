/** Job steps, step limits and the end hook together with retries, tenants and deployments. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, Snooze, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";

const MINUTE_MS = 60_000;
const QUIET = { onError: () => {} };
const [Trip, Bookings] = [
  define.saga("trip"),
  define.queue("bookings", { retry: { attempts: 1 } }),
];

test("[SAG-72] a step's job has the step's key, and only the run can retry it", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [runs, keys] = [q.saga(Trip), new Array<string>()];
  const payload = ({ key }: { key: string }): number => keys.push(key);
  runs.work(
    steps(Trip)
      .pivot("pay", { run: () => {} })
      .job("book", { queue: Bookings, payload }),
    QUIET,
  );
  q.queue(Bookings).work(({ effectKey }) => assert.ok(keys.push(effectKey) > 2), QUIET);
  await runs.start(1, { id: "r" });
  await clock.advance(1_000);
  assert.equal((await q.queue(Bookings).lastEnded())[0]?.state, "failed");
  assert.equal((await q.queue(Bookings).retry("#1")).ok, false);
  await runs.retry("r");
  assert.equal((await clock.runUntil(runs.result("r"))).ok, true);
  assert.deepEqual([keys.length, new Set(keys).size], [4, 1]);
});

test("[SAG-72] a step that names its queue fails if its job lacks the key that the queue needs", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await q.queue(define.queue("keyed", { key: String })).setPolicy();
  q.saga(Trip).work(steps(Trip).job("book", { queue: "keyed", payload: () => 1 }), QUIET);
  const result = await clock.runUntil((await q.saga(Trip).start(1)).result());
  assert.match(result.ok ? "" : result.why, /needs a key/);
  assert.equal((await q.queue("keyed").explain()).ready, 0);
});

test("[SAG-71] paused tenants do not delay another one at a step's limit", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const runs = q.saga(Trip);
  for (const n of upTo(200)) await runs.start(n, { tenant: `closed-${n % 20}` });
  let calls = 0;
  const run = async ({ tenant }: { tenant?: string | undefined }): Promise<void> => {
    await clock.sleep(100);
    if (tenant !== "open") throw new Snooze({ delayMs: 60 * MINUTE_MS, pause: "tenant" });
    calls++;
  };
  for (const n of upTo(30)) await runs.start(n, { tenant: "open" });
  runs.work(steps(Trip).step("call", { run, concurrency: 2 }), { concurrency: 10 });
  await clock.advance(8_000);
  assert.equal(calls, 30);
});

test("[SAG-71] runs that wait for a step's rate follow a deployment within a minute", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [runs, stop] = [q.saga(Trip), new AbortController()];
  runs.work(steps(Trip).step("call", { run: () => {}, rate: "2/d" }), { signal: stop.signal });
  for (const n of upTo(10)) await runs.start(n);
  await clock.advance(5 * MINUTE_MS);
  const stepLimits = [{ step: "call", rate: "2/d", running: 0 }];
  assert.partialDeepStrictEqual(await runs.explain(), { done: 2, stepLimits });
  stop.abort();
  runs.work(steps(Trip).step("call", { run: () => {}, rate: "100/s" }));
  await clock.advance(MINUTE_MS + 5_000);
  assert.equal((await runs.explain()).done, 10);
});

test("[SAG-74] the saga's attempts do not end the hook, and a child's two calls keep their order", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [Leg, told] = [define.saga("leg", { retry: { attempts: 2 } }), new Array<string>()];
  const hook = ({ state }: { state: string }): void => {
    assert.ok(state !== "done" || clock.elapsedMs > 2 * MINUTE_MS);
    told.push(state);
  };
  q.saga(Leg).work(
    steps(Leg)
      .step("book", { run: () => {} })
      .onEnd(hook),
    QUIET,
  );
  q.saga(Trip).work(
    steps(Trip)
      .child("leg", { saga: Leg, input: () => 1 })
      .sleep("wait", { delayMs: MINUTE_MS }),
  );
  await q.saga(Trip).start(1, { id: "r" });
  await clock.advance(1_000);
  await q.saga(Trip).cancel("r");
  await clock.advance(5 * MINUTE_MS);
  assert.deepEqual(told, ["done", "compensated"]);
});

test("[SAG-76] an operator can skip work that must finish, and snoozes or is retried without end", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const snooze = (): never => {
    throw new Snooze({ delayMs: MINUTE_MS });
  };
  const runs = q.saga(Trip);
  runs.work(
    steps(Trip)
      .step("hold", { run: ({ input }) => assert.ok(input), compensate: snooze })
      .pivot("pay", { run: () => {} })
      .step("mail", { run: snooze })
      .step("print", { run: () => assert.fail(), retry: { attempts: Infinity } }),
    QUIET,
  );
  await runs.start(true, { id: "forward" });
  await runs.start(false, { id: "back" });
  for (const [id, step] of [
    ["forward", "mail"],
    ["forward", "print"],
    ["back", "hold"],
  ] as const) {
    await clock.advance(10 * MINUTE_MS);
    assert.deepEqual(await runs.skip(id, step), { ok: true, duplicate: false }, step);
  }
  await clock.advance(1_000);
  assert.partialDeepStrictEqual(await runs.explain(), { done: 1, compensated: 1 });
});

test("[SAG-76] retry ends the snoozes of a step and of its items", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const run = ({ snoozes }: { snoozes: number }): void => {
    if (snoozes === 0) throw new Snooze({ delayMs: 1_000 * MINUTE_MS });
  };
  const runs = q.saga(Trip);
  runs.work(
    steps(Trip)
      .step("one", { run })
      .each("all", { items: () => upTo(3), concurrency: 3, run }),
  );
  await runs.start(1, { id: "r" });
  for (const step of ["one", "all"]) {
    await clock.advance(1_000);
    assert.deepEqual(await runs.retry("r"), { ok: true, duplicate: false }, step);
  }
  await clock.advance(1_000);
  assert.equal((await runs.get("r"))?.state, "done");
});

test("[SAG-76] a skip that must wait for a parallel step changes nothing", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const snooze = (): never => {
    throw new Snooze({ delayMs: MINUTE_MS });
  };
  const runs = q.saga(Trip);
  const list = steps(Trip)
    .pivot("pay", { run: () => {} })
    .parallel({ mail: { run: snooze }, print: { run: () => clock.sleep(5_000) } });
  runs.work(list, { concurrency: 2 });
  await runs.start(1, { id: "r" });
  await clock.advance(1_000);
  assert.equal((await runs.skip("r", "mail")).ok, false);
  await clock.advance(10_000);
  assert.equal((await runs.get("r"))?.state, "running");
});
