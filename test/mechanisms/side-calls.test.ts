/** Tests in virtual time what a worker sends beside its turns. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../src/base/errors.ts";
import { HEARTBEAT } from "../../src/contract/keyspace.ts";
import { saga } from "../../src/mechanisms/agreement/saga/saga.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { define, steps } from "../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { lostReply, wrapped } from "../support/wrapped.ts";
import { checkQueue } from "./assignment/queue/invariants.ts";

const RESULT = "r".repeat(20_000);

/** Like etcd, it sends heartbeats while the turns with an outcome lose, which they do until `winsAtMs`. */
function losing({ q, clock }: Virtual, winsAtMs: number) {
  return wrapped(q, (inner) => ({
    batchesCalls: true,
    run: async (procedure, args, options) => {
      const loses =
        procedure.name.includes("/turns@") && /"is":"(done|failed)"/.test(JSON.stringify(args));
      while (clock.elapsedMs < (loses ? winsAtMs : 0)) {
        await clock.sleep(700);
        await options?.[HEARTBEAT]?.send(false);
      }
      return await inner.run(procedure, args, options);
    },
  }));
}

test("[WRK-22] the outcome of a turn that keeps losing counts once, with its log and its next job", async () => {
  await using world = await virtual({ strict: true });
  const [{ clock, q }, stop] = [world, new AbortController()];
  const policy = { keepResultMs: 600_000, concurrency: 1 };
  const Next = define.queue<number>("next");
  const [jobs, next] = [q.queue("q", policy), q.queue(Next)];
  const { id } = await jobs.add(0);
  const { done } = queue(losing(world, 8_000), "q", policy).work(
    async (job) => {
      job.log("last words");
      await job.onSuccess.add(Next, 1);
      return RESULT;
    },
    { signal: stop.signal },
  );
  await clock.advance(4_000);
  const found = await jobs.get(id);
  assert.deepEqual([found?.state, found?.result, found?.logs], ["done", RESULT, ["last words"]]);
  await checkQueue(q, "q");
  stop.abort();
  await clock.runUntil(done);
  assert.equal((await next.explain()).ready, 1);
  assert.equal((await jobs.explain()).workers, 0);
  await checkQueue(q, "q");
});

test("[WRK-22] small outcomes that keep losing are handed over later", async () => {
  await using world = await virtual({ strict: true });
  const [{ clock, q }, stop] = [world, new AbortController()];
  const [jobs, told] = [q.queue("q", { retry: { attempts: 1 } }), [] as unknown[]];
  await jobs.addMany([{ payload: "good" }, { payload: "bad" }]);
  const { done } = queue(losing(world, 9_000), "q").work(
    ({ payload }) => (payload === "bad" ? Promise.reject(new Error("no")) : Promise.resolve()),
    {
      signal: stop.signal,
      concurrency: 2,
      onError: (_, { payload }, { isFinal }) => void (isFinal && told.push(payload)),
    },
  );
  await clock.advance(100);
  // The failure must go to the worker that has its error.
  jobs.work(() => {}, { onError: () => void told.push("another worker") });
  for (const running of [2, 0]) {
    await clock.advance(3_000);
    assert.equal((await jobs.explain()).running, running);
  }
  await clock.advance(10_000);
  assert.deepEqual(told, ["bad"]);
  stop.abort();
  await clock.runUntil(done);
  await checkQueue(q, "q");
});

test("[WRK-22] the outcomes that wait for a later turn are handed over too", async () => {
  await using world = await virtual({ strict: true });
  const [{ clock, q }, stop, policy] = [world, new AbortController(), { keepResultMs: 600_000 }];
  const jobs = q.queue<number>("q", policy);
  await jobs.addMany([0, 100, 200].map((payload) => ({ payload })));
  const { done } = queue<number>(losing(world, 8_000), "q", policy).work(
    ({ payload }) => clock.sleep(payload).then(() => RESULT),
    { signal: stop.signal, concurrency: 3 },
  );
  await clock.advance(4_000);
  assert.equal((await jobs.explain()).running, 0);
  stop.abort();
  await clock.runUntil(done);
  await checkQueue(q, "q");
});

for (const [whose, attempts, losesClaim] of [
  ["its retry", 2, false],
  ["an operator's retry", 1, false],
  ["an operator's retry that has lost a claim", 1, true],
] as const)
  test(`[WRK-22] a failure that has counted without a reply does not count again for ${whose}`, async () => {
    await using world = await virtual({ strict: true });
    const [{ clock, q }, stop] = [world, new AbortController()];
    const policy = { keepResultMs: 600_000, retry: { attempts, minMs: 1, maxMs: 1 } };
    const { id } = await q.queue("q", policy).add(0);
    let [reports, runs] = [0, 0];
    // The first report counts, but its reply is lost. The second is refused, so later turns go without it.
    const on = wrapped(q, (inner) => ({
      run: async (...all) => {
        const count = JSON.stringify(all[1]).includes('"is":"failed"') ? ++reports : 0;
        if (count > 1 && clock.elapsedMs < 6_000)
          throw fail("PERMISSION_DENIED", { object: "test", what: "refuses", remedy: "Wait." });
        const reply = await inner.run(...all);
        if (count === 1) throw lostReply();
        return reply;
      },
    }));
    const { done } = queue(on, "q", policy).work(
      () => (++runs === 1 ? Promise.reject(new Error("no")) : Promise.resolve(runs)),
      { signal: stop.signal, concurrency: 2, onError: () => {} },
    );
    await clock.advance(1_000);
    if (attempts === 1) {
      const jobs = q.queue("q", policy);
      const [retried, taken] = await Promise.all([
        jobs.retry(id),
        losesClaim && jobs.claim({ claimMs: 1_000 }),
      ]);
      assert.ok(retried.ok && (taken === false || taken.jobs.length === 1));
    }
    await clock.advance(20_000);
    const found = await q.queue("q", policy).get(id);
    assert.deepEqual([found?.state, found?.result], ["done", 2]);
    stop.abort();
    await clock.runUntil(done);
  });

test("[WRK-22] a saga goes on after a step whose turn keeps losing", async () => {
  await using world = await virtual({ strict: true });
  const [{ clock, q }, stop] = [world, new AbortController()];
  const Import = define.saga<string, { first: number; second: number }>("import");
  const ran: string[] = [];
  const list = steps(Import)
    .step("first", { run: () => ran.push("first") })
    .step("second", { run: () => ran.push("second") });
  const run = await q.saga(Import).start(RESULT);
  const { done } = saga(losing(world, 8_000), Import).work(list, { signal: stop.signal });
  await clock.advance(100);
  stop.abort();
  q.saga(Import).work(list);
  await clock.advance(4_000);
  const end = await run.result({ waitMs: 0 });
  assert.deepEqual(end.ok && end.results, { first: 1, second: 2 });
  await clock.runUntil(done);
  assert.deepEqual(ran, ["first", "second"]);
});

test("[WRK-22] the error of a handler from before an operator's retry does not use up that retry", async () => {
  await using world = await virtual();
  const [{ clock, q }, stop] = [world, new AbortController()];
  const policy = { keepResultMs: 600_000, claimMs: 1_000, retry: { attempts: 1 } };
  const jobs = q.queue("q", policy);
  const { id } = await jobs.add(0);
  let [isCutOff, runs] = [false, 0];
  const on = wrapped(q, (inner) => ({
    run: (...all) => (isCutOff ? Promise.reject(lostReply()) : inner.run(...all)),
  }));
  const { done } = queue(on, "q", policy).work(
    async () => {
      if (++runs > 1) return runs;
      await clock.sleep(30_000);
      throw new Error("stale");
    },
    { signal: stop.signal, concurrency: 2, onError: () => {} },
  );
  await clock.advance(100);
  isCutOff = true;
  await clock.advance(5_000);
  const [claim] = (await jobs.claim()).jobs;
  await jobs.fail(claim?.claimId ?? "", "no", { final: true });
  assert.ok((await jobs.retry(id)).ok);
  isCutOff = false;
  await clock.advance(40_000);
  const found = await jobs.get(id);
  assert.deepEqual([found?.state, found?.result], ["done", 2]);
  stop.abort();
  await clock.runUntil(done);
});
