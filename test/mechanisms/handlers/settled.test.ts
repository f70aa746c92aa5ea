/** Tests batch handlers that return the results of `Promise.allSettled`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";

test("[QUE-25] a rejection fails its job or event, even if its reason is not an Error", async () => {
  await using world = await virtual();
  const retry = { attempts: 1 };
  const jobs = world.q.queue("jobs", { retry });
  const events = world.q.topic(define.topic("events", { partitions: 1, retry }));
  const handle = (batch: readonly { readonly payload: unknown }[]) =>
    Promise.allSettled(batch.map(async ({ payload }) => payload === 1 || Promise.reject(payload)));
  for (const payload of [1, "declined"])
    await Promise.all([jobs.add(payload), events.publish(payload)]);
  jobs.workBatches(handle, { size: 2, onError: () => {} });
  events.workBatches(handle, { group: "g", size: 2, onError: () => {} });
  await world.clock.advance(10_000);
  assert.deepEqual(
    [(await jobs.explain()).failed, (await events.explain()).groups[0]?.lag],
    [1, 1],
  );
});
