/** Tests the metrics of objects on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import { collectMetrics } from "../../../src/sdk/metrics/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { valueOf, valuesOf } from "./samples.ts";

/** Returns `on` with a keyspace whose plain requests go through `call`. */
function intercepted({ commitment }: OnCommitment, call: Keyspace["call"]): OnCommitment {
  return { commitment: { ...commitment, keyspace: { ...commitment.keyspace, call } } };
}

test("[MON-1] depth, age, failures, holders and waiters are exported, and nothing is written", async () => {
  await using made = await virtual();
  const { q, clock } = made;
  const emails = q.queue("emails", { retry: { attempts: 1 } });
  await emails.add("bad");
  const stop = new AbortController();
  const work = emails.work(
    () => {
      stop.abort();
      throw new Error("no");
    },
    { signal: stop.signal },
  );
  await clock.runUntil(work.done);
  await emails.add("first");
  await q.lock(["orders", 1]).acquire();
  await clock.advance(20_000);
  await q.namespace("acme").namespace("eu").queue("emails").add("second");
  await emails.add("later", { delayMs: 3_600_000 });
  await q.lock(["orders", 2]).acquire();
  q.lock(["orders", 1])
    .acquire()
    .catch(() => {});
  await clock.advance(10_000);

  using metrics = collectMetrics({ objects: q });
  const revision = async (): Promise<number> =>
    (await q.commitment.keyspace.call({ kind: "status" })).revision;
  const [before, text] = [await revision(), await metrics.text()];
  assert.equal(await revision(), before);
  const [queue, lock] = ['kind="queue",name="emails"', 'kind="lock",name="orders/*"'];
  const expected = {
    [`quorate_objects{${queue}}`]: 2,
    [`quorate_objects_in_trouble{${queue}}`]: 2,
    [`quorate_jobs{${queue},state="ready"}`]: 2,
    [`quorate_jobs{${queue},state="delayed"}`]: 1,
    [`quorate_jobs{${queue},state="failed"}`]: 1,
    [`quorate_oldest_job_age_seconds{${queue}}`]: 30,
    [`quorate_workers{${queue}}`]: 0,
    [`quorate_objects_in_trouble{${lock}}`]: 0,
    [`quorate_holders{${lock}}`]: 2,
    [`quorate_waiters{${lock}}`]: 1,
    [`quorate_longest_hold_seconds{${lock}}`]: 30,
    [`quorate_longest_wait_seconds{${lock}}`]: 10,
  };
  const found = Object.keys(expected).map((each) => [each, Math.round(valueOf(text, each) ?? NaN)]);
  assert.deepEqual(Object.fromEntries(found), expected);

  using inside = collectMetrics({ objects: q.namespace("acme") });
  assert.deepEqual(valuesOf(await inside.text(), "quorate_objects{"), [1]);
});

test("[MON-2] names that come and go get at most 50 labels, and trouble still gets its own", async () => {
  await using made = await virtual();
  const { q, clock } = made;
  using metrics = collectMetrics({ objects: q });
  const labels = new Set<string>();
  for (let round = 0; round < 3; round++) {
    const names = Array.from({ length: 40 }, (_, at) => `order-${round}-${at}`);
    const holds = await Promise.all(names.map((name) => q.lock(name).acquire()));
    await Promise.all(names.map((name) => q.queue(name).add(1, { delayMs: 3_600_000 })));
    await clock.advance(1_000);
    const series = (await metrics.text()).matchAll(/^quorate_holders\{kind="lock",name="(.*)"/gm);
    for (const [, name = ""] of series) labels.add(name);
    await Promise.all(holds.map((held) => held.release()));
  }
  assert.equal(labels.size, 51);
  await q.queue("without a worker").add(1);
  await clock.advance(1_000);
  const text = await metrics.text();
  assert.equal(valueOf(text, 'quorate_objects{kind="queue",name="(other)"}'), 70);
  assert.equal(
    valueOf(text, 'quorate_objects_in_trouble{kind="queue",name="without a worker"}'),
    1,
  );
  assert.deepEqual(valuesOf(text, "quorate_holders{"), []);
});

test("[MON-4] if the backend fails or hangs, a scrape keeps the last values and shows their age", async () => {
  await using made = await virtual();
  const { q, clock } = made;
  const { keyspace } = q.commitment;
  let fault: (() => Promise<never>) | undefined;
  const objects = intercepted(q, (...args) => fault?.() ?? keyspace.call(...args));
  using metrics = collectMetrics({ objects });
  const scrape = async (): Promise<readonly number[]> => {
    await clock.advance(60_000);
    const text = await clock.runUntil(metrics.text());
    const ready = valueOf(text, 'quorate_jobs{kind="queue",name="a",state="ready"}') ?? NaN;
    return [ready, Math.round(valueOf(text, "quorate_objects_age_seconds") ?? NaN)];
  };
  await q.queue("a").add(1);
  assert.deepEqual(await scrape(), [1, 0]);
  await q.queue("a").add(2);
  fault = () => Promise.reject(fail("UNAVAILABLE", { object: "test", what: "down", remedy: "" }));
  assert.deepEqual(await scrape(), [1, 60]);
  fault = undefined;
  assert.deepEqual(await scrape(), [2, 0]);
  fault = () => new Promise(() => {});
  assert.deepEqual(await scrape(), [2, 63]);
});

test("[MON-3] a tenant with deep and many namespaces does not hold up another", async () => {
  await using made = await virtual();
  const { q, clock } = made;
  let deep = q.namespace("a");
  for (let depth = 2; depth <= 12; depth++) await (deep = deep.namespace("n")).queue("deep").add(1);
  for (let at = 0; at < 400; at++) await q.namespace("a").namespace(`w${at}`).queue("wide").add(1);
  using metrics = collectMetrics({ objects: q });
  let text = "";
  for (let ready = 1; ready <= 3; ready++) {
    await q.namespace("b").queue("small").add(1);
    await clock.advance(15_000);
    text = await metrics.text();
    assert.equal(valueOf(text, 'quorate_jobs{kind="queue",name="small",state="ready"}'), ready);
  }
  assert.equal(valueOf(text, 'quorate_objects{kind="queue",name="wide"}'), 400);
  assert.equal(valueOf(text, 'quorate_objects{kind="queue",name="deep"}'), 8);
});
