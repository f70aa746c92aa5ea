/** Tests in virtual time that a busy writer does not starve the optimistic commits of others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PAUSE_PREFIX } from "../../src/backends/optimistic/fairness.ts";
import { optimistic } from "../support/optimistic-keyspace.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { fail } from "../../src/base/errors.ts";
import type { Keyspace, Priority } from "../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { procedure } from "../../src/contract/procedure.ts";
import type { Request } from "../../src/contract/requests.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { leaveWaiting } from "../support/shorthands.ts";

const RUN_MS = 15_000;
const increment = procedure(
  "test/counter/increment@1",
  (tx, key: string) => tx.put(utf8(key), utf8(`${Number(tx.get(utf8(key))?.value ?? 0) + 1}`)),
  String,
);

interface Writer {
  readonly roundTripMs: number;
  /** Returns what is added to the time of one direction. */
  readonly jitterMs?: () => number;
  readonly key?: string;
  readonly timeoutMs?: number;
  readonly priority?: Priority;
  /** Changes a request before it is sent, or throws. */
  readonly send?: (request: Request) => Request;
}

/** Returns a connection with its own pump, as another process would have. */
function connectAt(
  { q, clock: time }: Virtual,
  { roundTripMs, jitterMs = () => 0, send = (request) => request }: Writer,
): OnCommitment {
  const { keyspace, clock, entropy } = q.commitment;
  const call: Keyspace["call"] = async (request) => {
    await time.sleep(roundTripMs / 2 + jitterMs());
    const response = await keyspace.call(send(request) as typeof request);
    await time.sleep(roundTripMs / 2 + jitterMs());
    return response;
  };
  const options = { clock, entropy, now: () => clock.wallMs(), isFair: true };
  const run = optimistic({ ...keyspace, call }, options);
  return {
    commitment: { ...q.commitment, keyspace: { ...keyspace, call, run } },
  };
}

/** Increments a counter without a pause. */
async function write(world: Virtual, writer: Writer) {
  const [{ key = "a", timeoutMs }, time] = [writer, world.clock];
  const { keyspace } = connectAt(world, writer).commitment;
  const seen = { done: 0, failed: 0, longestMs: 0 };
  for (let at = time.elapsedMs; at < RUN_MS; at = time.elapsedMs) {
    await keyspace.run(increment, key, { timeoutMs, priority: writer.priority }).then(
      () => seen.done++,
      () => seen.failed++,
    );
    seen.longestMs = Math.max(seen.longestMs, time.elapsedMs - at);
  }
  return seen;
}

async function race(first: Writer, ...others: Writer[]) {
  await using world = await virtual();
  const writing = Promise.all([write(world, first), ...others.map((each) => write(world, each))]);
  await world.clock.advance(2 * RUN_MS);
  const [{ keyspace }, key] = [world.q.commitment, utf8(PAUSE_PREFIX)];
  const left = await keyspace.call({ kind: "range", key, end: utf8(`${key}~`) });
  const [counter] = (await keyspace.call({ kind: "range", key: utf8("a") })).kvs;
  const all = await writing;
  return { all, first: all[0], requests: left.kvs, total: Number(counter?.value) };
}

const NEAR = { roundTripMs: 10 };

for (const roundTrips of [[40], [200], [10, 20, 20, 40, 40, 80]])
  test(`[OPT-24] writers at ${roundTrips.join(", ")} ms commit beside one at 10 ms`, async () => {
    const { all, requests, total } = await race(
      NEAR,
      ...roundTrips.map((roundTripMs) => ({ roundTripMs })),
    );
    assert.deepEqual(
      all.filter(({ failed, longestMs }) => failed > 0 || longestMs > 3_000),
      [],
    );
    assert.equal(
      total,
      all.reduce((sum, { done }) => sum + done, 0),
    );
    assert.deepEqual(requests, []);
  });

test("[OPT-24] ten busy writers pause together for a distant one", async () => {
  const { all } = await race(
    { roundTripMs: 150 },
    ...Array.from({ length: 10 }, () => ({ roundTripMs: 40 })),
  );
  assert.deepEqual(
    all.filter(({ failed }) => failed > 0),
    [],
  );
});

test("[OPT-24] [SEND-DISTANCE] two processes at 300 ms add to one queue, beside its worker", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    await using world = await virtual();
    let state = 7_919 * seed;
    const jitterMs = (): number => (state = (state * 48_271) % 0x7fff_ffff) % 20;
    const jobsAt = () =>
      queue(connectAt(world, { roundTripMs: 300, jitterMs }), "jobs", { keepResultMs: 600_000 });
    const [withWorker, other] = [jobsAt(), jobsAt()];
    const stop = new AbortController();
    withWorker.work(() => "", { concurrency: 8, signal: stop.signal });
    const adding = [withWorker, other].map(async (jobs, process) => {
      for (let count = 0; world.clock.elapsedMs < 60_000; count++)
        await jobs.add("", { id: `${process}-${count}` });
    });
    await world.clock.runUntil(Promise.all(adding));
    stop.abort();
    await world.clock.advance(30_000);
  }
});

test("[OPT-24] a writer of other keys never pauses", async () => {
  const { first } = await race({ ...NEAR, key: "b" }, NEAR, { roundTripMs: 40 });
  assert.equal(first.longestMs, 2 * NEAR.roundTripMs);
});

/** Its commits and its withdrawals all fail their conditions. */
const HOPELESS: Writer = {
  roundTripMs: 40,
  send: (request) => {
    if (request.kind !== "txn" || request.success[0]?.kind === "range") return request;
    const target = { kind: "mod", value: 1 } as const;
    return { ...request, compare: [{ key: utf8("absent"), result: "equal", target }] };
  },
};

for (const timeoutMs of [500, 10_000])
  test(`[OPT-24] a writer with a timeout of ${timeoutMs} ms keeps half of its rate beside one that never commits`, async () => {
    const { first } = await race({ ...NEAR, timeoutMs }, HOPELESS);
    const share = (first.done * NEAR.roundTripMs) / RUN_MS;
    assert.ok(
      share > 0.45 && first.longestMs > 100 && first.longestMs < 1_100,
      JSON.stringify(first),
    );
    assert.equal(first.failed, 0);
  });

test("[OPT-24] a damaged request pauses nobody", async () => {
  const send = (request: Request): Request =>
    request.kind === "put" ? { ...request, value: utf8("[7]") } : request;
  const { first } = await race(NEAR, { roundTripMs: 40, send });
  assert.deepEqual([first.failed, first.longestMs], [0, 2 * NEAR.roundTripMs]);
});

test("[OPT-24] a user who may not read the requests goes on, and stops asking", async () => {
  let denied = 0;
  const send = (request: Request): Request => {
    if (request.kind !== "range") return request;
    denied++;
    throw fail("CONFIG", { object: "etcd", what: "permission denied", remedy: "Grant it." });
  };
  const { first } = await race({ ...NEAR, send });
  assert.deepEqual([first.failed, denied], [0, 1]);
});

for (const [title, near, roundTripMs] of [
  ["renews a claim", { ...NEAR, priority: "renew" }, 40],
  ["has too little time to help", { ...NEAR, timeoutMs: 200 }, 40],
  ["could not help within a second", NEAR, 700],
] as const)
  test(`[OPT-24] a call that ${title} does not pause`, async () => {
    const { first } = await race(near, { roundTripMs });
    assert.equal(first.longestMs, 2 * NEAR.roundTripMs);
  });

test("[OPT-24] a busy worker lets a distant one claim jobs, and no job runs twice", async () => {
  await using world = await virtual();
  await world.q.queue("q").addMany(Array.from({ length: 400 }, (_, payload) => ({ payload })));
  const [near, far]: [unknown[], unknown[]] = [[], []];
  queue(connectAt(world, NEAR), "q").work(({ payload }) => void near.push(payload));
  queue(connectAt(world, { roundTripMs: 60 }), "q").work(({ payload }) => void far.push(payload));
  await world.clock.advance(RUN_MS);
  assert.ok(far.length > 1, `the distant worker ran ${far.length} jobs`);
  assert.equal(new Set([...near, ...far]).size, near.length + far.length);
});

/** Starts a distant worker with long jobs, and then lets `compete` drain the queue from nearby. */
async function workBeside(
  claimMs: number | undefined,
  far: Writer,
  compete: (near: ReturnType<typeof queue>, onJob: (job: { id: string }) => Promise<void>) => void,
) {
  await using world = await virtual();
  const [{ clock }, started, seen] = [world, new Set<string>(), { repeats: 0, aborts: 0, far: 0 }];
  const jobs = Array.from({ length: 900 }, (_, payload) => ({ payload }));
  await world.q.queue("q", { claimMs }).addMany(jobs);
  const run = async ({ id, signal }: { id: string; signal?: AbortSignal }, ms: number) => {
    if (started.has(id)) seen.repeats++;
    started.add(id);
    await clock.sleep(ms);
    if (signal?.aborted) seen.aborts++;
  };
  const distant = queue(connectAt(world, far), "q", { claimMs });
  distant.work((job) => (seen.far++, run(job, 2_000)), { concurrency: 1 });
  await clock.advance(1_500);
  compete(queue(connectAt(world, NEAR), "q", { claimMs }), (job) =>
    run(job, (started.size * 7) % 30),
  );
  await clock.advance(RUN_MS);
  assert.ok(started.size > 100 && started.size < jobs.length, "the queue stays busy");
  assert.deepEqual([seen.repeats, seen.aborts], [0, 0]);
  return seen.far;
}

for (const [claimMs, roundTripMs] of [
  [1_000, 40],
  [3_000, 100],
] as const)
  test(`[OPT-27] a worker at ${roundTripMs} ms keeps claims of ${claimMs} ms beside a busy one, and gets more jobs`, async () => {
    const count = await workBeside(claimMs, { roundTripMs }, (near, onJob) =>
      near.work(onJob, { concurrency: 2 }),
    );
    assert.ok(count > 1);
  });

test("[OPT-27] a worker whose turns always conflict keeps the claim of a running job", async () => {
  await using world = await virtual();
  let isLosing = false;
  let repeats = 0;
  // Only a renewal reads no more than the worker's own record.
  const send = (request: Request): Request =>
    isLosing && request.kind === "txn" && request.compare.length > 1
      ? (HOPELESS.send?.(request) ?? request)
      : request;
  const far = connectAt(world, { roundTripMs: 60, send });
  await queue(world.q, "q", { claimMs: 3_000 }).add(1);
  queue(far, "q", { claimMs: 3_000 }).work(() => {
    isLosing = true;
    queue(world.q, "q", { claimMs: 3_000 }).work(() => void repeats++);
    return world.clock.sleep(60_000);
  });
  await world.clock.advance(20_000);
  assert.deepEqual([isLosing, repeats], [true, 0]);
  isLosing = false;
});

test("[OPT-27] a renewal does not wait for a call that keeps conflicting", async () => {
  await using world = await virtual();
  const { keyspace } = connectAt(world, conflicting("1", Infinity)).commitment;
  await world.q.commitment.keyspace.call({ kind: "put", key: utf8("b"), value: utf8("5") });
  const shared = { ...increment, contention: () => "one queue" };
  leaveWaiting(keyspace.run(shared, "a"));
  await world.clock.advance(100);
  await world.clock.runUntil(keyspace.run(shared, "b", { priority: "renew", timeoutMs: 200 }));
});

test("[OPT-27] an extension does not wait for a turn that keeps conflicting", async () => {
  await using world = await virtual();
  const send = (request: Request): Request =>
    request.kind === "txn" && request.compare.some(({ key }) => key.includes("q/r/"))
      ? (HOPELESS.send?.(request) ?? request)
      : request;
  const [{ clock }, far] = [world, queue(connectAt(world, { roundTripMs: 100, send }), "q")];
  await world.q.queue("q").addMany([{ payload: 1 }, { payload: 2 }]);
  const [job] = (await clock.runUntil(queue(connectAt(world, NEAR), "q").claim())).jobs;
  far.work(() => {});
  await clock.advance(1_000);
  assert.equal((await clock.runUntil(far.extend(job?.claimId ?? "", { timeoutMs: 600 }))).ok, true);
});

/** Lets the commits that write `text` conflict, `times` times in all. */
function conflicting(text: string, times: number): Writer {
  const send = (request: Request): Request =>
    request.kind === "txn" &&
    request.success.some((each) => each.kind === "put" && each.value.includes(text)) &&
    times-- > 0
      ? (HOPELESS.send?.(request) ?? request)
      : request;
  return { roundTripMs: 60, send };
}

for (const outcome of ["complete", "fail", "release"] as const)
  test(`[QUE-111] ${outcome} does not pass the earlier extensions of its claim`, async () => {
    await using world = await virtual();
    const [{ clock }, on] = [world, connectAt(world, conflicting("first", 2))];
    const far = () => queue(on, "q", { keepResultMs: 600_000 });
    await clock.runUntil(far().add(1, { id: "a" }));
    const claimId = (await clock.runUntil(far().claim())).jobs[0]?.claimId ?? "";
    const results = await clock.runUntil(
      Promise.all([
        far().extend(claimId, { logs: ["first"] }),
        far().extend(claimId, { logs: ["second"] }),
        outcome === "fail" ? far().fail(claimId, "no") : far()[outcome](claimId),
      ]),
    );
    assert.deepEqual(
      results.map(({ ok }) => ok),
      [true, true, true],
    );
    assert.match(JSON.stringify(await world.q.queue("q").get("a")), /first.*second/);
  });

test("[QUE-111] an extension that keeps conflicting delays an outcome only briefly", async () => {
  await using world = await virtual();
  const [{ clock }, far] = [world, queue(connectAt(world, conflicting("stuck", Infinity)), "q")];
  await world.q.queue("q").add(1);
  const claimId = (await clock.runUntil(far.claim())).jobs[0]?.claimId ?? "";
  leaveWaiting(far.extend(claimId, { logs: ["stuck"] }));
  const aborting = new AbortController();
  const aborted = assert.rejects(far.release(claimId, { signal: aborting.signal }), {
    code: "ABORTED",
    outcome: "definite",
  });
  await clock.advance(100);
  aborting.abort();
  await aborted;
  const beganAt = clock.elapsedMs;
  assert.equal((await clock.runUntil(far.complete(claimId))).ok, true);
  assert.ok(clock.elapsedMs - beganAt < 1_500, `${clock.elapsedMs - beganAt} ms`);
});

test("[OPT-24] calls of claim and complete pause for a distant worker", async () => {
  const count = await workBeside(undefined, { roundTripMs: 100 }, (near, onJob) => {
    const loop = async (): Promise<void> => {
      for (;;)
        for (const job of (await near.claim({ waitMs: 0 })).jobs)
          await onJob(job).then(() => near.complete(job.claimId));
    };
    for (let at = 0; at < 4; at++) leaveWaiting(loop());
  });
  assert.ok(count > 1);
});

test("[OPT-24] a request names no key", async () => {
  const [key, stored] = ["alice@example.com", [] as string[]];
  const send = (request: Request): Request => {
    if (request.kind === "put") stored.push(request.key, request.value);
    return request;
  };
  await race({ ...NEAR, key }, { roundTripMs: 40, key, send });
  assert.ok(stored.length > 0);
  assert.doesNotMatch(stored.join(), /alice/);
});

test("[OPT-26] calls with short timeouts do not starve a patient call of their connection", async () => {
  await using world = await virtual();
  const { keyspace } = connectAt(world, { roundTripMs: 60 }).commitment;
  const shared = { ...increment, contention: () => "one queue" };
  let isDone = false;
  void keyspace.run(shared, "a").then(() => (isDone = true));
  for (let at = 0; at < 50; at++) {
    keyspace.run(shared, `${at}`, { timeoutMs: 50 }).catch(() => {});
    await world.clock.advance(20);
  }
  assert.equal(isDone, true);
});

test("[OPT-24] the next withdrawal deletes the request of a process that died", async () => {
  await using world = await virtual();
  const { keyspace, clock } = world.q.commitment;
  const keyAt = (ageMs: number) =>
    utf8(`${PAUSE_PREFIX}${String(clock.wallMs() - ageMs).padStart(15, "0")}/dead`);
  const [old, recent, key] = [keyAt(61_000), keyAt(0), utf8(PAUSE_PREFIX)];
  for (const each of [old, recent])
    await keyspace.call({ kind: "put", key: each, value: utf8("0 0") });
  const writing = Promise.all([write(world, NEAR), write(world, { roundTripMs: 40 })]);
  await Promise.all([writing, world.clock.advance(2 * RUN_MS)]);
  const { kvs } = await keyspace.call({ kind: "range", key, end: utf8(`${key}~`) });
  assert.deepEqual(
    kvs.map((kv) => kv.key),
    [recent],
  );
});
