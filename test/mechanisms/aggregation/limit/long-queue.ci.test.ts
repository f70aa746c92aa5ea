/** Tests that a long queue of waiters takes only the capacity that it needs, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { LimitHandle } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const [onOutage, waitMs] = ["closed", Infinity] as const;
const book = (l: LimitHandle, count: number, key = ["k"], costs = 1) =>
  Promise.all(
    Array.from({ length: count }, (_, i) => l.reserve(key, { waitMs, cost: 1 + (i % costs) })),
  );

type Pod = Awaited<ReturnType<Awaited<ReturnType<typeof virtual>>["another"]>>;

/** Makes the backend work through one request at a time, and take `stepMs` for each step. */
function slowDown(pod: Pod, stepMs: number): void {
  const { keyspace } = pod.q.commitment;
  const run = keyspace.run.bind(keyspace);
  let busy: Promise<unknown> = Promise.resolve();
  keyspace.run = async (procedure, steps, call) => {
    await (busy = busy.then(() => pod.sleep(Array.isArray(steps) ? stepMs * steps.length : 0)));
    return run(procedure, steps, call);
  };
}

for (const costs of [1, 3])
  test(`[LIM-4] a higher rate applies behind a long queue with costs up to ${costs}`, async () => {
    await using world = await virtual();
    await book(world.q.limit("l", { rate: "1/s", burst: 5, onOutage }), 200, ["k"], costs);
    await world.clock.advance(120_000);
    const raised = world.q.limit("l", { rate: "5/s", onOutage });
    let admitted = 0;
    for (let i = 0; i < 300; i++) {
      await world.clock.advance(100);
      if ((await raised.allow("k")).ok) admitted++;
    }
    // The waiters use 30 of the 150 tokens.
    assert.ok(Math.abs(admitted - 120) <= 5, `${admitted} calls`);
  });

test("[LIM-5] a turn far back in a queue is free as soon as it is cancelled", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "7/s", onOutage });
  const turn = (await book(l, 300))[250];
  assert.ok(turn?.ok && (await turn.cancel()).ok);
  const [next] = await book(l, 1);
  assert.equal(next?.ok && next.delayMs, turn.delayMs);
});

test("[LIM-21] the full queue of one key is small, and leaves room in its group", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "7/s", within: { rate: "100/s" }, onOutage });
  await book(l, 10_000, ["acme", "ann"]);
  await assert.rejects(book(l, 20, ["acme", "ann"]), { code: "TOO_LARGE" });
  const range = { kind: "range", key: utf8("l/l/T"), end: utf8("l/l/u") } as const;
  for (const { value } of (await world.q.commitment.keyspace.call(range)).kvs)
    assert.ok(value.length < 2_000, `${value.length} bytes`);
  await world.clock.advance(10);
  assert.ok((await book(l, 30, ["acme", "bob"])).every(({ ok }) => ok));
});

for (const algorithm of ["token-bucket", "sliding-log"] as const)
  test(`[LIM-7] a closing connection refunds 300 waits to a slow backend: ${algorithm}`, async () => {
    await using world = await virtual();
    const pod = await world.another("pod");
    const options = { rate: "1/h", algorithm, onOutage } as const;
    const waits = Array.from({ length: 300 }, () => pod.q.limit("l", options).wait("k"));
    const ended = Promise.allSettled(waits);
    await world.clock.advance(100);
    slowDown(pod, 100);
    await world.clock.runUntil(Promise.all([ended, pod.q.close()]));
    assert.ok((await world.q.limit("l", options).get("k")).resetMs <= 3_600_000);
  });

test("[LIM-7] waits that give up one after another do not lower the rate", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "10/s", onOutage });
  const waits: AbortController[] = [];
  let admitted = 0;
  // For a minute, 15 waits a second arrive. Each gives up after 5 s.
  for (let at = 0; at < 15 * 60; at++) {
    const stop = new AbortController();
    waits.push(stop);
    waits[at - 15 * 5]?.abort();
    l.wait("k", { signal: stop.signal }).then(
      () => admitted++,
      () => {},
    );
    await world.clock.advance(1_000 / 15);
  }
  assert.ok(admitted >= 590, `${admitted} calls`);
  for (const each of waits) each.abort();
  await world.clock.advance(200);
  assert.ok((await l.allow("k")).ok);
});
