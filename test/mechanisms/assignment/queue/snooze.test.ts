/** Snoozes and their pauses, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, Snooze } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { checkQueue, readQueue } from "./invariants.ts";

const MINUTE_MS = 60_000;

test("[WRK-34] a snooze uses no attempt, and is no error", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("sync", { keepResultMs: MINUTE_MS, retry: { attempts: 1 } });
  const [seen, errors] = [new Array<unknown>(), new Array<unknown>()];
  Object.assign(q.commitment, { logger: { warn: (line: string) => errors.push(line) } });
  jobs.work(
    ({ attempt, snoozes }) => {
      seen.push([attempt, snoozes]);
      if (snoozes < 7) throw new Snooze({ delayMs: 1_000, reason: "429" });
      return "sent";
    },
    { onError: (error) => errors.push(error) },
  );
  await jobs.add(1, { id: "a" });
  await clock.advance(1_500);
  const { state, attempts, snoozes, snoozed, error } = (await jobs.get("a")) ?? assert.fail();
  assert.deepEqual(
    [state, attempts, snoozes, snoozed?.reason, error],
    ["delayed", 0, 2, "429", undefined],
  );
  assert.deepEqual(await clock.runUntil(jobs.result("a")), { ok: true, value: "sent" });
  assert.deepEqual(
    seen,
    upTo(8).map((n) => [1, n]),
  );
  assert.deepEqual(errors, []);
  assert.deepEqual(
    (await jobs.stats()).map(({ done, failed }) => [done, failed]),
    [[1, 0]],
  );
  await checkQueue(q, "sync");
});

test("[WRK-34] a batch, a relay and a scheduled run can snooze", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [once, calls] = [{ retry: { attempts: 1 } }, new Array<string>()];
  const call = (name: string): void => {
    calls.push(name);
    if (calls.filter((each) => each === name).length < 3) throw new Snooze({ delayMs: 10_000 });
  };
  q.queue("batch", once).workBatches(() => call("batch"), { size: 5 });
  q.outbox("mail", once).relay(() => call("relay"));
  q.schedule("report", { delayMs: 1, ...once }).work(() => call("schedule"));
  await q.queue("batch", once).addMany([{ payload: 1 }, { payload: 2 }]);
  await q.outbox("mail", once).publish(1);
  await clock.advance(9_000);
  assert.equal(calls.length, 3);
  await clock.advance(MINUTE_MS);
  assert.equal(calls.length, 9);
  assert.equal((await q.queue("batch").explain()).failed, 0);
  assert.equal((await q.outbox("mail").explain()).failed, 0);
  assert.equal((await q.schedule("report").explain()).last?.ok, true);
});

test("[WRK-34] invalid options of a snooze are refused by name", () => {
  assert.throws(() => new Snooze({}), { code: "INVALID", message: /no time/ });
  assert.throws(() => new Snooze({ delayMs: Number("soon") }), { message: /delayMs is NaN/ });
  assert.throws(() => new Snooze({ delayMs: 1, pause: "all" as never }), { message: /pause/ });
  assert.throws(() => new Snooze({ delay: 1 } as never), { message: /delay/ });
});

test("[QUE-131] after Retry-After: 60, only the calls under way reach the provider in that minute", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await q.queue("model").addMany(upTo(1_000).map((payload) => ({ payload })));
  const calls: number[] = [];
  for (const name of ["a", "b"])
    (await world.another(name)).q.queue<number>("model").work(
      async ({ payload }) => {
        const isRefused = clock.elapsedMs < MINUTE_MS;
        calls.push(payload);
        await clock.sleep(200);
        if (isRefused) throw new Snooze({ delayMs: MINUTE_MS, pause: "queue", reason: "429" });
      },
      { concurrency: 4 },
    );
  await clock.advance(MINUTE_MS - 1_000);
  assert.deepEqual(calls, upTo(8));
  const { pauses = [], paused, trouble, summary } = await q.queue("model").explain();
  assert.deepEqual(
    [pauses.length, pauses[0]?.reason, paused, trouble],
    [1, "429", false, undefined],
  );
  assert.match(summary, /job #\d has paused it until .*\(429\)/);
  await checkQueue(q, "model");
  await clock.advance(MINUTE_MS);
  assert.deepEqual(new Set(calls.slice(8, 16)), new Set(upTo(8)));
  assert.equal(calls.length, 1_008);
  assert.equal((await q.queue("model").explain()).pauses, undefined);
});

for (const concurrency of [1, 3])
  test(`[QUE-131] 30 webhooks outlast an outage of 30 minutes, and delay no others (${concurrency} at once)`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const definition = define.queue<{ to: string; n: number }>("hooks", {
      key: ({ to }) => to,
      perKey: { concurrency },
    });
    const hooks = q.queue(definition);
    const [arrived, waits] = [new Array<number>(), new Array<number>()];
    let probes = 0;
    hooks.work(
      ({ payload: { to, n }, addedAt }) => {
        if (to === "up") return void waits.push(Number(clock.now()) - Number(addedAt));
        if (clock.elapsedMs >= 30 * MINUTE_MS) return void arrived.push(n);
        probes++;
        throw new Snooze({ delayMs: 30_000, pause: "key" });
      },
      { concurrency: 4 },
    );
    for (const n of upTo(30)) {
      await hooks.add({ to: "down", n });
      await hooks.add({ to: "up", n });
      await clock.advance(50_000);
    }
    assert.match((await hooks.explain()).trouble ?? "", /has paused key down/);
    await checkQueue(q, "hooks");
    await clock.advance(6 * MINUTE_MS);
    assert.deepEqual(arrived, upTo(30));
    assert.ok(probes <= 60 * concurrency, `${probes} probes`);
    assert.ok(waits.length === 30 && Math.max(...waits) < 50, String(waits));
    assert.deepEqual(
      (await readQueue(q, "hooks")).filter(({ key }) => /\/[kZ]/.test(key)),
      [],
    );
  });

test("[QUE-131] [QUE-132] a pause outlasts its job, is only extended, and ends with resume", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("jobs");
  const scopes = [
    ["key", { key: "k" }],
    ["tenant", { tenant: "t" }],
    ["queue", {}],
  ] as const;
  const claim = async () => (await jobs.claim({ limit: 9, waitMs: 0 })).jobs;
  for (const [pause, scope] of scopes) {
    await jobs.addMany(upTo(2).map((payload) => ({ payload, ...scope })));
    const [first, second] = await claim();
    await jobs.snooze(first?.claimId ?? "", { delayMs: MINUTE_MS, pause });
    if (second) await jobs.fail(second.claimId, new Snooze({ delayMs: 10, pause }));
    await jobs.cancel(first?.id ?? "");
    await clock.advance(5_000);
    assert.deepEqual(await claim(), [], pause);
    const [{ id, tenant, key } = assert.fail()] = (await jobs.explain()).pauses ?? [];
    assert.deepEqual(
      { id, tenant, key },
      { id: first?.id, tenant: undefined, key: undefined, ...scope },
    );
    await checkQueue(q, "jobs");
    assert.deepEqual(await jobs.resume(scope), { ok: true, duplicate: false });
    const [next] = await claim();
    assert.equal(next?.payload, 1);
    await jobs.complete(next.claimId);
  }
});

test("[QUE-132] a snooze does not end an operator's pause, and a deletion ends its own", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("jobs");
  const snooze = async (pause: "queue" | "key", before?: () => Promise<unknown>) => {
    await jobs.add(1, { key: pause });
    const [job] = (await jobs.claim({ waitMs: 0 })).jobs;
    await before?.();
    await jobs.snooze(job?.claimId ?? "", { delayMs: 1_000, pause });
  };
  await snooze("queue", () => jobs.pause());
  await clock.advance(5_000);
  assert.equal((await jobs.explain()).paused, true);
  await jobs.delete();
  await snooze("queue");
  assert.deepEqual(await jobs.pause(), { ok: true, duplicate: false });
  await clock.advance(5_000);
  assert.equal((await jobs.explain()).paused, true);
  await jobs.delete();
  await snooze("key");
  await snooze("queue");
  await jobs.delete();
  assert.deepEqual(
    (await readQueue(q, "jobs")).map(({ key }) => key),
    ["q/jobs/nb"],
  );
});

test("[QUE-134] work that keeps snoozing becomes slow trouble", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("poll");
  jobs.work(() => {
    throw new Snooze({ delayMs: MINUTE_MS, reason: "not ready" });
  });
  await jobs.add(1);
  await clock.advance(14.5 * MINUTE_MS);
  assert.equal((await jobs.explain()).trouble, undefined);
  await clock.advance(MINUTE_MS);
  assert.match((await jobs.explain()).trouble ?? "", /waits 16 min after 16 snoozes \(not ready\)/);
  await checkQueue(q, "poll");
});

test("[CON-19] a consumer's snooze holds its partition, and uses no attempt", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  for (const size of [1, 3]) {
    const topic = q.topic<number>(`events-${size}`, {
      partitions: 1,
      retry: { attempts: 1 },
      onFailure: "dead-letter",
    });
    for (const n of upTo(3)) await topic.publish(n);
    const [handled, until] = [new Array<number>(), clock.elapsedMs + MINUTE_MS];
    const handle = async ({ payload }: { payload: number }): Promise<void> => {
      if (payload >= 1 && clock.elapsedMs < until)
        throw new Snooze({ delayMs: 7_000, reason: "429" });
      await Promise.resolve(handled.push(payload));
    };
    const options = { group: "g", from: "beginning", onError: () => assert.fail() } as const;
    if (size === 1) topic.work(handle, options);
    else topic.workBatches((events) => events.map(handle), { ...options, size });
    await clock.advance(30_000);
    const { failing } = (await topic.explain()).groups[0]?.partitions[0] ?? {};
    assert.deepEqual([handled, failing?.state, failing?.error], [[0], "snoozed", "429"]);
    await clock.advance(MINUTE_MS);
    assert.deepEqual(handled, [0, 1, 2]);
    assert.equal((await topic.explain()).groups[0]?.deadLetters, 0);
  }
});
