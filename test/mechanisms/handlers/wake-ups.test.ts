/** Counts the turns that new work causes, and measures how long a lost wake-up delays it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { queueSteps } from "../../../src/mechanisms/assignment/queue/procedures.ts";
import { WAKE_TIMEOUT_MS } from "../../../src/mechanisms/kit/worker/idle-workers.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import type { QueueOptions } from "../../../src/sdk/index.ts";
import { type Virtual, virtual, type VirtualProcess } from "../../../src/testing/index.ts";
import { observed, withMethods } from "./observed.ts";

const WORKERS = 16;
/** Virtual time passes in a call only while the store flushes. */
const SOON_MS = 10;

interface Pool extends QueueOptions<unknown> {
  readonly handlers?: number;
  readonly jobMs?: number;
  readonly roundTripMs?: number;
}

/** Starts idle workers of the queue `j`, each on a connection of its own, and counts what they do. */
async function startPool({ q, clock }: Virtual, pool: Pool = {}) {
  const { handlers = 1, jobMs = 0, roundTripMs = 0, ...options } = pool;
  const counts = { turns: 0, watches: 0, events: 0, startedBy: [] as number[] };
  const watch: Keyspace["watch"] = (...given) => {
    const batches = q.commitment.keyspace.watch(...given);
    counts.watches++;
    return {
      ready: batches.ready,
      async *[Symbol.asyncIterator]() {
        for await (const batch of batches) {
          counts.events += batch.events.length;
          yield batch;
        }
      },
    };
  };
  for (let worker = 0; worker < WORKERS; worker++) {
    const { on, state } = observed(q);
    state.around = async (_args, call) => {
      counts.turns++;
      await clock.sleep(roundTripMs);
      return await call();
    };
    const keyspace = withMethods(on.commitment.keyspace, { watch });
    queue({ commitment: { ...on.commitment, keyspace } }, "j", options).work(
      () => {
        counts.startedBy.push(worker);
        return clock.sleep(jobMs);
      },
      { concurrency: handlers, drainMs: 0 },
    );
  }
  await clock.advance(100);
  return Object.assign(counts, { turns: 0, watches: 0, events: 0 });
}

async function addJobs({ q }: Virtual, length: number, options?: QueueOptions<unknown>) {
  await Promise.all(Array.from({ length }, () => q.queue("j", options).add(1)));
}

async function startIdleProcess(world: Virtual): Promise<VirtualProcess> {
  const process = await world.another("other");
  process.q.queue("j").work(() => {});
  await world.clock.advance(SOON_MS);
  return process;
}

test("[WRK-11] a job wakes one of 16 idle workers, and they take jobs in turn", async () => {
  await using world = await virtual({ strict: true });
  const counts = await startPool(world, { handlers: 4 });
  for (let jobs = 1; jobs <= WORKERS; jobs++) {
    await addJobs(world, 1);
    await world.clock.advance(SOON_MS);
    // One turn claims the job, and one stores its outcome.
    assert.deepEqual([counts.startedBy.length, counts.turns], [jobs, 2 * jobs]);
  }
  await world.clock.advance(5 * WAKE_TIMEOUT_MS);
  const { turns, events, watches, startedBy } = counts;
  assert.deepEqual([turns, events, watches], [2 * WORKERS, WORKERS, 0]);
  assert.equal(new Set(startedBy).size, WORKERS);
});

test("[WRK-11] a burst of long jobs reaches every worker with a free handler at once", async () => {
  await using world = await virtual();
  const counts = await startPool(world, { handlers: 2, jobMs: 60_000 });
  await addJobs(world, 2 * WORKERS);
  await world.clock.advance(SOON_MS);
  assert.deepEqual([counts.startedBy.length, counts.turns], [2 * WORKERS, WORKERS]);
});

test("[QUE-48] steady adds take fewer turns than jobs", async () => {
  await using world = await virtual();
  const counts = await startPool(world, { handlers: 10, roundTripMs: 8 });
  for (let job = 0; job < 200; job++) {
    await addJobs(world, 1);
    await world.clock.advance(1);
  }
  await world.clock.advance(100);
  assert.equal(counts.startedBy.length, 200);
  assert.ok(counts.turns < 150, `${counts.turns} turns`);
});

for (const [limit, options, turnsMax] of [
  ["key", { key: () => "one" }, 21],
  ["concurrency", { concurrency: 1 }, 21],
  ["rate", { rate: "1/s" }, 70],
] as const)
  test(`[QUE-48] jobs that wait for a limit do not keep waking idle workers (${limit})`, async () => {
    await using world = await virtual();
    const counts = await startPool(world, { ...options, jobMs: 10 });
    await addJobs(world, 20, options);
    await world.clock.advance(45_000);
    assert.equal(counts.startedBy.length, 20);
    // Each worker also takes one idle turn in this time.
    assert.ok(counts.turns <= turnsMax + WORKERS, `${counts.turns} turns`);
  });

test("[WRK-11] a job that commits together with a worker's turn wakes that worker", async () => {
  const add = { do: "add", prefix: "q/j/", job: { retry: { attempts: 1 } }, delayMs: 0 } as const;
  // The turn creates the worker's key, or stores it again after an add has deleted it.
  for (const [concurrency, before] of [
    [1, []],
    [3, [add]],
  ] as const) {
    await using world = await virtual();
    const { on, state } = observed(world.q);
    await addJobs(world, 1);
    state.around = async (args, call) => {
      if (!args.includes('"done"')) return await call();
      state.around = (_args, next) => next();
      const steps = [...before, ...(JSON.parse(args) as never[]), add];
      const { result, revision } = await world.q.commitment.keyspace.run(queueSteps, steps);
      return { result: result.slice(before.length), revision };
    };
    let runs = 0;
    queue(on, "j").work(() => world.clock.sleep(++runs * 100), { concurrency, drainMs: 0 });
    await world.clock.advance(100 + SOON_MS);
    assert.equal(runs, 2 + before.length);
  }
});

test("[WRK-11] a turn does not share a transaction with the adds of its process", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const kinds = new Set<string>();
  state.around = async (args, call) => {
    kinds.add([...new Set(args.match(/(?<="do":")\w+/g))].join());
    await world.clock.sleep(3);
    return await call();
  };
  queue(on, "j").work(() => {}, { drainMs: 0 });
  for (let added = 0; added < 20; added++) {
    void queue(on, "j").add(added);
    await world.clock.advance(1);
  }
  await world.clock.advance(200);
  assert.deepEqual([...kinds].sort(), ["add", "turn"]);
  state.around = (_args, call) => call();
});

for (const strict of [{ concurrency: 1 }, { rate: "1/min" }] as const)
  test(`[POL-3] a new definition without ${Object.keys(strict).join()} lifts that limit for old workers too`, async () => {
    await using world = await virtual();
    const started: string[] = [];
    for (const [name, options] of Object.entries({ old: strict, new: { claimMs: 10_000 } })) {
      const handler = (): Promise<void> => world.clock.sleep(60_000 * started.push(name));
      queue(world.q, "j", options).work(handler, { concurrency: 2, drainMs: 0 });
      await world.clock.advance(SOON_MS);
      if (name === "old") await addJobs(world, 1);
      await world.clock.advance(SOON_MS);
    }
    await addJobs(world, 3);
    await world.clock.advance(SOON_MS);
    assert.deepEqual(started.toSorted(), ["new", "new", "old", "old"]);
  });

test("[WRK-11] a worker that is stopping passes its wake-up on", async () => {
  await using world = await virtual();
  const stop = new AbortController();
  await addJobs(world, 1);
  world.q.queue("j").work(() => world.clock.sleep(500), { concurrency: 2, signal: stop.signal });
  await world.clock.advance(SOON_MS);
  const counts = await startPool(world);
  stop.abort();
  await addJobs(world, 1);
  await world.clock.advance(SOON_MS);
  assert.equal(counts.startedBy.length, 1);
});

for (const [what, count, fault] of [
  ["dead", 40, (process: VirtualProcess) => process.kill()],
  ["paused", 2, (process: VirtualProcess) => process.pause(5_000)],
] as const)
  test(`[WRK-12] ${count} ${what} workers in front delay a job by one second`, async () => {
    await using world = await virtual();
    for (let each = 0; each < count; each++) fault(await startIdleProcess(world));
    const counts = await startPool(world);
    await addJobs(world, 1);
    await world.clock.advance(WAKE_TIMEOUT_MS - SOON_MS);
    assert.equal(counts.startedBy.length, 0);
    // Waking another dead worker does not start the wait again.
    await addJobs(world, 36);
    await world.clock.advance(2 * SOON_MS);
    assert.equal(counts.startedBy.length, 37);
  });

test("[WRK-12] another worker takes over if the one that waits for the rate dies", async () => {
  await using world = await virtual();
  const [first, options] = [await world.another("first"), { rate: "1/s" } as const];
  await addJobs(world, 2);
  first.q.queue("j", options).work(() => {});
  await world.clock.advance(SOON_MS);
  const counts = await startPool(world, options);
  first.kill();
  await world.clock.advance(2_000 + WAKE_TIMEOUT_MS);
  assert.equal(counts.startedBy.length, 1);
});

test("[WRK-12] idle workers take one turn in 30 s, and dead ones leave no keys", async () => {
  await using world = await virtual();
  const counts = await startPool(world);
  (await startIdleProcess(world)).kill();
  await addJobs(world, 1);
  await world.clock.advance(SOON_MS);
  counts.turns = 0;
  await world.clock.advance(91_000);
  const { entries } = await world.q.kv.range({ prefix: "q/j/b" });
  assert.deepEqual([counts.turns, entries.length], [3 * WORKERS, WORKERS]);
});
