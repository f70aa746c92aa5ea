/** Tests in virtual time that large values on a slow link cost no running work its claim. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { optimistic } from "../../src/backends/optimistic/pump.ts";
import { fail } from "../../src/base/errors.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { BatchLimit, SendWindow, type WindowCall } from "../../src/contract/send-window.ts";
import { burstFailure, watchStream } from "../../src/contract/watch-stream.ts";
import { saga } from "../../src/mechanisms/agreement/saga/saga.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { topic } from "../../src/mechanisms/ordering/topic/topic.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { define, steps } from "../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { wrapped } from "../support/wrapped.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const VALUE = "x".repeat(20_000);
const COUNT = 100;
const WORK_MS = 40_000;

/** Returns one direction of a link, which carries messages in their order. */
function wire({ clock }: Virtual, bytesPerMs: number, latencyMs = 1) {
  let freeAtMs = 0;
  return async <T>(message: T): Promise<T> => {
    const { length } = JSON.stringify(message, (_, each: unknown) =>
      typeof each === "bigint" ? 0 : each,
    );
    freeAtMs = Math.max(freeAtMs, clock.elapsedMs) + length / bytesPerMs;
    await clock.sleep(freeAtMs - clock.elapsedMs + latencyMs);
    return message;
  };
}

function linked(world: Virtual, bytesPerMs = 100, latencyMs = 1): OnCommitment {
  const [up, down] = [wire(world, bytesPerMs, latencyMs), wire(world, bytesPerMs, latencyMs)];
  return wrapped(world.q, (inner) => ({
    run: (...all) =>
      up(all[1])
        .then(() => inner.run(...all))
        .then(down),
    call: (...all) =>
      up(all[0])
        .then(() => inner.call(...all))
        .then(down),
  }));
}

function pumped(world: Virtual, bytesPerMs?: number, latencyMs?: number): OnCommitment {
  const { commitment } = linked(world, bytesPerMs, latencyMs);
  const { keyspace, clock, entropy } = commitment;
  const run = optimistic(keyspace, { clock, entropy, now: () => clock.wallMs() });
  return { commitment: { ...commitment, keyspace: { ...keyspace, run, batchesCalls: true } } };
}

function many(call: (at: number) => Promise<unknown>, length = COUNT): Promise<unknown> {
  return Promise.all(Array.from({ length }, (_, at) => call(at)));
}

type Flood = (on: OnCommitment, world: Virtual, noteRun: () => void) => Promise<unknown>;
const PATIENT = { timeoutMs: 300_000 };
const Backlog = define.topic("b", { partitions: 16 });

function afterSmallEvents(partitions: number): Flood {
  return async (on, { q }, noteRun) => {
    const Mixed = define.topic("m", { partitions });
    const publish = (payload: string, at: number): Promise<unknown> =>
      q.topic(Mixed).publish(payload, { partition: at % partitions });
    // Pages double from one segment, so the largest page begins after 31 small segments.
    for (let at = 0; at < 31 * partitions; at++) await many(() => publish("", at));
    await many((at) => publish(VALUE.repeat(3), at));
    topic(on, Mixed).work(({ payload }) => void (payload === "" || noteRun()), { group: "g" });
  };
}

const FLOODS: Record<string, Flood> = {
  "added jobs": (on, _, noteRun) => many(() => queue(on, "a").add(VALUE, PATIENT).then(noteRun)),
  events: (on, _, noteRun) =>
    many((at) =>
      topic(on, `t${at % 3}`)
        .publish(VALUE, PATIENT)
        .then(noteRun),
    ),
  "events for a consumer": async (on, { q }, noteRun) => {
    await many((at) => q.topic(Backlog).publish(VALUE, { partition: at % 16 }));
    topic(on, Backlog).work(noteRun, { group: "g", from: "beginning" });
  },
  "events after small ones": afterSmallEvents(1),
  "events after small ones in four partitions": afterSmallEvents(4),
  "events for a reader": async (on, { q }, noteRun) => {
    await many(() => q.topic("f").publish(VALUE));
    for await (const _ of topic(on, "f").read({ follow: false })) noteRun();
  },
  "results of once": (on, _, noteRun) =>
    many((at) => once(on, "o", ONCE).run(`${at}`, () => (noteRun(), VALUE), PATIENT)),
  "claimed jobs": async (on, { q }, noteRun) => {
    await many(() => q.queue("c").add(VALUE));
    queue(on, "c", { claimMs: 10_000 }).work(noteRun, { concurrency: COUNT });
  },
  "results of jobs": async (on, { q }, noteRun) => {
    const Jobs = define.queue("r", { keepResultMs: 600_000, claimMs: 10_000 });
    await many((at) => q.queue(Jobs).add(1, { id: `${at}` }));
    queue(on, Jobs).work(() => (noteRun(), VALUE), { concurrency: COUNT });
  },
  "inputs of sagas": async (on, { q }, noteRun) => {
    const Order = define.saga("s", { claimMs: 10_000 });
    await many(() => q.saga(Order).start(VALUE));
    saga(on, Order).work(steps(Order).step("a", { run: noteRun }), { concurrency: COUNT });
  },
};

function testFloods(title: string, names: readonly string[], connect: typeof pumped): void {
  test(`[PROC-BULK] at 100 KB a second, ${title} cost no claim`, async () => {
    await using world = await virtual();
    const [{ clock }, on, lost] = [world, connect(world), [] as boolean[]];
    const hold = ({ signal }: { readonly signal: AbortSignal }): Promise<void> =>
      clock.sleep(WORK_MS).then(() => void lost.push(signal.aborted));
    await world.q.queue("long").add(1);
    queue(on, "long", { claimMs: 10_000 }).work(hold);
    const calls: unknown[] = [once(on, "o", ONCE).run("long", hold)];
    await clock.advance(3_000);
    let runs = 0;
    for (const name of names) calls.push(FLOODS[name]?.(on, world, () => void runs++));
    await Promise.all([...calls, clock.advance(PATIENT.timeoutMs)]);
    assert.deepEqual({ lost, runs }, { lost: [false, false], runs: names.length * COUNT });
  });
}

for (const name of Object.keys(FLOODS)) testFloods(`large ${name}`, [name], linked);
testFloods("two floods at once", ["added jobs", "results of once"], linked);
testFloods("large results in the commit pump", ["results of once"], pumped);

test("[PROC-BULK] batches grow to their full size on a fast link with a long round trip", async () => {
  await using world = await virtual();
  const jobs = queue(linked(world, Infinity, 50), "a");
  await world.clock.runUntil(many(() => jobs.add(VALUE.slice(0, 4_000)), 8 * 128));
  assert.ok(world.clock.elapsedMs < 1_100, `took ${world.clock.elapsedMs} ms`);
});

test("[PROC-WINDOW] at 100 KB a second, a flood of large calls delays a round trip by less than half a second", async () => {
  await using world = await virtual();
  const [{ clock }, up] = [world.q.commitment, wire(world, 100)];
  const window = new SendWindow(clock, Infinity);
  for (let at = 0; at < 500; at++) {
    const send = (): void => void up(VALUE.slice(0, 4_000)).then(() => window.remove(call, true));
    const call: WindowCall = { bytes: 4_000, isWanted: () => true, send };
    window.add(call, clock.monotonicMs());
  }
  await world.clock.advance(10_000);
  for (let trip = 0; trip < 10; trip++) await world.clock.runUntil(up(0));
  assert.ok(world.clock.elapsedMs < 15_000, `ended at ${world.clock.elapsedMs} ms`);
});

for (const partitions of [1, 64])
  test(`[PROC-BULK] on a long round trip, a reader of ${partitions} partitions keeps up without its watch`, async () => {
    await using world = await virtual();
    const [{ clock, q }, stop] = [world, new AbortController()];
    const on = wrapped(linked(world, Infinity, 50), () => ({
      watch: () =>
        watchStream((sink) => {
          const cancel = q.commitment.clock.after(100, () => sink.ended(burstFailure()));
          return { cancel, resume: () => {} };
        }, stop.signal),
    }));
    const Live = define.topic("l", { partitions });
    let count = 0;
    const reading = (async () => {
      for await (const _ of topic(on, Live).read({ signal: stop.signal })) count++;
    })();
    await clock.advance(500);
    for (let at = 0; at < 1_000; at++) {
      await q.topic(Live).publish(VALUE.slice(0, 5_000), { partition: at % partitions });
      await clock.advance(3);
    }
    await clock.advance(1_000);
    stop.abort();
    await clock.runUntil(reading);
    assert.equal(count, 1_000);
  });

async function checkManyWorkers(bytesPerMs: number, latencyMs: number): Promise<void> {
  await using world = await virtual();
  const [{ clock, q }, on, lost] = [world, linked(world, bytesPerMs, latencyMs), [] as boolean[]];
  const queues = Array.from({ length: 12 }, (_, at) =>
    define.queue(`q${at}`, { keepResultMs: 600_000, claimMs: 10_000 }),
  );
  for (const Jobs of queues) await many((at) => q.queue(Jobs).add(1, { id: `${at}` }), 6);
  const run = async ({ id, signal }: { id: string; signal: AbortSignal }): Promise<string> => {
    if (id === "0") await clock.sleep(WORK_MS).then(() => lost.push(signal.aborted));
    return VALUE;
  };
  for (const Jobs of queues) queue(on, Jobs).work(run, { concurrency: 3 });
  await clock.advance(2 * WORK_MS);
  assert.deepEqual(
    lost,
    queues.map(() => false),
  );
}

test("[PROC-BULK] the turns of many workers share a batch, so slow replies cost no claim", () =>
  checkManyWorkers(Infinity, 700));

test("[PROC-BULK] at 100 KB a second, the large results of many workers cost no claim", () =>
  checkManyWorkers(100, 1));

test("[PROC-BULK] stopped workers store the outcomes that were waiting for room", async () => {
  await using world = await virtual();
  const [{ clock, q }, on, stop] = [world, linked(world, Infinity, 700), new AbortController()];
  const Jobs = define.queue("a", { keepResultMs: 600_000, claimMs: 10_000 });
  await many((at) => q.queue(Jobs).add(1, { id: `${at}` }), 48);
  const options = { signal: stop.signal, drainMs: 4_000 };
  const run = (): Promise<string> => clock.sleep(4_000).then(() => VALUE);
  const done = many(() => queue(on, Jobs).work(run, options).done, 48);
  await clock.advance(7_000);
  stop.abort();
  await clock.runUntil(done);
  const { ready, running } = await q.queue(Jobs).explain();
  assert.deepEqual({ ready, running }, { ready: 0, running: 0 });
});

test("[PROC-BULK] at 100 KB a second, many workers that stop at once send each large result once", async () => {
  await using world = await virtual();
  const [{ clock, q }, on, stop] = [world, linked(world), new AbortController()];
  const Jobs = define.queue("a", { keepResultMs: 600_000, claimMs: 10_000 });
  await many((at) => q.queue(Jobs).add(1, { id: `${at}` }), 72);
  const run = (): Promise<string> => clock.sleep(2_000).then(() => VALUE);
  const options = { signal: stop.signal, concurrency: 3 };
  const done = many(() => queue(on, Jobs).work(run, options).done, 24);
  await clock.advance(1_000);
  stop.abort();
  await clock.runUntil(done);
  const { ready, running } = await q.queue(Jobs).explain();
  assert.deepEqual({ ready, running }, { ready: 0, running: 0 });
  assert.ok(clock.elapsedMs < 20_000, `ended at ${clock.elapsedMs} ms`);
});

/** 24 workers claim large payloads. The first job of each is long, and must keep its claim. */
async function checkLargePayloads(world: Virtual, on: OnCommitment): Promise<void> {
  const seen = { runs: 0, lost: 0 };
  const run = async ({ id, signal }: { id: string; signal: AbortSignal }): Promise<void> => {
    seen.runs++;
    if (id === "0") await world.clock.sleep(WORK_MS);
    if (signal.aborted) seen.lost++;
  };
  const names = Array.from({ length: 24 }, (_, at) => `q${at}`);
  for (const name of names) await many((at) => world.q.queue(name).add(VALUE, { id: `${at}` }), 6);
  for (const name of names) queue(on, name, { claimMs: 10_000 }).work(run, { concurrency: 3 });
  await world.clock.advance(3 * WORK_MS);
  assert.deepEqual(seen, { runs: 6 * names.length, lost: 0 });
}

for (const latencyMs of [1, 150])
  test(`[PROC-BULK] at 100 KB a second and ${latencyMs} ms, the large payloads of many workers cost no claim`, async () => {
    await using world = await virtual();
    await checkLargePayloads(world, linked(world, 100, latencyMs));
  });

test("[PROC-BULK] workers that have lost replies fetch their large payloads without losing a claim", async () => {
  await using world = await virtual();
  const text = { object: "a turn", what: "had no reply", remedy: "Try again." };
  const { keyspace: slow } = linked(world).commitment;
  let losses = 24;
  const on = wrapped(world.q, (inner) => ({
    ...slow,
    run: async (...all) => {
      if (losses === 0) return await slow.run(...all);
      const reply = await inner.run(...all);
      if (!JSON.stringify(reply).includes(VALUE)) return reply;
      losses--;
      throw fail("TIMEOUT", { ...text, outcome: "indefinite" });
    },
  }));
  await checkLargePayloads(world, on);
});

/** Returns the sizes of the batches that 24 workers start within 500 ms on a fast link. */
async function batchSizes(rate: "1000/s" | undefined, waitMs: number): Promise<number[]> {
  await using world = await virtual();
  const [on, sizes] = [linked(world, 100_000), [] as number[]];
  const all = Array.from({ length: 24 }, (_, at) => define.queue(`q${at}`, { rate }));
  for (const Jobs of all) await many((at) => world.q.queue(Jobs).add("x".repeat(at * 200)), 10);
  for (const Jobs of all)
    queue(on, Jobs).workBatches((jobs) => void sizes.push(jobs.length), { size: 10, waitMs });
  await world.clock.advance(500);
  return sizes;
}

test("[PROC-BULK] a wait for room does not shorten a batch", async () => {
  assert.deepEqual(new Set(await batchSizes(undefined, 0)), new Set([10]));
});

test("[PROC-BULK] with a rate, a worker does not pause after a batch that lacked room", async () => {
  const started = (await batchSizes("1000/s", 1_000)).reduce((sum, size) => sum + size, 0);
  assert.equal(started, 240);
});

/** One worker gets large results after 1 s and 5 s. Its turns end in `fault`. Another must go on. */
async function checkNeighbour(
  fault: (atMs: number) => Promise<never>,
  spansRequests?: true,
): Promise<void> {
  await using world = await virtual();
  const { clock, q } = world;
  let isOver = false;
  const on = wrapped(q, (inner) => ({
    spansRequests,
    run: (...all) =>
      !isOver && clock.elapsedMs > 500 && JSON.stringify(all[1]).includes("faulty")
        ? fault(clock.elapsedMs)
        : inner.run(...all),
  }));
  const Faulty = define.queue("faulty", { keepResultMs: 600_000, claimMs: 10_000 });
  const Healthy = define.queue("healthy", { keepResultMs: 600_000, claimMs: 10_000 });
  for (const id of ["1000", "5000"]) await q.queue(Faulty).add(1, { id });
  await many((at) => q.queue(Healthy).add(1, { id: `${at}` }), 5);
  const run = ({ id }: { id: string }): Promise<string> =>
    clock.sleep(Number(id)).then(() => VALUE.repeat(5));
  queue(on, Faulty).work(run, { concurrency: 2 });
  await clock.advance(10_000);
  queue(on, Healthy).work(run);
  await clock.advance(60_000);
  isOver = true;
  const { ready, running } = await q.queue(Healthy).explain();
  assert.deepEqual({ ready, running }, { ready: 0, running: 0 });
}

test("[PROC-BULK] a deferred outcome that keeps failing blocks no other worker", () => {
  const text = { object: "a turn", what: "failed", remedy: "Try again." };
  return checkNeighbour((atMs) => Promise.reject(fail(atMs < 3_000 ? "QUOTA" : "TIMEOUT", text)));
});

test("[PROC-BULK] a worker that an edge runtime has dropped blocks no other worker", () =>
  checkNeighbour(() => new Promise(() => {}), true));

test("[PROC-BULK] batches grow again if the smallest ones are just as slow", async () => {
  await using world = await virtual();
  const limit = new BatchLimit(world.q.commitment.clock);
  for (let batch = 0; batch < 30; batch++) limit.note(limit.bytes, 2_000, true);
  assert.ok(limit.bytes > 256 << 10, `${limit.bytes} bytes`);
});

test("[PROC-BULK] slow replies on a fast link do not make a burst of large jobs time out", async () => {
  await using world = await virtual();
  const jobs = queue(linked(world, Infinity, 700), "a");
  await world.clock.runUntil(many(() => jobs.add(VALUE)));
  assert.equal((await world.q.queue("a").explain()).ready, COUNT);
});

const Numbers = define.queue("a", { payload: z.number() });

/** Runs a worker that accepts only numbers, behind a link with a delay. Returns how many jobs it ran. */
async function countRuns(world: Virtual, delayMs: number, forMs: number): Promise<number> {
  let runs = 0;
  queue(linked(world, Infinity, delayMs), Numbers).work(() => void runs++);
  await world.clock.advance(forMs);
  return runs;
}

test("[WRK-8] a backlog of refused payloads does not starve newer jobs", async () => {
  await using world = await virtual();
  await many(() => world.q.queue("a").add("no number"), 50);
  await many((at) => world.q.queue("a").add(at));
  // The worker needs 10 s to refuse all payloads once.
  assert.equal(await countRuns(world, 100, 120_000), COUNT);
});

test("[WRK-8] newer jobs run although a worker needs over a minute to refuse a backlog once", async () => {
  await using world = await virtual();
  await many(() => world.q.queue("a").add("no number"), 100);
  await many((at) => world.q.queue("a").add(at));
  assert.equal(await countRuns(world, 400, 1_800_000), COUNT);
});

test("[WRK-8] refused payloads of many tenants do not starve another tenant", async () => {
  await using world = await virtual();
  await many((at) => world.q.queue("a").add("no number", { tenant: `t${at}` }), 50);
  await many((at) => world.q.queue("a").add(at, { tenant: "valid" }));
  assert.equal(await countRuns(world, 100, 120_000), COUNT);
});

test("[PROC-BULK] if a backend cannot limit a page in bytes, a reader asks for less after a timeout", async () => {
  await using world = await virtual();
  const [{ clock, q }, stop] = [world, new AbortController()];
  const text = { object: "a page", what: "had no reply", remedy: "Try again." };
  const on = wrapped(q, (inner) => ({
    call: async (request, options) => {
      const reply = await inner.call({ ...request, pageBytes: undefined }, options);
      const kvs = "kvs" in reply ? reply.kvs : [];
      if (kvs.filter(({ value }) => value.length > VALUE.length).length < 8) return reply;
      await clock.sleep(10_000);
      throw fail("TIMEOUT", text);
    },
  }));
  for (let at = 0; at < 31; at++) await many(() => q.topic("t").publish(""));
  await many(() => q.topic("t").publish(VALUE.repeat(3)), 10);
  let count = 0;
  const reading = (async () => {
    for await (const { payload } of topic(on, "t").read({ signal: stop.signal }))
      if (payload !== "") count++;
  })();
  await clock.advance(120_000);
  stop.abort();
  await clock.runUntil(reading);
  assert.equal(count, 10);
});

/** Leaves 21 ready jobs that were first refused `ageMs` ago, and a valid job behind them. */
async function addRefused({ q, clock }: Virtual, ageMs: number): Promise<void> {
  const [jobs, stop] = [q.queue("a"), new AbortController()];
  await many(() => jobs.add("no number"), 21);
  q.queue(Numbers).work(() => {}, { concurrency: 64, signal: stop.signal });
  await clock.advance(2_000);
  stop.abort();
  await clock.advance(ageMs);
  await jobs.add(0);
}

test("[WRK-8] a worker that joins an old one after 50 minutes gets all refused jobs", async () => {
  await using world = await virtual();
  await addRefused(world, 3_000_000);
  queue(linked(world), Numbers).work(() => {});
  await world.clock.advance(2_000);
  let runs = 0;
  queue(linked(world), "a").work(() => void runs++);
  await world.clock.advance(1_300_000);
  assert.equal(runs, 21);
});

test("[WRK-8] refusals do not conflict with a steady producer on an optimistic backend", async () => {
  await using world = await virtual();
  await addRefused(world, 300_000);
  let runs = 0;
  queue(pumped(world, Infinity, 20), Numbers).work(() => void runs++, { concurrency: 8 });
  for (let at = 0; at < 200; at++) {
    await world.q.queue("a").add(at);
    await world.clock.advance(30);
  }
  assert.ok(runs > 50, `${runs} runs`);
});
