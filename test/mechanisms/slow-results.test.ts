/** Tests in virtual time that a large result on a slow link is stored, and costs no other work. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../src/base/errors.ts";
import { Limiter } from "../../src/base/limiter.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { wrapped } from "../support/wrapped.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const REFUSAL = fail("OVERLOADED", { object: "x", what: "is refused", remedy: "" });

/** Returns a connection on which a request takes 1 ms for every `bytesPerMs`, or times out. */
function thin({ q }: Virtual, bytesPerMs: number) {
  return wrapped(q, (inner) => ({
    run: async (...all) => {
      const { signal, timeoutMs = 10_000 } = all[2] ?? {};
      const needsMs =
        Math.floor(Buffer.byteLength(JSON.stringify(all[1])) / 10_000) * (10_000 / bytesPerMs);
      if (needsMs > 0) await sleep(q.commitment.clock, Math.min(needsMs, timeoutMs), signal);
      if (needsMs <= timeoutMs && signal?.aborted !== true) return await inner.run(...all);
      throw fail("TIMEOUT", { object: "x", what: "is slow", remedy: "" });
    },
  }));
}

test("[PROC-URGENT] once stores a result that needs more than the usual timeout to arrive", async () => {
  await using world = await virtual();
  const running = once(thin(world, 64), "pay", ONCE).run("k", () => "漢".repeat(330_000));
  running.catch(() => {});
  await world.clock.advance(45_000);
  assert.equal((await world.q.once("pay", ONCE).get("k"))?.state, "done");
});

test("[PROC-URGENT] once keeps its claim while its result fills the link, and outlasts a very slow one", async () => {
  for (const [bytesPerMs, forMs] of [
    [105, 14_000],
    [20, 150_000],
  ] as const) {
    await using world = await virtual();
    const [{ clock }, link] = [world, new Limiter(1, world.q.commitment.clock)];
    const on = wrapped(thin(world, bytesPerMs), (inner) => ({
      run: (...all) => link.run("x", { timeoutMs: 1_000 }, () => inner.run(...all)),
    }));
    // While a result is on its way, the link carries nothing else. The probe is lost too.
    const lossy = wrapped(on, (inner) => ({
      run: (...all) =>
        JSON.stringify(all[1]).includes('"release"') ? Promise.reject(REFUSAL) : inner.run(...all),
    }));
    const work = () => clock.sleep(3_000).then(() => "x".repeat(1_000_000));
    once(lossy, "pay", { ...ONCE, claimMs: 10_000 })
      .run("k", work)
      .catch(() => {});
    const state = async () => (await world.q.once("pay", ONCE).get("k"))?.state;
    await clock.advance(12_000);
    assert.equal(await state(), "running");
    await clock.advance(forMs);
    assert.equal(await state(), "done");
  }
});

test("[PROC-URGENT] a result of once that cannot be sent leaves time to the other calls", async () => {
  await using world = await virtual();
  const on = wrapped(thin(world, 1), (inner) => ({
    batchesCalls: undefined,
    run: (...all) => inner.run(...all),
  }));
  const pay = once(on, "pay", ONCE);
  pay.run("large", () => "x".repeat(1_000_000)).catch(() => {});
  await world.clock.advance(100_000);
  let done = 0;
  for (let at = 0; at < 160; at++) {
    pay.run(`${at}`, () => void done++, { timeoutMs: 500 }).catch(() => {});
    await world.clock.advance(1_000);
  }
  assert.ok(done >= 70, `${done} of 160 calls ran`);
  assert.equal((await world.q.once("pay", ONCE).get("large"))?.state, "running");
});

test("[PROC-URGENT] a renewal of once does not wait for the batch of a very large result", async () => {
  await using world = await virtual();
  const on = wrapped(thin(world, 1), (inner) => ({
    batchesCalls: undefined,
    run: (...all) => inner.run(...all),
  }));
  const [{ clock }, pay] = [world, once(on, "pay", { ...ONCE, claimMs: 9_000 })];
  pay.run("long", () => clock.sleep(5_000)).catch(() => {});
  pay.run("large", () => clock.sleep(2_900).then(() => "x".repeat(1_000_000))).catch(() => {});
  await clock.advance(2_950);
  const before = await world.q.once("pay", ONCE).get("long");
  await clock.advance(200);
  assert.notDeepEqual(await world.q.once("pay", ONCE).get("long"), before);
  await clock.advance(300_000);
});

for (const [what, bytesPerMs, isStored] of [
  ["stores a result that arrives slowly", 40, true],
  ["cannot send a result", 1, false],
] as const)
  test(`[PROC-URGENT] a worker that ${what} keeps its other claims`, async () => {
    await using world = await virtual();
    const [{ clock }, stop, options] = [
      world,
      new AbortController(),
      { claimMs: 2_000, keepResultMs: 600_000 },
    ];
    const jobs = world.q.queue("jobs", options);
    const [large, long] = [await jobs.add("large"), await jobs.add("long")];
    const lost: boolean[] = [];
    queue(thin(world, bytesPerMs), "jobs", options).work(
      ({ payload, signal }) =>
        payload === "large"
          ? "漢".repeat(330_000)
          : clock.sleep(100_000).then(() => void lost.push(signal.aborted)),
      { concurrency: 2, signal: stop.signal, onError: () => {} },
    );
    await clock.advance(150_000);
    assert.equal((await jobs.get(large.id))?.state, isStored ? "done" : "running");
    const results = [large, long].map(({ id }) => jobs.result(id, { waitMs: 0 }));
    assert.deepEqual(
      (await Promise.all(results)).map(({ ok }) => ok),
      [isStored, true],
    );
    assert.deepEqual(lost, [false]);
    stop.abort();
    await clock.advance(60_000);
  });

test("[PROC-URGENT] a result that cannot be sent costs a stopped worker no other outcome", async () => {
  await using world = await virtual();
  const [{ clock }, stop, options] = [world, new AbortController(), { keepResultMs: 600_000 }];
  const jobs = world.q.queue("jobs", options);
  await jobs.add("large");
  const { id } = await jobs.add("small");
  queue(thin(world, 1), "jobs", options).work(
    ({ payload }) => (payload === "large" ? "x".repeat(3_000_000) : clock.sleep(30_000)),
    { concurrency: 2, signal: stop.signal, onError: () => {} },
  );
  await clock.advance(35_000);
  stop.abort();
  await clock.advance(5_000);
  assert.ok((await jobs.result(id, { waitMs: 0 })).ok);
  await clock.advance(60_000);
});

test("[PROC-URGENT] a stopped worker stores a slow result while another handler still runs", async () => {
  await using world = await virtual();
  const [{ clock }, stop, options] = [world, new AbortController(), { keepResultMs: 600_000 }];
  const jobs = world.q.queue("jobs", options);
  const added = [await jobs.add("large"), await jobs.add("small")];
  const { done } = queue(thin(world, 80), "jobs", options).work(
    ({ payload }) => (payload === "large" ? "x".repeat(1_000_000) : clock.sleep(30_000)),
    { concurrency: 2, signal: stop.signal, onError: () => {} },
  );
  await clock.advance(10_000);
  stop.abort();
  await clock.runUntil(done);
  for (const { id } of added) assert.ok((await jobs.result(id, { waitMs: 0 })).ok);
});

test("[PROC-URGENT] a worker gets a payload whose download outlasts the usual timeout", async () => {
  await using world = await virtual();
  const [{ clock }, stop] = [world, new AbortController()];
  await world.q.queue("jobs").add("x".repeat(1_000_000));
  const on = wrapped(world.q, (inner) => ({
    run: async (...all) => {
      const [reply, { timeoutMs = 10_000 }] = [await inner.run(...all), all[2] ?? {}];
      if (JSON.stringify(reply).length < 1_000_000) return reply;
      await clock.sleep(Math.min(12_000, timeoutMs));
      if (timeoutMs >= 12_000) return reply;
      throw fail("TIMEOUT", { object: "x", what: "is slow", remedy: "", outcome: "indefinite" });
    },
  }));
  let runs = 0;
  queue(on, "jobs").work(() => void runs++, { signal: stop.signal });
  await clock.advance(40_000);
  stop.abort();
  await clock.advance(30_000);
  assert.equal(runs, 1);
});

test("[PROC-URGENT] after an outage, the large results of once do not go one at a time", async () => {
  await using world = await virtual();
  const { clock } = world;
  const on = wrapped(world.q, (inner) => ({
    run: async (...all) => {
      const isAway = clock.elapsedMs >= 1_000 && clock.elapsedMs < 13_000;
      await clock.sleep(isAway ? (all[2]?.timeoutMs ?? 10_000) : 100);
      if (isAway) throw fail("TIMEOUT", { object: "x", what: "is away", remedy: "" });
      return await inner.run(...all);
    },
  }));
  const work = () => clock.sleep(1_000).then(() => "x".repeat(40_000));
  const calls = Array.from({ length: 100 }, (_, at) => once(on, "pay", ONCE).run(`${at}`, work));
  await clock.runUntil(Promise.all(calls));
  assert.ok(clock.elapsedMs < 25_000, `took ${clock.elapsedMs} ms`);
});

test("[PROC-URGENT] once sends no renewal that would conflict with the upload of its result", async () => {
  await using world = await virtual();
  let [uploads, conflicts] = [0, 0];
  const on = wrapped(thin(world, 64), (inner) => ({
    run: (...all) => {
      const [step] = all[1] as { do: string }[];
      if (step?.do === "extend") conflicts += uploads;
      if (step?.do !== "finish") return inner.run(...all);
      uploads++;
      return inner.run(...all).finally(() => uploads--);
    },
  }));
  await world.clock.runUntil(once(on, "pay", ONCE).run("k", () => "x".repeat(1_000_000)));
  assert.equal(conflicts, 0);
});

for (const [what, result, claimMs, forMs, afterMs] of [
  ["is not ASCII", "漢".repeat(250_000), 10_000, 20_000, 9_000],
  ["is large for its claim", "x".repeat(200_000), 3_000, 9_000, 9_000],
  ["keeps timing out", "x".repeat(3_000_000), 10_000, 50_000, 100_000],
] as const)
  test(`[PROC-URGENT] once extends its claim to ${forMs} ms before a result that ${what}`, async () => {
    await using world = await virtual();
    const lengths = new Set<number>();
    const on = wrapped(thin(world, 1), (inner) => ({
      run: (...all) => {
        for (const step of all[1] as { do: string; claimMs: number }[])
          if (step.do === "extend") lengths.add(step.claimMs);
        return inner.run(...all);
      },
    }));
    once(on, "pay", { ...ONCE, claimMs })
      .run("k", () => result)
      .catch(() => {});
    await world.clock.advance(afterMs);
    assert.equal(Math.max(...lengths), forMs);
  });
