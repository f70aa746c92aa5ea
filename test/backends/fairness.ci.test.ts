/** Tests in virtual time that a busy writer does not starve the optimistic commits of others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PAUSE_PREFIX } from "../../src/backends/optimistic/fairness.ts";
import { optimistic } from "../../src/backends/optimistic/pump.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { fail } from "../../src/base/errors.ts";
import { HEARTBEAT, type Keyspace } from "../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { procedure } from "../../src/contract/procedure.ts";
import type { Request } from "../../src/contract/requests.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { leaveWaiting } from "../support/shorthands.ts";
import { lostReply, wrapped } from "../support/wrapped.ts";

const RUN_MS = 15_000;
const HEARTBEAT_READS = 4;
const increment = procedure(
  "test/counter/increment@1",
  (tx, key: string) => tx.put(utf8(key), utf8(`${Number(tx.get(utf8(key))?.value ?? 0) + 1}`)),
  String,
);

interface Writer {
  readonly roundTripMs: number;
  readonly key?: string;
  readonly timeoutMs?: number;
  readonly isUrgent?: boolean;
  /** Changes a request before it is sent, or throws. */
  readonly send?: (request: Request) => Request;
}

/** Returns a connection with its own pump, as another process would have. */
function connectAt(
  { q, clock: time }: Virtual,
  { roundTripMs, send = (request) => request }: Writer,
): OnCommitment {
  const { keyspace, clock, entropy } = q.commitment;
  const call: Keyspace["call"] = async (request) => {
    await time.sleep(roundTripMs / 2);
    const response = await keyspace.call(send(request) as typeof request);
    await time.sleep(roundTripMs / 2);
    return response;
  };
  const options = { clock, entropy, now: () => clock.wallMs(), isFair: true };
  const run = optimistic({ ...keyspace, call }, options);
  return {
    commitment: { ...q.commitment, keyspace: { ...keyspace, call, run, batchesCalls: true } },
  };
}

/** Increments a counter without a pause. */
async function write(world: Virtual, writer: Writer) {
  const [{ key = "a", timeoutMs }, time] = [writer, world.clock];
  const { keyspace } = connectAt(world, writer).commitment;
  const seen = { done: 0, failed: 0, longestMs: 0 };
  for (let at = time.elapsedMs; at < RUN_MS; at = time.elapsedMs) {
    await keyspace.run(increment, key, { timeoutMs, isUrgent: writer.isUrgent }).then(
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
  ["finishes work", { ...NEAR, isUrgent: true }, 40],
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

for (const [title, workMs, handsOver, expected] of [
  ["keeps the claim of a running job", 60_000, true, 0],
  ["lets another client store its result", 1_000, true, 0],
  ["lets another one take a job whose result it cannot store", 1_000, false, 1],
] as const)
  test(`[OPT-27] a worker whose turns always conflict ${title}`, async () => {
    await using world = await virtual();
    let [isLosing, repeats] = [false, 0];
    const commits: string[] = [];
    const isHandOver = (each: Request): boolean => each.kind === "put" && each.key.includes("/q/C");
    // Only a heartbeat and a hand-over have at most one condition.
    const send = (request: Request): Request => {
      if (!isLosing || request.kind !== "txn") return request;
      commits.push(request.compare.map(({ key }) => key).join(" "));
      const loses = request.compare.length > 1 || (!handsOver && request.success.some(isHandOver));
      return loses ? (HOPELESS.send?.(request) ?? request) : request;
    };
    const [near, far] = [world.q, connectAt(world, { roundTripMs: 60, send })];
    await queue(near, "q", { claimMs: 3_000 }).add(1);
    queue(far, "q", { claimMs: 3_000 }).work(() => {
      isLosing = true;
      queue(near, "q", { claimMs: 3_000 }).work(() => void repeats++);
      return world.clock.sleep(workMs);
    });
    await world.clock.advance(10_000);
    assert.deepEqual([isLosing, repeats], [true, 0]);
    await world.clock.advance(10_000);
    assert.equal(repeats, expected);
    // The record of a job that has ended may hold a large result, so the turn must not read it.
    const turn = commits.findLast((keys) => keys.includes("/q/c"));
    if (workMs < 20_000 && handsOver) assert.doesNotMatch(turn ?? "/q/j", /\/q\/j/);
    isLosing = false;
  });

/** Returns a connection on which only heartbeats commit while `isLosing` returns true. */
function losing(world: Virtual, isLosing: () => boolean, hasGateway: boolean): OnCommitment {
  const send = (request: Request): Request =>
    isLosing() && request.kind === "txn" && request.compare.length > HEARTBEAT_READS
      ? (HOPELESS.send?.(request) ?? request)
      : request;
  const { commitment } = connectAt(world, { roundTripMs: 60, send });
  if (!hasGateway) return { commitment };
  const keyspace: Keyspace = {
    ...commitment.keyspace,
    guarantee: { ...commitment.keyspace.guarantee, time: "clients" },
    batchesCalls: undefined,
    run: (procedure, args, { prefix, timeoutMs } = {}) =>
      commitment.keyspace.run(procedure, args, { prefix, timeoutMs }),
  };
  return { commitment: { ...commitment, keyspace } };
}

for (const [title, hasGateway, timeoutMs] of [
  ["[OPT-28] a complete that keeps conflicting keeps its claim", false, undefined],
  ["[OPT-28] a heartbeat extends no claim beyond the job's timeoutMs", false, 3_000],
  ["[OPT-29] a complete that keeps conflicting behind a gateway keeps its claim", true, undefined],
] as const)
  test(title, async () => {
    await using world = await virtual();
    const [{ clock }, options] = [
      world,
      { claimMs: 2_000, timeoutMs, retry: { maxMs: 1, minMs: 1 } },
    ];
    let [isLosing, repeats] = [false, 0];
    const far = queue(
      losing(world, () => isLosing, hasGateway),
      "q",
      options,
    );
    await queue(world.q, "q", options).add(1);
    const [job] = (await clock.runUntil(far.claim())).jobs;
    queue(world.q, "q", options).work(() => void repeats++);
    isLosing = true;
    const completing = far.complete(job?.claimId ?? "");
    await clock.advance(5_000);
    isLosing = false;
    assert.equal(repeats, timeoutMs === undefined ? 0 : 1);
    assert.equal((await clock.runUntil(completing)).ok, timeoutMs === undefined);
  });

test("[OPT-29] a worker whose turns always conflict behind a gateway keeps its claim", async () => {
  await using world = await virtual();
  let [isLosing, repeats] = [false, 0];
  const signals: AbortSignal[] = [];
  await queue(world.q, "q").add(1);
  queue(
    losing(world, () => isLosing, true),
    "q",
  ).work(({ signal }) => {
    isLosing = true;
    signals.push(signal);
    queue(world.q, "q").work(() => void repeats++);
    return world.clock.sleep(50_000);
  });
  await world.clock.advance(45_000);
  isLosing = false;
  assert.deepEqual([signals.map(({ aborted }) => aborted), repeats], [[false], 0]);
});

test("[OPT-28] a complete passes calls of claim that keep conflicting", async () => {
  await using world = await virtual();
  let isLosing = false;
  const readsPolicy = (request: Request): boolean =>
    request.kind === "txn" && request.compare.some(({ key }) => key.endsWith("q/P"));
  const send = (request: Request): Request =>
    isLosing && readsPolicy(request) ? (HOPELESS.send?.(request) ?? request) : request;
  const far = queue(connectAt(world, { roundTripMs: 150, send }), "q");
  await world.q.queue("q").addMany([{ payload: 1 }, { payload: 2 }]);
  const [job] = (await world.clock.runUntil(far.claim())).jobs;
  isLosing = true;
  leaveWaiting(far.claim());
  await world.clock.advance(1_000);
  const completing = far.complete(job?.claimId ?? "", { timeoutMs: 4_000 });
  assert.equal((await world.clock.runUntil(completing)).ok, true);
});

test("[OPT-27] a worker at 450 ms stores its result within 15 s beside a busy one", async () => {
  await using world = await virtual();
  const [{ clock }, options] = [world, { keepResultMs: 600_000 }];
  await world.q.queue("q", options).add(0, { id: "far" });
  queue(connectAt(world, { roundTripMs: 450 }), "q", options).work(() => clock.sleep(3_000));
  await clock.advance(4_000);
  await world.q
    .queue("q", options)
    .addMany(Array.from({ length: 900 }, (_, payload) => ({ payload })));
  queue(connectAt(world, NEAR), "q", options).work(() => {}, { concurrency: 1 });
  await clock.advance(17_000);
  const result = world.q.queue("q", options).result("far", { waitMs: 0 });
  assert.equal((await clock.runUntil(result)).ok, true);
});

test("[OPT-27] a worker whose turns time out before their first commit keeps its claim", async () => {
  await using world = await virtual();
  const [{ clock }, { keyspace, ...ports }] = [world, world.q.commitment];
  let isStalled = false;
  const call: Keyspace["call"] = (request) =>
    isStalled &&
    JSON.stringify(request, (_, value: unknown) =>
      typeof value === "bigint" ? "" : value,
    ).includes("q/P")
      ? clock.sleep(4_000).then(() => keyspace.call(request))
      : keyspace.call(request);
  const run = optimistic(
    { ...keyspace, call },
    { ...ports, now: () => ports.clock.wallMs(), isFair: true },
  );
  const on: OnCommitment = {
    commitment: { ...ports, keyspace: { ...keyspace, call, run, batchesCalls: true } },
  };
  const signals: AbortSignal[] = [];
  await world.q.queue("q").add(1);
  queue(on, "q").work(({ signal }) => {
    isStalled = true;
    signals.push(signal);
    return clock.sleep(70_000);
  });
  await clock.advance(60_000);
  isStalled = false;
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [false],
  );
});

test("[OPT-27] an outage does not use up the heartbeats of a worker that has an outcome to store", async () => {
  await using world = await virtual();
  const { clock } = world;
  const isLosing = (): boolean => clock.elapsedMs > 3_000 && clock.elapsedMs < 30_000;
  const { commitment } = losing(world, isLosing, true);
  const on = wrapped({ commitment }, (inner) => ({
    run: (...all) =>
      clock.elapsedMs > 3_000 && clock.elapsedMs < 19_000
        ? clock.sleep(all[2]?.timeoutMs ?? 10_000).then(() => Promise.reject(lostReply()))
        : inner.run(...all),
  }));
  const signals: AbortSignal[] = [];
  await world.q.queue("q").addMany([{ payload: 60_000 }, { payload: 3_000 }]);
  queue<number>(on, "q").work(
    ({ payload, signal }) => (signals.push(signal), clock.sleep(payload)),
    { concurrency: 2 },
  );
  await clock.advance(45_000);
  assert.equal(signals[0]?.aborted, false);
});

test("[OPT-28] heartbeats do not keep a cancelled job running", async () => {
  await using world = await virtual();
  const far = queue(
    losing(world, () => true, true),
    "q",
  );
  const near = world.q.queue("q");
  await near.add(1, { id: "a" });
  const claiming = queue(connectAt(world, NEAR), "q").claim({ claimMs: 2_000 });
  const [job] = (await world.clock.runUntil(claiming)).jobs;
  await near.cancel("a");
  leaveWaiting(far.release(job?.claimId ?? ""));
  await world.clock.advance(4_000);
  assert.doesNotMatch(JSON.stringify([await near.get("a")]), /"running"/);
});

test("[OPT-28] an extension does not wait for a turn that keeps conflicting", async () => {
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

test("[OPT-28] the heartbeat of an earlier claim does not extend the next claim of its job", async () => {
  await using world = await virtual();
  const [{ clock }, near] = [world, world.q.queue("q", { claimMs: 1_000 })];
  await near.add(1, { id: "a" });
  const [first] = (await near.claim()).jobs;
  await near.release(first?.claimId ?? "");
  assert.equal((await near.claim()).jobs.length, 1);
  let heartbeats = 0;
  const gateway = wrapped(world.q, (inner) => ({
    guarantee: { ...inner.guarantee, time: "clients" },
    run: (procedure, ...rest) =>
      procedure.name.includes("heartbeats")
        ? (heartbeats++, inner.run(procedure, ...rest))
        : new Promise<never>(() => {}),
  }));
  leaveWaiting(queue(gateway, "q").complete(first?.claimId ?? ""));
  await clock.advance(3_000);
  assert.deepEqual([heartbeats, (await near.claim()).jobs.length], [1, 1]);
});

test("[OPT-27] a call sends no heartbeat after a single conflict", async () => {
  await using world = await virtual();
  const { keyspace } = connectAt(world, NEAR).commitment;
  let count = 0;
  const options = {
    isUrgent: true,
    [HEARTBEAT]: { send: () => Promise.resolve(++count > 0), mayPause: true },
  };
  await world.clock.runUntil(keyspace.run(increment, "a", options));
  await world.q.commitment.keyspace.call({ kind: "put", key: utf8("a"), value: utf8("7") });
  await world.clock.runUntil(keyspace.run(increment, "a", options));
  assert.equal(count, 0);
});

test("[OPT-24] calls of claim pause, although calls of complete pass them", async () => {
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
