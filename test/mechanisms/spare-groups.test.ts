/** Tests in virtual time how stopped workers share the two clients of a connection. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { schedule } from "../../src/mechanisms/assignment/schedule/schedule.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { blockable } from "../support/blockable.ts";
import { times } from "../support/shorthands.ts";
import { lostReply, wrapped } from "../support/wrapped.ts";
import { startRuns, successesIn } from "./stopped-runs.ts";

/**
 * Gives the second client a bandwidth, and `tripsMs` for the round trips of a round. Like a client of
 * PostgreSQL or Redis, it runs one round at a time, with all turns that wait.
 */
function inRounds({ clock }: Virtual, on: OnCommitment, tripsMs: number, outcomeMs: number) {
  const rounds: number[] = [];
  let [last, next]: [Promise<void>, { count: number } | undefined] = [Promise.resolve(), undefined];
  const join = (count: number): Promise<void> => {
    if (next === undefined) {
      const round = (next = { count: 0 });
      last = last.then(async () => {
        await clock.sleep(1);
        next = undefined;
        rounds.push(tripsMs + outcomeMs * round.count);
        await clock.sleep(tripsMs + outcomeMs * round.count);
      });
    }
    next.count += count;
    return last;
  };
  const slow = wrapped(on, (inner) => ({
    spare: () => {
      const spare = inner.spare?.();
      const run: typeof inner.run = async (...all) => {
        await join(successesIn(all[1]));
        return await (spare ?? inner).run(...all);
      };
      return spare && { ...spare, run };
    },
  }));
  return { slow, rounds };
}

for (const [what, { workers, runs, tripsMs, outcomeMs, drainMs }] of Object.entries({
  "on a distant link": { workers: 1, runs: 70, tripsMs: 1_900, outcomeMs: 5, drainMs: 17_000 },
  "of several workers": { workers: 4, runs: 20, tripsMs: 700, outcomeMs: 60, drainMs: 10_000 },
}))
  test(`[PROC-SPARE] the turns ${what} that pass a transfer grow, and stay short`, async () => {
    await using world = await virtual();
    const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const { slow, rounds } = inRounds(world, on, tripsMs, outcomeMs);
    const sagas = await times(workers, (at) => startRuns(world, runs, 4_000, `s${at}`));
    const options = { signal: stop.signal, concurrency: runs, drainMs };
    const done = sagas.map(
      ({ work }, at) =>
        work(slow, () => clock.sleep(3_100 + 50 * at - clock.elapsedMs), options).done,
    );
    await clock.advance(1_000);
    link.block(60_000);
    await clock.advance(2_000);
    stop.abort();
    await clock.advance(drainMs);
    for (const { open } of sagas) assert.equal(await open(), 0, rounds.join(" "));
    assert.ok(Math.max(...rounds) <= 3_000, rounds.join(" "));
    await clock.runUntil(Promise.all(done));
    await clock.advance(120_000);
  });

for (const bytes of [0, 10_000])
  test(`[PROC-SPARE] a large turn with inputs of ${bytes} bytes does not wait behind a transfer that began before it`, async () => {
    await using world = await virtual();
    const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const { work, open } = await startRuns(world, 128, bytes);
    // A connection counts as blocked only a second after its transfer has begun.
    const late = wrapped(on, (inner) => ({
      spare: () => (clock.elapsedMs < 1_500 ? undefined : inner.spare?.()),
    }));
    const options = { signal: stop.signal, concurrency: 128 };
    const together = clock.sleep(1_000);
    const { done } = work(late, () => together, options);
    await clock.advance(500);
    Object.assign(link, { timesOut: true }).block(60_000);
    stop.abort();
    await clock.advance(1_500);
    assert.equal(await open(), 0);
    await clock.runUntil(done);
    await clock.advance(120_000);
  });

test("[PROC-SPARE] after a transfer, stopped workers wait for the turns that still pass it", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  let overlaps = 0;
  const watched = wrapped(on, (inner) => ({
    run: (...all) => {
      if (successesIn(all[1]) > 0 && link.spareBulk > 0) overlaps++;
      return inner.run(...all);
    },
    spare: () => inner.spare?.(),
  }));
  const policy = { keepResultMs: 600_000 };
  const names = Array.from({ length: 8 }, (_, n) => `q${n}`);
  for (const name of names) await world.q.queue(name, policy).add(0);
  const handler = () => clock.sleep(2_000 - clock.elapsedMs).then(() => "r".repeat(50_000));
  const workers = names.map((name) =>
    queue(watched, name, policy).work(handler, { signal: stop.signal }),
  );
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 2_900, downloads: true });
  stop.abort();
  await clock.advance(2_000);
  link.downloads = false;
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  for (const name of names) assert.equal((await world.q.queue(name, policy).explain()).running, 0);
  assert.equal(overlaps, 0);
  await clock.advance(120_000);
});

for (const [spareDelayMs, works] of [
  [2_800, true],
  [6_000, false],
] as const)
  test(`[PROC-SPARE] a passing turn of ${spareDelayMs} ms ${works ? "lets the transfer go on" : "counts as a stall"}`, async () => {
    await using world = await virtual();
    const [{ clock }, { on, link, spare }, stop] = [world, blockable(world), new AbortController()];
    const { work } = await startRuns(world, 1, 20_000);
    const { done } = work(on, () => clock.sleep(2_000), { signal: stop.signal });
    await clock.advance(1_000);
    Object.assign(link, { spareDelayMs }).block(60_000);
    stop.abort();
    await clock.advance(1_000 + spareDelayMs - 100);
    assert.equal(link.passed.length, 1);
    assert.equal(spare.works, works);
    await clock.runUntil(done);
    await clock.advance(120_000);
  });

for (const [what, { stopsAtMs, smallRuns }] of Object.entries({
  "a small outcome": { stopsAtMs: 1_000, smallRuns: 1 },
  "a renewal that is not urgent": { stopsAtMs: 8_500, smallRuns: 0 },
}))
  test(`[PROC-SPARE] after a stop, ${what} does not make a slow turn conflict`, async () => {
    await using world = await virtual();
    const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const slow = wrapped(on, (inner) => ({
      run: async (...all) => {
        if (successesIn(all[1]) === 3) {
          void clock.sleep(1_000).then(() => link.block(900));
          await clock.sleep(1_900);
        }
        return await inner.run(...all);
      },
      spare: () => inner.spare?.(),
    }));
    const [large, small] = [
      await startRuns(world, 3, 20_000, "large"),
      await startRuns(world, smallRuns, 0, "small"),
    ];
    const [options, together] = [
      { signal: stop.signal, concurrency: 3 },
      clock.sleep(stopsAtMs + 1),
    ];
    const workers = [
      large.work(slow, () => together, options),
      small.work(slow, () => clock.sleep(stopsAtMs + 1_400), options),
    ];
    await clock.advance(stopsAtMs);
    stop.abort();
    await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
    assert.deepEqual([await large.open(), await small.open(), link.passed], [0, 0, []]);
    await clock.advance(120_000);
  });

test("[PROC-SPARE] a renewal between slow turns does not send the next ones to the second client", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  let freeAt = 0;
  const slow = wrapped(on, (inner) => ({
    // One request runs at a time. Each outcome takes 320 ms, and a turn without any takes 400 ms.
    run: async (...all) => {
      const [count, startsAt] = [successesIn(all[1]), Math.max(freeAt, clock.elapsedMs)];
      if (stop.signal.aborted) freeAt = startsAt + (320 * count || 400);
      if (count > 3)
        void clock.sleep(startsAt + 1_000 - clock.elapsedMs).then(() => link.block(260));
      await clock.sleep(Math.max(0, freeAt - clock.elapsedMs));
      return await inner.run(...all);
    },
    spare: () => inner.spare?.(),
  }));
  const policy = { keepResultMs: 600_000, claimMs: 10_000 };
  const names = ["a", "b", "c", "d"];
  for (const name of names) await times(12, (n) => world.q.queue(name, policy).add(n));
  const together = clock.sleep(1_001).then(() => "r".repeat(20_000));
  const options = { signal: stop.signal, concurrency: 12 };
  const workers = names.map((name) => queue(slow, name, policy).work(() => together, options));
  await clock.advance(1_000);
  stop.abort();
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  for (const name of names) assert.equal((await world.q.queue(name, policy).explain()).running, 0);
  assert.equal(link.passed.join("").split('"is":"done"').length - 1, 0);
  await clock.advance(120_000);
});

test("[PROC-SPARE] the groups that pass a transfer leave time for the renewal of a short claim", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const { slow, rounds } = inRounds(world, on, 400, 200);
  const policy = { keepResultMs: 600_000, claimMs: 6_000 };
  await times(40, (n) => q.queue("q", policy).add(n));
  const together = clock.sleep(1_500).then(() => "r".repeat(8_000));
  const options = { signal: stop.signal, concurrency: 40 };
  const { done } = queue(slow, "q", policy).work(() => together, options);
  await clock.advance(1_000);
  link.block(60_000);
  stop.abort();
  await clock.runUntil(done);
  assert.equal((await q.queue("q", policy).explain()).running, 0);
  assert.ok(Math.max(...rounds) <= policy.claimMs / 4, rounds.join(" "));
  await clock.advance(120_000);
});

test("[PROC-SPARE] small turns that give way to a transfer share one round", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const { slow, rounds } = inRounds(world, on, 2_500, 10);
  await times(8, (n) => q.queue("q").add(n));
  const workers = Array.from({ length: 8 }, (_, at) =>
    queue(slow, "q").work(() => clock.sleep(1_100 + 2 * at), { signal: stop.signal }),
  );
  await clock.advance(1_000);
  Object.assign(link, { timesOut: true, dialMs: 300 }).block(60_000);
  stop.abort();
  await clock.advance(3_500);
  assert.equal((await q.queue("q").explain()).running, 0, rounds.join(" "));
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  await clock.advance(120_000);
});

test("[PROC-SPARE] a renewal that has succeeded on the first client is not sent on the second", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { claimMs: 6_000 };
  await q.queue("q", policy).add(0);
  const { done } = queue(on, "q", policy).work(() => clock.sleep(5_000), { signal: stop.signal });
  await clock.advance(1_900);
  Object.assign(link, { dialMs: 800 }).block(900);
  await clock.advance(1_700);
  assert.deepEqual([link.open, link.passed], [1, []]);
  stop.abort();
  await clock.runUntil(done);
  await clock.advance(120_000);
});

test("[PROC-SPARE] the long renewal of a stopped worker keeps the claims of its running handlers", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000, claimMs: 6_000 };
  await times(8, (n) => q.queue("q", policy).add(n));
  let [lost, repeats] = [0, 0];
  const workers = Array.from({ length: 4 }, () =>
    queue<number>(on, "q", policy).work(
      async ({ payload, signal }) => {
        await clock.sleep(payload % 2 === 0 ? 1_500 : 40_000);
        lost += Number(signal.aborted);
        return "r".repeat(30_000);
      },
      { signal: stop.signal, concurrency: 2, drainMs: 60_000 },
    ),
  );
  await clock.advance(1_000);
  q.queue("q", policy).work(() => void repeats++);
  Object.assign(link, { spareDelayMs: 500 }).block(10_000);
  stop.abort();
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  assert.ok(link.passed.some((args) => args.includes('"isLong":true')));
  assert.deepEqual([(await q.queue("q", policy).explain()).running, lost, repeats], [0, 0, 0]);
  await clock.advance(120_000);
});

test("[PROC-SPARE] a long renewal that waits behind a new transfer is sent again on the second client", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000, claimMs: 10_000 };
  await times(24, (n) => q.queue("q", policy).add(n));
  const late = wrapped(on, (inner) => ({
    spare: () => (clock.elapsedMs < 2_100 ? undefined : inner.spare?.()),
  }));
  const together = clock.sleep(1_050).then(() => "r".repeat(30_000));
  const workers = Array.from({ length: 8 }, () =>
    queue(late, "q", policy).work(() => together, { signal: stop.signal, concurrency: 3 }),
  );
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 500, timesOut: true }).block(60_000);
  stop.abort();
  await clock.advance(6_000);
  assert.ok(link.passed.some((args) => args.includes('"isLong":true')));
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  assert.equal((await q.queue("q", policy).explain()).running, 0);
  await clock.advance(120_000);
});

test("[PROC-SPARE] a slow first group is not overtaken, and its workers do not ask for their claims", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000 };
  await times(3, (n) => q.queue("q", policy).add(n));
  const together = clock.sleep(1_050).then(() => "r".repeat(50_000));
  const workers = Array.from({ length: 3 }, () =>
    queue(on, "q", policy).work(() => together, { signal: stop.signal }),
  );
  await clock.advance(1_000);
  Object.assign(link, { dialMs: 1_800, spareDelayMs: 4_000, timesOut: true }).block(60_000);
  stop.abort();
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  assert.equal((await q.queue("q", policy).explain()).running, 0);
  assert.ok(link.spareBulkMax < 60_000, `${link.spareBulkMax} bytes were in flight`);
  assert.ok(!link.passed.join("").includes('"do":"claims"'));
  await clock.advance(120_000);
});

test("[PROC-SPARE] the first group does not begin before the renewals that are in flight", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000, claimMs: 10_000 };
  await times(2, (n) => q.queue("q", policy).add(n));
  const options = { signal: stop.signal };
  const workers = [3_200, 20_000].map((ms) =>
    queue(on, "q", policy).work(() => clock.sleep(ms).then(() => "r".repeat(30_000)), options),
  );
  await clock.advance(3_100);
  Object.assign(link, { dialMs: 1_000, spareDelayMs: 600, timesOut: true }).block(60_000);
  stop.abort();
  const hasOutcome = (): boolean => link.passed.some((args) => args.includes('"is":"done"'));
  while (!hasOutcome()) await clock.advance(10);
  assert.ok(clock.elapsedMs >= 3_100 + 1_000 + 600, `it began at ${clock.elapsedMs} ms`);
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  await clock.advance(120_000);
});

test("[PROC-SPARE] the confirmation of an earlier failure does not hold back a stopped schedule's outcome", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const [plan, together] = [{ everyMs: 1_000, retry: { attempts: 1 } }, clock.sleep(4_000)];
  let runs = 0;
  const { done } = schedule(on, "s", plan).work(
    () => (++runs === 1 ? Promise.reject(new Error("no")) : together.then(() => clock.sleep(0))),
    { signal: stop.signal, drainMs: 5_000, onError: () => together },
  );
  await clock.advance(3_900);
  Object.assign(link, { timesOut: true }).block(60_000);
  stop.abort();
  await clock.runUntil(done);
  assert.equal(runs, 2);
  assert.equal((await q.schedule("s", plan).explain()).running, undefined);
  await clock.advance(120_000);
});

test("[PROC-SPARE] a renewal has time for both the opening of the second client and its round trips", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { claimMs: 10_000 };
  await q.queue("q", policy).add(0);
  const distant = wrapped(on, (inner) => ({
    spare: () => {
      const spare = inner.spare?.();
      const run: typeof inner.run = async (...all) => {
        const expiresAt = clock.elapsedMs + (all[2]?.timeoutMs ?? Infinity);
        await clock.sleep(spare?.connectionError?.() === undefined ? 2_000 : 3_700);
        if (clock.elapsedMs > expiresAt) throw lostReply();
        return await (spare ?? inner).run(...all);
      };
      return spare && { ...spare, run };
    },
  }));
  let isLost: boolean | undefined;
  const { done } = queue(distant, "q", policy).work(
    ({ signal }) => clock.sleep(9_500).then(() => (isLost = signal.aborted)),
    { signal: stop.signal },
  );
  await clock.advance(3_000);
  Object.assign(link, { dialMs: 1_700 }).block(8_000);
  await clock.advance(10_000);
  assert.equal(isLost, false);
  stop.abort();
  await clock.runUntil(done);
  await clock.advance(120_000);
});

test("[PROC-SPARE] with claims of 10 s, the first group is small", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000, claimMs: 10_000 };
  await times(3, (n) => q.queue("q", policy).add(n));
  const together = clock.sleep(1_500).then(() => "r".repeat(20_000));
  const workers = Array.from({ length: 3 }, () =>
    queue(on, "q", policy).work(() => together, { signal: stop.signal }),
  );
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 1_000 }).block(60_000);
  stop.abort();
  await clock.advance(1_000);
  assert.ok(link.spareBulk > 0 && link.spareBulk < 32 << 10, `${link.spareBulk} bytes`);
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  await clock.advance(120_000);
});

test("[PROC-SPARE] the renewals that wait for the second client to open share one request", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { claimMs: 10_000 };
  const workers = [];
  for (let n = 0; n < 4; n++) {
    await q.queue("q", policy).add(n);
    workers.push(queue(on, "q", policy).work(() => clock.sleep(9_000), { signal: stop.signal }));
    await clock.advance(100);
  }
  await clock.advance(2_500);
  Object.assign(link, { dialMs: 1_400, spareDelayMs: 800 }).block(5_000);
  while (link.passed.length === 0) await clock.advance(10);
  assert.equal(link.passed.join("").split('"worker"').length - 1, 4);
  stop.abort();
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  await clock.advance(120_000);
});

test("[PROC-SPARE] behind a transfer, a stopped worker's short claim needs only one renewal", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { claimMs: 6_000 };
  await q.queue("q", policy).add(0);
  let isLost: boolean | undefined;
  const { done } = queue(on, "q", policy).work(
    ({ signal }) => clock.sleep(15_000).then(() => (isLost = signal.aborted)),
    { signal: stop.signal },
  );
  await clock.advance(1_000);
  Object.assign(link, { timesOut: true }).block(60_000);
  stop.abort();
  await clock.advance(2_000);
  link.spareDelayMs = 6_000;
  await clock.runUntil(done);
  assert.deepEqual([isLost, (await q.queue("q", policy).explain()).running], [false, 0]);
  await clock.advance(120_000);
});

for (const [holder, claimMs] of [
  ["job", 6_500],
  ["idempotent call", 10_000],
] as const)
  test(`[PROC-SPARE] a running ${holder} keeps its claim while the outcomes of stopped workers pass a transfer`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const { slow } = inRounds(world, on, 200, 2_200);
    const policy = { keepResultMs: 600_000 };
    await times(6, (n) => q.queue("q", policy).add(n));
    const together = clock.sleep(1_500).then(() => "r".repeat(55_000));
    const workers = Array.from({ length: 6 }, () =>
      queue(slow, "q", policy).work(() => together, { signal: stop.signal }),
    );
    let isLost: boolean | undefined;
    const hold = ({ signal }: { readonly signal: AbortSignal }): Promise<boolean> =>
      clock.sleep(25_000).then(() => (isLost = signal.aborted));
    await q.queue("other", { claimMs }).add(0);
    if (holder === "job") queue(slow, "other", { claimMs }).work(hold);
    else void once(slow, "o", { keepMs: 60_000, onUnknown: "rerun", claimMs }).run("k", hold);
    await clock.advance(1_000);
    link.block(24_000);
    stop.abort();
    await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
    assert.equal((await q.queue("q", policy).explain()).running, 0);
    await clock.advance(25_000);
    assert.equal(isLost, false);
  });
