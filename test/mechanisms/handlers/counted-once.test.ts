/** Tests in virtual time that a failure uses up one attempt at most, whatever is lost or retried. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { virtual } from "../../../src/testing/index.ts";
import { lostReply, wrapped } from "../../support/wrapped.ts";

for (const [whose, attempts, losesClaim] of [
  ["its retry", 2, false],
  ["an operator's retry", 1, false],
  ["an operator's retry that has lost a claim", 1, true],
] as const)
  test(`[WRK-22] a failure that has counted without a reply does not count again for ${whose}`, async () => {
    await using world = await virtual({ strict: true });
    const { clock, q } = world;
    const stop = new AbortController();
    const policy = { keepResultMs: 600_000, retry: { attempts, minMs: 1, maxMs: 1 } };
    const { id } = await q.queue("q", policy).add(0);
    let reports = 0;
    let runs = 0;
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

test("[WRK-22] the error of a handler from before an operator's retry does not use up that retry", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const stop = new AbortController();
  const policy = { keepResultMs: 600_000, claimMs: 1_000, retry: { attempts: 1 } };
  const jobs = q.queue("q", policy);
  const { id } = await jobs.add(0);
  let isCutOff = false;
  let runs = 0;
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
