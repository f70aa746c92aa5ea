/** Tests what the default claims survive, and how they fit together. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { virtual } from "../../../src/testing/index.ts";
import { drawPlan } from "../../../src/testing/simulator/plan.ts";
import { spaceOf } from "../../../src/testing/simulate.ts";
import { wrapped } from "../../support/wrapped.ts";

for (const fromMs of [1_000, 9_900])
  test(`[WRK-21] a job keeps its claim through 12 s of silence that begin after ${fromMs} ms`, async () => {
    await using world = await virtual();
    const [{ clock, q }, lost] = [world, [] as boolean[]];
    let silence = Promise.resolve();
    const on = wrapped(q, (inner) => ({ run: (...all) => silence.then(() => inner.run(...all)) }));
    await q.queue("j").add(1);
    queue(on, "j").work(({ signal }) => clock.sleep(40_000).then(() => lost.push(signal.aborted)));
    await clock.advance(fromMs);
    silence = clock.sleep(12_000);
    await clock.advance(90_000);
    assert.deepEqual(lost, [false]);
  });

test("[WRK-21] after a crash, a job does not find its own idempotency key in flight", async () => {
  await using world = await virtual();
  const [{ clock, q }, dying, seen] = [world, await world.another("dying"), [] as boolean[]];
  const policy = { keepMs: 600_000, onUnknown: "rerun", inFlight: "reject" } as const;
  await q.queue("j").add(1);
  dying.q.queue("j").work(async () => {
    await dying.sleep(2_500);
    await dying.q.once("o", policy).run("k", () => new Promise<void>(() => {}));
  });
  await clock.advance(3_000);
  dying.kill();
  q.queue("j").work(async () => seen.push((await q.once("o", policy).run("k", () => 1)).ok));
  await clock.advance(30_000);
  assert.deepEqual(seen, [true]);
});

test("[WRK-21] a default simulation has pauses that outlast a worker's claim", () => {
  const faults = Array.from({ length: 50 }, (_, seed) => drawPlan(seed, spaceOf({})).faults).flat();
  assert.ok(
    faults.some(
      ({ kind, atMs, forMs }) => kind === "pause-client" && Math.min(forMs, 60_000 - atMs) > 35_000,
    ),
  );
});

test("[WRK-21] a crash after a default claim by id costs a message no attempt", async () => {
  await using world = await virtual();
  const box = world.q.outbox("o", { retry: { attempts: 1 } });
  await box.publish(1, { id: "m" });
  await box.claim({ waitMs: 0 });
  await world.clock.advance(60_000);
  assert.equal((await box.get("m"))?.state, "ready");
});

test("[WRK-21] an outcome that is lost during a short shutdown is sent again in time", async () => {
  await using world = await virtual();
  const [{ clock, q }, stop] = [world, new AbortController()];
  const timeout = fail("TIMEOUT", { object: "x", what: "got no reply", remedy: "" });
  let losses = 0;
  const on = wrapped(q, (inner) => ({
    run: (procedure, args, options) =>
      losses-- > 0
        ? clock.sleep(options?.timeoutMs ?? 0).then(() => Promise.reject(timeout))
        : inner.run(procedure, args, options),
  }));
  await q.queue("j").add(1, { id: "a" });
  queue(on, "j").work(() => clock.sleep(1_000).then(() => (losses = 1)), {
    signal: stop.signal,
    drainMs: 5_000,
  });
  await clock.advance(900);
  stop.abort();
  await clock.advance(5_000);
  assert.equal(await q.queue("j").get("a"), undefined);
});

test("[SEND-DISTANCE] a turn that takes 4 s does not time out, because that would cancel the calls beside it", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const timeout = fail("TIMEOUT", { object: "x", what: "got no reply", remedy: "" });
  let timeouts = 0;
  const on = wrapped(q, (inner) => ({
    run: async (procedure, args, options) => {
      const { timeoutMs = Infinity } = options ?? {};
      await clock.sleep(Math.min(4_000, timeoutMs));
      if (timeoutMs >= 4_000) return await inner.run(procedure, args, options);
      timeouts++;
      throw timeout;
    },
  }));
  await q.queue("j").add(1, { id: "a" });
  const stop = new AbortController();
  const { done } = queue(on, "j").work(() => {}, { signal: stop.signal });
  await clock.advance(20_000);
  assert.deepEqual([await q.queue("j").get("a"), timeouts], [undefined, 0]);
  stop.abort();
  await clock.runUntil(done);
});
