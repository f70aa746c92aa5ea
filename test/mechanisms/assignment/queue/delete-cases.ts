/** Conformance tests for deleting a queue. Those with faults are in `deletion.ci.test.ts`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { take, upTo } from "../../../support/shorthands.ts";
import { eventually, HOUR_MS, type QueueTest } from "./fixture.ts";

export function deleteCases(test: QueueTest): void {
  test("[QUE-112] delete removes several pages of jobs, and their children in another queue", async (make) => {
    const [{ jobs }, other] = [make<number>(), make<number>()];
    await jobs.add(0, {
      children: upTo(12).map((payload) => ({ queue: other.definition, payload })),
    });
    await jobs.addMany(
      upTo(70).map((at) => ({
        payload: at,
        id: `${at}`,
        key: `${at % 9}`,
        tenant: `${at % 4}`,
        delayMs: (at % 2) * HOUR_MS,
      })),
    );
    await jobs.claim({ limit: 3 });
    assert.deepEqual(await jobs.delete(), { ok: true });
    assert.deepEqual(await take(other.jobs.list()), []);
    const again = await jobs.delete();
    assert.equal(again.ok || again.reason, "not-found");
  });

  test("[QUE-129] an old job number reaches no job of a new queue with the same name", async (make) => {
    const { jobs } = make<string>();
    const old = await jobs.add("old");
    await jobs.delete();
    const { id } = await jobs.add("new");
    const reply = await jobs.cancel(old.id);
    assert.equal(reply.ok || reply.reason, "not-found");
    assert.equal((await jobs.get(id))?.state, "ready");
    assert.equal((await jobs.explain()).added, 1);
  });

  test("[QUE-130] ifMatch spares a job that has started, ended, or was requeued or edited", async (make) => {
    const { jobs } = make<string>();
    const seen: (string | undefined)[] = [];
    const afterChange = async (): Promise<void> => {
      for (const ifMatch of seen)
        for (const method of ["cancel", "retry", "deleteJob"] as const) {
          const reply = await jobs[method]("x", { ifMatch });
          assert.equal(reply.ok || reply.reason, "changed");
        }
      seen.push((await jobs.get("x"))?.etag);
    };
    const fail = async (): Promise<unknown> =>
      jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no", { final: true });
    await jobs.add("first", { id: "x" }).then(afterChange);
    await fail().then(afterChange);
    await jobs
      .retry("x", { ifMatch: seen.at(-1) })
      .then(fail)
      .then(afterChange);
    await jobs.retry("x", { payload: "edited" }).then(afterChange);
    const [running] = (await jobs.claim()).jobs;
    await afterChange();
    await jobs.add("second", { id: "x", replace: true }).then(afterChange);
    assert.equal((await jobs.cancel("x", { ifMatch: seen.at(-1) })).ok, true);
    // The etag belongs to the second job, so the first one goes on.
    assert.equal((await jobs.complete(running?.claimId ?? "")).ok, true);
    await assert.rejects(jobs.cancel("x", { ifMatch: 1 as never }), { code: "INVALID" });
  });

  test("[QUE-113] delete aborts a running handler, and its worker takes the next job", async (make) => {
    const queue = make<string>();
    let code: unknown;
    queue.work(async ({ payload, signal }) => {
      if (payload === "old") code = await once(signal, "abort").then(() => signal.reason.code);
      return payload;
    });
    await queue.add("old", "waits");
    await queue.waitForStarts(1);
    await queue.jobs.delete();
    const { id } = await queue.jobs.add("new");
    await eventually("the abort", () => code !== undefined);
    assert.deepEqual(await queue.jobs.result(id), { ok: true, value: "new" });
    assert.deepEqual(queue.started, ["old", "new"]);
  });
}
