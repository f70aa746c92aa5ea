/** Tests the stored counts, the last ends and `dueAt` in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { Keyspace } from "../../../../src/contract/keyspace.ts";
import { dropHistory } from "../../../../src/contract/object-history.ts";
import { define, type Primitives, type QueueHandle, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { fill, isQuota, withSmallStore } from "../../../store/capacity/small-store.ts";
import { upTo } from "../../../support/shorthands.ts";
import { totalOf } from "../../swarm/counts.ts";
import { HOUR_MS } from "./fixture.ts";
import { readQueue } from "./invariants.ts";

const MINUTE_MS = 60_000;

/** Claims the next job, and returns the id of its claim. */
async function claim(jobs: QueueHandle): Promise<string> {
  return (await jobs.claim({ waitMs: 0 })).jobs[0]?.claimId ?? assert.fail("no job is ready");
}

async function historyOf(q: Primitives, name = "jobs") {
  return (await readQueue(q, name)).filter(({ key }) => key.startsWith(`q/${name}/H`));
}

async function bytesOf(q: Primitives): Promise<number> {
  return (await historyOf(q)).reduce((sum, { value }) => sum + value.length, 0);
}

test("[HIS-5] a job waits from the end of its delay, its backoff, its child or its failure", async () => {
  await using world = await virtual();
  const [{ clock }, jobs] = [world, world.q.queue("jobs", { retry: { attempts: 2 } })];
  const startAfter = async (ms: number): Promise<string> => {
    await clock.advance(ms + 1_000);
    const { oldest } = await jobs.explain();
    assert.equal(world.q.commitment.clock.wallMs() - Number(oldest?.dueAt), 1_000);
    const claimId = await claim(jobs);
    await clock.advance(300);
    return claimId;
  };
  await jobs.add(0, { children: [{ payload: 1, delayMs: 20_000 }] });
  await jobs.complete(await startAfter(20_000));
  await jobs.fail(await startAfter(0), "again", { delayMs: 5_000 });
  await jobs.fail(await startAfter(5_000), "for good");
  await clock.advance(MINUTE_MS);
  await jobs.retry("#1");
  await jobs.complete(await startAfter(0));
  const { waitedMs, workedMs } = totalOf(await jobs.stats());
  assert.deepEqual([waitedMs, workedMs], [4_000, 1_200]);
  const ends = await jobs.lastEnded();
  assert.deepEqual(
    ends.map(({ startedAt, endedAt }) => Number(endedAt) - Number(startedAt)),
    [300, 300, 300],
  );
});

test("[HIS-1] the jobs of a schedule and of onSuccess count in their own minute, in each queue", async () => {
  await using world = await virtual();
  const [{ q, clock }, names] = [world, upTo(8).map((at) => `next${at}`)];
  q.queue("jobs").work(({ onSuccess }) =>
    Promise.all(names.map((name) => onSuccess.add(name, 0))).then(() => {}),
  );
  await q.schedule("each", { everyMs: 3 * MINUTE_MS }).addTo("jobs", 0);
  await clock.advance(75 * MINUTE_MS + 1_000);
  for (const name of ["jobs", ...names]) {
    const added = (await q.queue(name).stats()).map((period) => period.added);
    assert.deepEqual(
      added,
      upTo(25).map(() => 1),
    );
    assert.equal(totalOf(await q.queue(name).stats({ by: "hour" })).added, 25);
  }
});

test("[HIS-9] explain has the recent rates, and the time that the backlog needs", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  await jobs.addMany(upTo(60).map((payload) => ({ payload })));
  assert.equal((await jobs.explain()).activity?.etaMs, undefined);
  for (const _ of upTo(30)) {
    await jobs.complete(await claim(jobs));
    await world.clock.advance(20_000);
  }
  const { addedPerMin, endedPerMin = 0, etaMs = 0 } = (await jobs.explain()).activity ?? {};
  assert.deepEqual(
    [addedPerMin, endedPerMin, etaMs / MINUTE_MS].map(Number).map(Math.round),
    [0, 3, 10],
  );
  await world.clock.advance(31 * MINUTE_MS);
  assert.equal((await jobs.explain()).activity, undefined);
});

test("[HIS-4] the last ends are the newest 50, and fewer if they are large", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  for (const at of upTo(70)) {
    await jobs.add(0);
    await jobs.complete(await claim(jobs));
    const ids = (await jobs.lastEnded()).map(({ id }) => id);
    assert.deepEqual(
      ids,
      upTo(Math.min(50, at + 1)).map((back) => `#${at + 1 - back}`),
    );
  }
  for (const at of upTo(52))
    await jobs.cancel((await jobs.add(0, { id: `${at}`.padEnd(500) })).id, {
      reason: "€".repeat(900),
    });
  assert.equal((await jobs.lastEnded())[0]?.error, `${"€".repeat(100)}…${"€".repeat(99)}`);
  assert.ok((await bytesOf(world.q)) < 33_000);
});

test("[HIS-6] the history is level after 30 days, and an idle queue leaves it alone", async () => {
  await using world = await virtual();
  const [{ q, clock }, jobs, sizes] = [world, world.q.queue("jobs"), new Array<number>()];
  for (const _day of upTo(30)) {
    for (const _ of upTo(6)) {
      await clock.advance(4 * HOUR_MS);
      await jobs.add(0, { id: "a" });
      await jobs.complete(await claim(jobs));
    }
    sizes.push(await bytesOf(q));
  }
  assert.ok(Math.max(...sizes.slice(20)) <= 1.05 * Math.max(...sizes.slice(10, 20)), sizes.join());
  assert.equal(totalOf(await jobs.stats()).done, 2);
  assert.equal(totalOf(await jobs.stats({ by: "hour" })).done, 42);

  const [before, stop] = [await historyOf(q), new AbortController()];
  jobs.work(() => {}, { signal: stop.signal });
  await clock.advance(5 * MINUTE_MS);
  assert.deepEqual(await historyOf(q), before);
  stop.abort();
  await clock.advance(5 * MINUTE_MS);
  const revision = async () =>
    (await q.commitment.keyspace.call({ kind: "range", key: utf8("a") })).revision;
  const last = await revision();
  await clock.advance(8 * 24 * HOUR_MS);
  assert.deepEqual([await jobs.stats({ by: "hour" }), await revision()], [[], last]);
});

test("[HIS-7] a damaged history stops no job", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  for (const part of ["cp", "cw", "ew", ...upTo(8).map((slot) => `m${slot}`)])
    await world.q.kv.put(`q/jobs/H${part}`, "1 -2 NaN\n\t[{\n1e99");
  await jobs.add(0);
  await jobs.complete(await claim(jobs));
  assert.deepEqual([totalOf(await jobs.stats()).done, (await jobs.lastEnded()).length], [1, 1]);
});

test("[HIS-8] a nearly full store drops the history, and counts again when it has room", () =>
  withSmallStore(1 << 20, async ({ connect, clock }) => {
    const { q } = await connect();
    const [acme, stop] = [q.namespace("acme"), new AbortController()];
    const { signal } = stop;
    const [idle, hooks] = [acme.queue("idle"), q.outbox("hooks")];
    const [orders, report] = [q.topic("orders"), q.schedule("report", { everyMs: MINUTE_MS })];
    const Trip = define.saga("trip");
    const workers = [
      idle.work(() => {}, { signal }),
      hooks.relay(() => {}, { signal }),
      orders.work(() => {}, { group: "billing", signal }),
      report.work(() => {}, { signal }),
      q.saga(Trip).work(steps(Trip).step("book", { run: () => {} }), { signal }),
    ];
    for (const _ of upTo(3)) {
      await idle.addMany(upTo(14).map((payload) => ({ payload })));
      await Promise.all([hooks.publish(0), orders.publish(0), q.saga(Trip).start(0)]);
      await clock.sleep(MINUTE_MS);
    }
    stop.abort();
    await Promise.all(workers.map(({ done }) => done));
    // The search must pass large objects, and keys of kinds that have no history.
    await q.queue("backlog").addMany(upTo(200).map((payload) => ({ payload })));
    const alike = ["q/idle/Hello", "t/orders/notes/c1", "mine/idle/Hcp", "ns/Hcp"];
    for (const key of [...alike, ...upTo(200).map((at) => `a/${at}`)]) await q.kv.put(key, "");
    const lengths = async (): Promise<number[]> => {
      const counted = [idle, hooks, q.saga(Trip), q.queue("backlog")];
      const all = (["minute", "hour"] as const).flatMap((by) => [
        ...counted.map((each) => each.stats({ by })),
        orders.stats({ by, group: "billing" }),
      ]);
      const lists = await Promise.all([...all, idle.lastEnded(), report.lastEnded()]);
      return lists.map(({ length }) => length);
    };
    assert.ok(!(await lengths()).includes(0));

    await fill(() => q.queue("jobs").add("x".repeat(5_000)), 1);
    await clock.sleep(200);
    assert.deepEqual(new Set(await lengths()), new Set([0]));
    assert.deepEqual(await historyOf(q), []);
    for (const key of alike) assert.ok(await q.kv.get(key), key);
    await q.queue("jobs").delete();
    await idle.add(0);
    assert.equal(totalOf(await idle.stats()).added, 1);
  }));

test("[HIS-8] a drop passes over the keys that sort before the history of an object", async () => {
  await using world = await virtual();
  const { q } = world;
  await Promise.all(upTo(600).map((at) => q.kv.put(`q/jobs/F${at}`, "")));
  await q.kv.put("q/jobs/Hcp", "");
  let pages = 0;
  const call: Keyspace["call"] = (request, options) => {
    if (request.kind === "range") pages++;
    return q.commitment.keyspace.call(request, options);
  };
  await dropHistory({ call });
  assert.equal(await q.kv.get("q/jobs/Hcp"), undefined);
  assert.equal(pages, 2);
});

test("[HIS-8] a large write that is refused before room is scarce drops the history too", () =>
  withSmallStore(1 << 20, async ({ connect, clock }) => {
    const { q } = await connect();
    await q.queue("idle").add(0);
    await q.kv.put("padding", "x".repeat(700_000));
    await assert.rejects(q.queue("jobs").add("x".repeat(250_000)), isQuota);
    await clock.sleep(200);
    assert.deepEqual(await historyOf(q, "idle"), []);
  }));
