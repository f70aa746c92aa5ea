/** Tests in virtual time that jobs whose payloads a worker refuses starve no other job. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { optimistic } from "../support/optimistic-keyspace.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { define } from "../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { wrapped } from "../support/wrapped.ts";

const COUNT = 100;

function linked({ q, clock }: Virtual, delayMs = 1): OnCommitment {
  const delayed = async <R>(send: () => Promise<R>): Promise<R> => {
    await clock.sleep(delayMs);
    const reply = await send();
    await clock.sleep(delayMs);
    return reply;
  };
  return wrapped(q, (inner) => ({
    run: (...all) => delayed(() => inner.run(...all)),
    call: (...all) => delayed(() => inner.call(...all)),
  }));
}

function pumped(world: Virtual, delayMs: number): OnCommitment {
  const { commitment } = linked(world, delayMs);
  const { keyspace, clock, entropy } = commitment;
  const run = optimistic(keyspace, { clock, entropy, now: () => clock.wallMs() });
  return { commitment: { ...commitment, keyspace: { ...keyspace, run } } };
}

function many(call: (at: number) => Promise<unknown>, length = COUNT): Promise<unknown> {
  return Promise.all(Array.from({ length }, (_, at) => call(at)));
}

const Numbers = define.queue("a", { payload: z.number() });

/** Runs a worker that accepts only numbers, behind a link with a delay. Returns how many jobs it ran. */
async function countRuns(world: Virtual, delayMs: number, forMs: number): Promise<number> {
  let runs = 0;
  queue(linked(world, delayMs), Numbers).work(() => void runs++);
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

/** Leaves 21 ready jobs that were first refused `ageMs` ago, and a valid job behind them. */
async function addRefused({ q, clock }: Virtual, ageMs: number): Promise<void> {
  const jobs = q.queue("a");
  const stop = new AbortController();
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
  queue(pumped(world, 20), Numbers).work(() => void runs++, { concurrency: 8 });
  for (let at = 0; at < 200; at++) {
    await world.q.queue("a").add(at);
    await world.clock.advance(30);
  }
  assert.ok(runs > 50, `${runs} runs`);
});
