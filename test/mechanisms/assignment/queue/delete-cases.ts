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
