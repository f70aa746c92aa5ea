/** Tests in virtual time that the default leases outlast a burst of calls on a storage of your own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { openStorage } from "../../src/backends/storage/keyspace.ts";
import type { Storage } from "../../src/backends/storage/port.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { counter } from "../../src/mechanisms/aggregation/counter/counter.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { openSession } from "../../src/mechanisms/membership/session/session.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { memoryStorage } from "../support/memory-storage.ts";
import { leaveWaiting } from "../support/shorthands.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const WORK_MS = 90_000;

async function holdSession({ commitment }: OnCommitment): Promise<AbortSignal> {
  const { keyspace, clock, entropy } = commitment;
  return (await openSession(keyspace, clock, { ttlMs: 10_000, entropy })).signal;
}

function holdKey(on: OnCommitment, { clock }: Virtual, key = "k", claimMs?: number) {
  return new Promise<AbortSignal>((resolve) => {
    const keys = once(on, "o", { ...ONCE, claimMs });
    leaveWaiting(keys.run(key, ({ signal }) => (resolve(signal), clock.sleep(WORK_MS))));
  });
}

/** Returns a function that connects to a storage whose statements each take `statementMs`. */
function slowStorage(
  world: Virtual,
  options: { statementMs?: number; losesReply?: () => boolean; waitMs?: () => number } = {},
) {
  const { losesReply = () => false, waitMs = () => 0 } = options;
  const statement = () => world.clock.sleep(options.statementMs ?? 2);
  const [{ clock }, { commitment }] = [world, world.q];
  const storage = memoryStorage({ isSynchronous: true });
  const transaction: Storage["transaction"] = async (work) => {
    const ms = waitMs();
    if (ms > 0) await clock.sleep(ms);
    return await storage
      .transaction((tx) =>
        work({
          nowMs: commitment.clock.wallMs(),
          range: (...all) => statement().then(() => tx.range(...all)),
          put: (...all) => statement().then(() => tx.put(...all)),
          delete: (key) => statement().then(() => tx.delete(key)),
        }),
      )
      .then((result) => (losesReply() ? new Promise<never>(() => {}) : result));
  };
  return async (): Promise<OnCommitment> => {
    const keyspace = await clock.runUntil(openStorage({ ...storage, transaction }, commitment));
    return { commitment: { ...commitment, keyspace } };
  };
}

test("[OWN-7] a burst on a slow storage costs no lease, and each accepted job runs once", async () => {
  await using world = await virtual();
  const [{ clock }, open] = [world, slowStorage(world)];
  const [signals, added, ran]: [AbortSignal[], unknown[], unknown[]] = [[], [], []];
  for (const key of ["a", "b", "c"]) {
    const on = await open();
    signals.push(
      ...(await clock.runUntil(Promise.all([holdSession(on), holdKey(on, world, key)]))),
    );
    queue(on, "q").work(({ payload }) => void ran.push(payload), { concurrency: 50 });
  }
  const producer = queue(await open(), "q");
  for (let at = 0; at < 100; at++) leaveWaiting(producer.add(at).then(() => added.push(at)));
  await clock.advance(40_000);
  assert.deepEqual(
    signals.filter(({ aborted }) => aborted),
    [],
  );
  assert.ok(added.length > 5);
  assert.deepEqual(
    added.filter((each) => !ran.includes(each)),
    [],
  );
  assert.equal(new Set(ran).size, ran.length);
});

for (const [statementMs, clients, callers] of [
  [2, 1, 400],
  [2, 16, 30],
] as const)
  test(`[OWN-7] calls in many namespaces cost no lease (${clients} × ${callers} callers, ${statementMs} ms a statement)`, async () => {
    await using world = await virtual();
    const [{ clock }, open] = [world, slowStorage(world, { statementMs })];
    const [connections, signals]: [OnCommitment[], AbortSignal[]] = [[], []];
    while (connections.length < clients) {
      const on = await open();
      const key = `k${connections.push(on)}`;
      signals.push(
        ...(await clock.runUntil(Promise.all([holdSession(on), holdKey(on, world, key)]))),
      );
    }
    let [begun, ended] = [0, 0];
    const endsAt = clock.elapsedMs + 30_000;
    const keepCalling = async (call: () => Promise<unknown>): Promise<void> => {
      while (clock.elapsedMs < endsAt)
        await call().then(
          () => ended++,
          () => clock.sleep(1),
        );
    };
    for (const on of connections) {
      // These calls share their queue with the renewals of the held key.
      void keepCalling(() => once(on, "o", ONCE).run(`short ${begun++}`, () => {}));
      for (let at = 0; at < callers; at++) {
        const jobs = queue({ commitment: { ...on.commitment, prefix: utf8(`n${at}/`) } }, "q");
        void keepCalling(() => jobs.add(at));
      }
    }
    await clock.advance(40_000);
    assert.equal(signals.filter(({ aborted }) => aborted).length, 0);
    assert.ok(ended >= 20, `${ended} have ended`);
  });

test("[OWN-7] a busy worker leaves time for the other calls of its connection", async () => {
  await using world = await virtual();
  const speed = { statementMs: 0 };
  const [{ clock }, open] = [world, slowStorage(world, speed)];
  const on = await open();
  const [jobs, calls]: [ReturnType<typeof queue>, Promise<unknown>[]] = [queue(on, "q"), []];
  await clock.runUntil(jobs.addMany(Array.from({ length: 1_000 }, (_, payload) => ({ payload }))));
  speed.statementMs = 2;
  let done = 0;
  jobs.work(() => void done++, { concurrency: 50 });
  for (let at = 0; at < 40; at++) {
    calls.push(jobs.add(at), counter(on, "n").add(1));
    await clock.advance(500);
  }
  await clock.runUntil(Promise.all(calls));
  assert.ok(done > 40 && done < 1_000, `${done} are done`);
});

for (const load of ["workers", "extensions"])
  test(`[OWN-7] ${load} in many namespaces do not starve the other calls`, async () => {
    await using world = await virtual();
    const speed = { statementMs: 0 };
    const [{ clock }, open] = [world, slowStorage(world, speed)];
    const on = await open();
    const queues = Array.from({ length: 12 }, (_, at) =>
      queue({ commitment: { ...on.commitment, prefix: utf8(`n${at}/`) } }, "q"),
    );
    const backlog = Array.from({ length: 200 }, (_, payload) => ({ payload }));
    await clock.runUntil(Promise.all(queues.map((jobs) => jobs.addMany(backlog))));
    speed.statementMs = 2;
    const keepExtending = async (jobs: (typeof queues)[number]): Promise<void> => {
      const claimId = (await jobs.claim()).jobs[0]?.claimId ?? "";
      for (let progress = 0; clock.elapsedMs < 20_000; progress++)
        await jobs.extend(claimId, { progress });
    };
    for (const jobs of queues)
      if (load === "workers") jobs.work(() => {}, { concurrency: 20 });
      else leaveWaiting(keepExtending(jobs));
    await clock.advance(3_000);
    await clock.runUntil(Promise.all([queue(on, "other").add(1), counter(on, "n").add(1)]));
  });

test("[OWN-7] a write without a reply does not block the later writes", async () => {
  await using world = await virtual();
  let losses = 0;
  const [{ clock }, open] = [world, slowStorage(world, { losesReply: () => losses-- > 0 })];
  const on = await open();
  losses = 1;
  await assert.rejects(clock.runUntil(counter(on, "n").add(1)), { outcome: "indefinite" });
  await clock.runUntil(counter(on, "n").add(1));
});

test("[OWN-7] a renewal without a reply is repeated in time", async () => {
  await using world = await virtual();
  let toLose = 0;
  const on = await slowStorage(world, { losesReply: () => toLose-- > 0 })();
  const signal = await world.clock.runUntil(holdKey(on, world, "k", 10_000));
  toLose = 1;
  await world.clock.advance(20_000);
  assert.deepEqual([toLose < 0, signal.aborted], [true, false]);
});

test("[OWN-7] a single stall of the storage delays a backlog only briefly", async () => {
  await using world = await virtual();
  const [{ clock }, delays] = [world, [] as number[]];
  const jobs = queue(
    await slowStorage(world, { statementMs: 2, waitMs: () => delays.pop() ?? 0 })(),
    "q",
  );
  await clock.runUntil(jobs.add(0));
  delays.push(2_000);
  await clock.runUntil(Promise.all(Array.from({ length: 30 }, (_, at) => jobs.add(at))));
  assert.ok(clock.elapsedMs < 4_000, `${clock.elapsedMs} ms`);
});

test("[OWN-7] calls on one key share their commits", async () => {
  await using world = await virtual();
  const count = counter(await slowStorage(world)(), "n");
  await world.clock.runUntil(Promise.all(Array.from({ length: 500 }, () => count.add(1))));
  assert.ok(world.clock.elapsedMs < 2_000);
});

for (const [statementMs, clients, calls] of [
  [1, 4, 1_200],
  [2, 16, 640],
] as const)
  test(`[OWN-7] ${calls} long calls of ${clients} clients lose no claim at ${statementMs} ms a statement`, async () => {
    await using world = await virtual();
    const [{ clock }, open] = [world, slowStorage(world, { statementMs })];
    const connections: OnCommitment[] = [];
    while (connections.length < clients) connections.push(await open());
    const signals: AbortSignal[] = [];
    for (const [client, on] of connections.entries())
      for (let at = client; at < calls; at += clients)
        void holdKey(on, world, `k${at}`).then((signal) => signals.push(signal));
    await clock.advance(25_000);
    assert.ok(signals.length >= calls / 4, `${signals.length} have begun`);
    assert.equal(signals.filter(({ aborted }) => aborted).length, 0);
  });
