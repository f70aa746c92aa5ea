/** Conformance cases for snoozes and the bounds on waiting. */
import assert from "node:assert/strict";
import { Snooze } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { eventually, type WorkerTest } from "./fixture.ts";
import { checkQueue } from "./invariants.ts";

export function snoozeCases(test: WorkerTest): void {
  test("[QUE-131] a snooze holds back a key, a tenant or the queue, and keeps the order", async ({
    a,
    b,
  }, working) => {
    const run = async (pause: "key" | "tenant" | "queue"): Promise<void> => {
      const [name, ran] = [`snooze-${pause}`, new Array<number>()];
      const scope = pause === "queue" ? {} : { [pause]: "x" };
      await a.queue(name).addMany(upTo(3).map((payload) => ({ payload, ...scope })));
      b.queue<number>(name).work(({ payload, snoozes }) => {
        ran.push(payload);
        if (payload === 0 && snoozes === 0) throw new Snooze({ delayMs: 300, pause });
      }, working);
      await eventually("all jobs have run", () => ran.length === 4);
      assert.deepEqual(ran, [0, 0, 1, 2]);
      await checkQueue(a, name);
    };
    await a.commitment.session();
    await Promise.all((["key", "tenant", "queue"] as const).map(run));
  });

  test("[QUE-133] [QUE-136] a claim by id snoozes, and a job that then waits too long expires", async ({
    a,
  }) => {
    await a.commitment.session();
    const jobs = a.queue("snooze-claims", { keepResultMs: 60_000 });
    await jobs.add(1);
    const [{ claimId } = assert.fail()] = (await jobs.claim()).jobs;
    const snooze = () => jobs.snooze(claimId, { delayMs: 3_600_000, pause: "queue" });
    assert.deepEqual(await snooze(), { ok: true, duplicate: false });
    assert.deepEqual(await snooze(), { ok: true, duplicate: true });
    await jobs.add(2, { id: "late", startWithinMs: 100 });
    assert.partialDeepStrictEqual(await jobs.result("late"), { reason: "expired" });
    await jobs.resume();
    assert.partialDeepStrictEqual((await jobs.claim()).jobs, [
      { payload: 1, attempt: 1, snoozes: 1 },
    ]);
  });
}
