/** Conformance tests for the schemas of payloads and results. */
import assert from "node:assert/strict";
import * as z from "zod";
import { define } from "../../../../src/sdk/define.ts";
import { HOUR_MS, type WorkerTest } from "./fixture.ts";
import { checkQueue } from "./invariants.ts";

/** It refuses its own output, which JSON cannot store either. */
const digits = z.string().transform(BigInt);
const policy = { claimMs: HOUR_MS, keepResultMs: HOUR_MS };
const typed = { ...policy, payload: digits, result: digits };

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

export function schemaCases(test: WorkerTest): void {
  for (const state of ["failed", "delayed"])
    test(`[HIS-62] an edit moves a ${state} job to the key and tenant of its new payload`, async ({
      a,
      b,
    }) => {
      const name = `edited-${state}`;
      const jobs = a.queue(name, { ...typed, key: (n) => `k${n}`, tenant: (n) => `t${n}` });
      for (const id of ["edited", "behind"]) await jobs.add("1", { id });
      const [first] = (await jobs.claim()).jobs;
      await jobs.fail(
        first?.claimId ?? "",
        "typo",
        state === "failed" ? { final: true } : { delayMs: HOUR_MS },
      );
      await assert.rejects(
        jobs.retry("edited", { payload: 2 as never }),
        /does not match the schema/,
      );
      await assert.rejects(b.queue(name).retry("edited", { key: "k2" }), /need a payload/);
      assert.equal((await jobs.get("edited"))?.state, state);

      assert.deepEqual(await jobs.retry("edited", { payload: "2" }), { ok: true });
      assert.equal((await jobs.retry("edited", { payload: "3" })).ok, false);
      await checkQueue(a, name);
      const claimed = (await jobs.claim({ limit: 2 })).jobs;
      assert.deepEqual(
        claimed
          .map(({ id, payload, key, tenant }) => `${id} ${payload} ${key} ${tenant}`)
          .toSorted(),
        ["behind 1 k1 t1", "edited 2 k2 t2"],
      );
      assert.equal(claimed.find(({ id }) => id === "edited")?.effectKey, first?.effectKey);
    });

  test("[QUE-60] every reader gets the output of the schemas, and the input is stored", async ({
    a,
    b,
  }, working) => {
    const jobs = a.queue("typed", typed);
    b.queue("typed", typed).work(({ payload }) => String(payload + 1n), working);
    const { id } = await jobs.add("1");
    assert.deepEqual(await jobs.result(id), { ok: true, value: 2n });
    const [[listed], [followed]] = [await all(jobs.list()), await all(jobs.follow(id))];
    for (const job of [await jobs.get(id), listed, followed])
      assert.deepEqual([job?.payload, job?.result, job?.mismatch], [1n, 2n, undefined]);
    assert.deepEqual(await a.queue("typed").result(id), { ok: true, value: "2" });
  });

  test("[QUE-61] a refused result fails its job without a retry, however the job was run", async ({
    a,
  }, working) => {
    // The schema refuses the first, throws for the second, and never sees the third.
    const results = [5, "five", 5n] as never[];
    for (const way of ["work", "workBatches", "complete"]) {
      const jobs = a.queue(`refused-${way}`, typed);
      const resultOf = ({ payload }: { payload: bigint }): string =>
        results[Number(payload)] ?? "7";
      for (const id of ["0", "1", "2", "3"]) await jobs.add(id, { id });
      if (way === "work") jobs.work(resultOf, working);
      if (way === "workBatches")
        jobs.workBatches((batch) => batch.map(resultOf), { size: 4, ...working });
      for (const job of way === "complete" ? (await jobs.claim({ limit: 4 })).jobs : []) {
        const completed = jobs.complete(job.claimId, { result: resultOf(job) });
        await (job.id === "3"
          ? completed
          : assert.rejects(completed, { code: "INVALID", outcome: "indefinite" }));
      }
      assert.deepEqual(await jobs.result("3"), { ok: true, value: 7n });
      for (const id of ["0", "1", "2"]) {
        const end = await jobs.result(id);
        assert.match(end.ok ? "" : end.why, /succeeded.*: result (does not match|is a bigint)/);
        assert.equal((await jobs.get(id))?.attempts, 1);
      }
    }
  });

  test("[QUE-61] complete ignores a result that nothing keeps, as a worker does", async ({ a }) => {
    for (const [keepResultMs, state] of [
      [0, undefined],
      [HOUR_MS, "failed"],
    ] as const) {
      const jobs = a.queue(`kept-${keepResultMs}`, { ...policy, keepResultMs });
      const { id } = await jobs.add(1);
      const [job] = (await jobs.claim()).jobs;
      const completed = jobs.complete(job?.claimId ?? "", { result: 1n });
      await (state === undefined ? completed : assert.rejects(completed, { code: "INVALID" }));
      assert.equal((await jobs.get(id))?.state, state);
    }
  });

  test("[QUE-62] a job that the schemas refuse can be inspected, and its result throws", async ({
    a,
    b,
  }, working) => {
    const [jobs, unchecked] = [a.queue("foreign", typed), b.queue("foreign", policy)];
    const { id } = await unchecked.add("one");
    assert.deepEqual(Object.keys((await jobs.get(id))?.mismatch ?? {}), ["payload"]);
    unchecked.work(() => 2, working);
    await assert.rejects(jobs.result(id), { code: "INVALID", message: /is done, but its result/ });
    for (const job of [await jobs.get(id), (await all(jobs.list()))[0]]) {
      const { payload, result } = job?.mismatch ?? {};
      assert.deepEqual([job?.payload, job?.result], [undefined, undefined]);
      assert.deepEqual([payload?.stored, result?.stored], ["one", 2]);
      assert.match(result?.why ?? "", /expected string/);
    }
  });

  test("[QUE-63] the children in one queue are read with the schema of that queue", async ({
    a,
  }, working) => {
    const [Parts, Others] = [define.queue(["parts", "ä/b"], typed), define.queue("others", typed)];
    const parents = a.queue("parents", { ...policy, retry: { attempts: 1 } });
    a.queue(Parts).work(({ payload }) => String(payload), working);
    a.queue("others").work(() => false, working);
    parents.work(async (job) => {
      await assert.rejects(job.children(Others), { message: /child #1 of others is done, but/ });
      return (await job.children(Parts)).map(({ result }) => typeof result);
    }, working);
    const { id } = await parents.add(0, {
      children: [
        { queue: Others, payload: "1" },
        { queue: Parts, payload: "2" },
      ],
    });
    assert.deepEqual(await parents.result(id), { ok: true, value: ["bigint"] });
    const [part] = await all(parents.children(id, { queue: Parts, limit: 1 }));
    const [other] = await all(parents.children(id, { queue: Others }));
    assert.deepEqual(
      [part?.result, other?.result, other?.mismatch?.result?.stored],
      [2n, undefined, false],
    );
  });

  test("[QUE-62] an outbox shows its messages with its schema", async ({ a }) => {
    await a.outbox("typed").publish("1");
    await a.outbox("typed").publish(2);
    const [good, bad] = await all(a.outbox("typed", { payload: digits }).list());
    assert.deepEqual([good?.payload, bad?.mismatch?.payload?.stored], [1n, 2]);
  });
}
