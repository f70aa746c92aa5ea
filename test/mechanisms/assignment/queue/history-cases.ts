/** Conformance tests for the stored counts and the last ends. Those that need time are in `history.ci.test.ts`. */
import assert from "node:assert/strict";
import { define, JobError, steps } from "../../../../src/sdk/index.ts";
import { totalOf } from "../../swarm/counts.ts";
import { HOUR_MS, type WorkerTest } from "./fixture.ts";

export function historyCases(test: WorkerTest): void {
  test("[HIS-1] [HIS-4] another process sees how many jobs have ended, and how", async ({
    a,
    b,
  }) => {
    const jobs = a.queue("counted", { claimMs: HOUR_MS, retry: { attempts: 1 } });
    await jobs.addMany([undefined, "bäd", "old"].map((id) => ({ payload: "secret", id })));
    await jobs.add("secret", { id: "old", replace: true });
    const [first, second] = (await jobs.claim({ limit: 2 })).jobs;
    await jobs.complete(first?.claimId ?? "");
    await jobs.fail(second?.claimId ?? "", "no\tway\n");
    await jobs.cancel("old", { reason: "late" });
    await jobs.retry("bäd");
    const other = b.queue("counted");
    const { waitedMs: _waited, workedMs: _worked, ...counts } = totalOf(await other.stats());
    assert.deepEqual(counts, {
      added: 5,
      done: 1,
      failed: 1,
      cancelled: 2,
      started: 2,
      attempts: 2,
    });
    const ends = await other.lastEnded();
    assert.deepEqual(
      ends
        .map(({ id, state, attempts, error = "" }) => `${id} ${state} ${attempts} ${error}`)
        .toSorted(),
      ["#1 done 1 ", "bäd failed 1 no\tway\n", "old cancelled 0 late", "old replaced 0 "],
    );
    assert.doesNotMatch(JSON.stringify(ends), /secret/);
    await jobs.delete();
    assert.deepEqual([await other.stats(), await other.lastEnded()], [[], []]);
  });

  test("[HIS-3] a saga counts its runs, and the attempts of their steps", async ({
    a,
    b,
  }, working) => {
    const Order = define.saga<boolean>("counted", { claimMs: HOUR_MS });
    const runs = a.saga(Order);
    await runs.cancel((await runs.start(true)).id);
    const list = steps(Order)
      .step("hold", { run: () => {}, compensate: () => {} })
      .step("pay", {
        compensate: () => {},
        run: ({ input }) => input || Promise.reject(new JobError("no", { retry: false })),
      });
    b.saga(Order).work(list, working);
    for (const pays of [true, false]) await (await runs.start(pays)).result();
    const { waitedMs: _waited, workedMs: _worked, ...counts } = totalOf(await runs.stats());
    assert.deepEqual(counts, {
      added: 3,
      done: 1,
      failed: 1,
      cancelled: 1,
      // One is the end hook's job for the first run. When that ended, no worker had said that it has none.
      started: 7,
      attempts: 7,
    });
    assert.equal(
      (await runs.explain()).activity?.ended.reduce((x, y) => x + y),
      3,
    );
  });
}
