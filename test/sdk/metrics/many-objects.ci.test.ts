/** Tests that the cost of a scrape and its number of series do not grow with the store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { collectMetrics } from "../../../src/sdk/metrics/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { sumOf, valueOf, valuesOf } from "./samples.ts";

const MANY = 5_000;

test("[MON-3] 5,000 locks and 5,000 queues all count, with bounded scrapes and few series", async () => {
  await using made = await virtual();
  const { q, clock } = made;
  const numbers = Array.from({ length: MANY }, (_, at) => at);
  await Promise.all(numbers.map((at) => q.lock(`order-${at}`).lease({ ttlMs: 3_600_000 })));
  await Promise.all(numbers.map((at) => q.queue(`queue-${at}`).add(1, { delayMs: 3_600_000 })));
  await q.queue("the last").add(1);
  await q.outbox("hooks").publish(1);

  let requests = 0;
  const { keyspace } = q.commitment;
  const counting: Keyspace = {
    ...keyspace,
    call: (...args) => (requests++, keyspace.call(...args)),
    run: (...args) => (requests++, keyspace.run(...args)),
  };
  using metrics = collectMetrics({
    objects: { commitment: { ...q.commitment, keyspace: counting } },
  });
  let text = "";
  for (let scrapes = 1; sumOf(text, "quorate_objects{") < 2 * MANY + 2; scrapes++) {
    assert.ok(scrapes <= 25, "the passes do not end");
    await clock.advance(15_000);
    requests = 0;
    text = await metrics.text();
    assert.ok(requests <= 1_500, `${requests} requests in one scrape`);
    assert.equal(
      sumOf(text, 'quorate_objects{kind="outbox"'),
      1,
      "a large kind delays a small one",
    );
  }
  assert.equal(sumOf(text, 'quorate_holders{kind="lock"'), MANY);
  assert.equal(valueOf(text, 'quorate_objects{kind="queue",name="(other)"}'), MANY - 50);
  assert.equal(valueOf(text, 'quorate_objects_in_trouble{kind="queue",name="the last"}'), 1);
  const series = valuesOf(text, "quorate_").length;
  assert.ok(series < 1_000, `${series} series`);
});
