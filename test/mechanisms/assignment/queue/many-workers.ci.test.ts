/** Tests a queue with many workers, also on etcd, whose transactions are small. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";
import { eventually, gate, type QueueTest, withQueues } from "./fixture.ts";

test("[QUE-22] concurrency holds with 1,000 workers", async () => {
  await using world = await virtual();
  const [jobs, { opened, open }] = [world.q.queue("j", { concurrency: 950 }), gate()];
  await Promise.all(Array.from({ length: 1_000 }, () => jobs.add(1)));
  for (let at = 0; at < 1_000; at++) jobs.work(() => opened);
  await world.clock.advance(2_000);
  const { running, ready } = await jobs.explain();
  open();
  assert.deepEqual([running, ready], [950, 50]);
});

function cases(test: QueueTest): void {
  test("[QUE-22] concurrency holds with more workers than an etcd transaction has conditions", async (make) => {
    const [queue, { opened, open }] = [make({ concurrency: 2 }), gate()];
    for (let at = 0; at < 135; at++) queue.work(() => opened);
    await eventually("all workers", async () => (await queue.jobs.explain()).workers === 135);
    await queue.add(1, 2, 3);
    await queue.waitForStarts(2);
    const { running } = await queue.jobs.explain();
    open();
    assert.equal(running, 2);
    await queue.waitForStarts(3);
  });
}

for (const variant of variants.filter(({ name }) => name === "etcd"))
  onVariant("queues", variant, (test) => cases(withQueues(test)));
