/** Tests, in virtual time, what counts as an outage and what a limit knows during one. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Outgoing, Send } from "../../../../src/backends/send-queue/call.ts";
import { SendQueue } from "../../../../src/backends/send-queue/send-queue.ts";
import { asFailure, fail } from "../../../../src/base/errors.ts";
import { sleep } from "../../../../src/base/ports/clock.ts";
import type { CommitmentLayer } from "../../../../src/contract/layer.ts";
import { Refusals } from "../../../../src/mechanisms/aggregation/limit/refusals.ts";
import { limit } from "../../../../src/mechanisms/aggregation/limit/limit.ts";
import { virtual } from "../../../../src/testing/index.ts";

const REFUSED =
  "limit login: a call was refused: this process or another one delayed it for too long";

/** Returns an open limit of 5 an hour, on a backend that the test can slow down or hang. */
async function setUp(t: TestContext, blockMs?: number) {
  const made = await virtual();
  t.after(() => made.close());
  const client = await made.another("client");
  const { commitment } = client.q;
  const backend = { latencyMs: 1, isHung: false, requests: 0 };
  const call = commitment.keyspace.call.bind(commitment.keyspace);
  const reply = async (outgoing: Outgoing, given: { isCancelled: boolean }): Promise<void> => {
    backend.requests++;
    // Like a reply on a socket, this one is read only after the timers that are overdue.
    await sleep(commitment.clock, backend.latencyMs);
    do await sleep(commitment.clock, backend.isHung ? 100 : 1);
    while (backend.isHung);
    if (given.isCancelled) return;
    outgoing.sent = true;
    const response = await call(outgoing.request);
    outgoing.done({ ok: true, response });
  };
  const send: Send = (outgoing) => {
    const given = { isCancelled: false };
    reply(outgoing, given).catch((error) =>
      outgoing.done({ ok: false, failure: asFailure(error, "slow") }),
    );
    return () => void (given.isCancelled = true);
  };
  // The delay must come below a send queue, which ends a call at its timeout or abort.
  const queue = new SendQueue({ clock: commitment.clock, label: "slow", merges: true });
  commitment.keyspace.run = (procedure, args, options) => queue.run(procedure, args, options, send);
  const lines: string[] = [];
  const layer = { ...commitment, logger: { warn: (line: string) => void lines.push(line) } };
  const login = limit({ commitment: layer }, "login", { rate: "5/h", onOutage: "open", blockMs });
  const ask = async (...args: Parameters<typeof login.allow>): Promise<string> => {
    const result = await made.clock.runUntil(login.allow(...args));
    return result.ok ? (result.outage ? "open" : "counted") : result.reason;
  };
  const flood = async (length: number): Promise<number> => {
    const results = await Promise.all(Array.from({ length }, () => login.allow("ann")));
    return results.filter(({ ok }) => ok).length;
  };
  return { clock: made.clock, client, layer, backend, lines, login, ask, flood };
}

for (const [blockedMs, admitted] of [
  [1_100, 5],
  [30_000, 0],
] as const)
  test(`[LIM-15] a process that is blocked for ${blockedMs} ms sees no outage`, async (t) => {
    const { clock, client, lines, flood } = await setUp(t);
    const asked = flood(20);
    client.pause(blockedMs);
    assert.equal(await clock.runUntil(asked), admitted);
    assert.deepEqual(lines, admitted === 0 ? [REFUSED] : []);
  });

test("[LIM-15] a process that is blocked again and again still notices a real outage", async (t) => {
  const { clock, client, backend, flood } = await setUp(t);
  backend.isHung = true;
  let admitted: number | undefined;
  void flood(1).then((count) => (admitted = count));
  for (let block = 0; block < 20; block++) {
    client.pause(300);
    await clock.advance(301);
  }
  assert.equal(admitted, 1);
});

test("[LIM-15] calls that queue behind other calls see no outage", async (t) => {
  const { clock, backend, lines, flood } = await setUp(t);
  backend.latencyMs = 600;
  assert.equal(await clock.runUntil(flood(300)), 5);
  assert.deepEqual(lines, []);
});

/** Gives the backend a health check, which takes 5 ms. */
function addHealthCheck({ keyspace, clock }: CommitmentLayer) {
  const health = { isGood: true, checks: 0 };
  keyspace.checkHealth = async () => {
    health.checks++;
    await sleep(clock, 5);
    return health.isGood;
  };
  return health;
}

for (const timeoutMs of [50, 1_000])
  test(`[LIM-19] a call with a timeout of ${timeoutMs} ms waits while the backend is healthy`, async (t) => {
    const { layer, backend, lines, ask } = await setUp(t);
    const health = addHealthCheck(layer);
    assert.equal(await ask("ann", { timeoutMs }), "counted");
    assert.equal(health.checks, 0);
    backend.latencyMs = 3_000;
    assert.equal(await ask("ann", { timeoutMs }), "counted");
    assert.ok(health.checks <= 3_000 / Math.min(100, timeoutMs / 4));
    assert.deepEqual(lines, []);
  });

test("[LIM-19] a call that a healthy backend never decides follows onOutage 10 s after its timeout", async (t) => {
  const { clock, layer, backend, ask, lines } = await setUp(t);
  addHealthCheck(layer);
  backend.isHung = true;
  const from = clock.elapsedMs;
  assert.equal(await ask("ann"), "open");
  assert.equal(Math.round(clock.elapsedMs - from), 11_000);
  assert.match(lines.join(), /onOutage "open" applies/);
});

test("[LIM-19] a failed health check does not delay an outage, and a passed one ends it", async (t) => {
  const { clock, layer, backend, ask } = await setUp(t);
  const health = addHealthCheck(layer);
  [health.isGood, backend.latencyMs] = [false, 3_000];
  const from = clock.elapsedMs;
  assert.equal(await ask("ann"), "open");
  assert.ok(clock.elapsedMs - from <= 1_010);
  health.isGood = true;
  await clock.advance(300);
  assert.equal(await ask("ann"), "counted");
});

test("[LIM-16] a refused key stays refused during an outage, until its time", async (t) => {
  const { clock, backend, login, ask } = await setUp(t);
  for (const key of ["ann", "bob"]) {
    assert.equal(await ask(key, { cost: 4 }), "counted");
    for (const cost of [2, 5]) assert.equal(await ask(key, { cost }), "limited");
  }
  await clock.runUntil(login.reset("bob"));
  await clock.advance(11 * 60_000 + 55_000);
  backend.isHung = true;
  assert.equal(await ask("ann", { cost: 2 }), "limited");
  assert.equal(await ask("ann", { cost: 1 }), "open");
  assert.equal(await ask("bob", { cost: 2 }), "open");
  await clock.advance(5_000);
  assert.equal(await ask("ann", { cost: 2 }), "open");
});

test("[LIM-16] calls of other costs do not shorten a refusal", async (t) => {
  const { clock, backend, ask } = await setUp(t);
  assert.equal(await ask("ann", { cost: 5 }), "counted");
  for (const cost of [1, 5, 3, 1]) assert.equal(await ask("ann", { cost }), "limited");
  await clock.advance(13 * 60_000);
  assert.equal(await ask("ann"), "counted");
  backend.isHung = true;
  assert.equal(await ask("ann", { cost: 3 }), "limited");
  await clock.advance(24 * 60_000);
  assert.equal(await ask("ann", { cost: 3 }), "open");
  assert.equal(await ask("ann", { cost: 5 }), "limited");
});

test("[LIM-16] [LIM-18] during an outage, a block holds for every call until it ends", async (t) => {
  const { clock, backend, login, ask } = await setUp(t, 60_000);
  const reserved = await clock.runUntil(login.reserve("bob"));
  for (const key of ["ann", "bob", "cy"]) {
    assert.equal(await ask(key, { cost: 4 }), "counted");
    assert.equal(await ask(key, { cost: 5 }), "limited");
  }
  assert.ok(reserved.ok && (await clock.runUntil(reserved.cancel())).ok);
  await clock.runUntil(login.reset("cy"));
  backend.isHung = true;
  assert.equal(await ask("ann"), "limited", "a lower cost");
  assert.equal(await ask("bob", { cost: 5 }), "limited", "after a refund");
  assert.equal((await clock.runUntil(login.wait("ann"))).ok, false);
  assert.equal(await ask("cy"), "open");
  await clock.advance(60_000);
  assert.equal(await ask("ann"), "open");
  assert.equal(await ask("ann", { cost: 5 }), "limited");
});

test("[LIM-16] only the last 10,000 refused keys are remembered", async (t) => {
  const { layer } = await setUp(t);
  const refusals = new Refusals();
  const step = (n: number) => ({ prefix: "", keys: [`${n}`], policies: [], cost: 1, waitMs: 0 });
  const reply = { ok: false, delayMs: 1_000, refusedBy: 0, taken: 0, blockedMs: 0, left: [] };
  for (let n = 0; n <= 10_000; n++) refusals.record(layer, step(n), reply);
  assert.equal(refusals.find(layer, step(0)), undefined);
  assert.equal(refusals.find(layer, step(1))?.ok, false);
});

test("[LIM-17] a known outage delays no call, and its start and end are logged once", async (t) => {
  const { clock, backend, lines, ask } = await setUp(t);
  backend.isHung = true;
  assert.equal(await ask("ann"), "open");
  const from = clock.elapsedMs;
  for (let n = 0; n < 20; n++) assert.equal(await ask("ann"), "open");
  assert.equal(clock.elapsedMs, from);
  await assert.rejects(ask("ann", { signal: AbortSignal.abort() }), { code: "ABORTED" });
  backend.isHung = false;
  await clock.advance(500);
  assert.equal(backend.requests, 2, "the first call and one probe");
  for (let n = 0; n < 2; n++) assert.equal(await ask("ann"), "counted");
  assert.deepEqual(lines, [
    'limit login: the backend is unavailable, so onOutage "open" applies: no reply within 1000 ms',
    "limit login: the backend is back: calls count again",
  ]);
});

test("[LIM-17] a short timeout declares no outage for calls with a longer one", async (t) => {
  const { backend, ask } = await setUp(t);
  backend.latencyMs = 200;
  assert.equal(await ask("ann", { timeoutMs: 50 }), "open");
  assert.equal(await ask("ann"), "counted");
});

test("[LIM-14] a wait counts once, although its first request arrives after an outage", async (t) => {
  const { clock, layer, backend } = await setUp(t);
  const calls = limit({ commitment: layer }, "calls", { rate: "10/h", onOutage: "closed" });
  // An abort does not stop a request that is on its way.
  const run = layer.keyspace.run.bind(layer.keyspace);
  layer.keyspace.run = (procedure, args, call) =>
    run(procedure, args, { ...call, signal: undefined });
  backend.isHung = true;
  const waits = Array.from({ length: 10 }, () => calls.wait("k", { waitMs: 300_000 }));
  await clock.advance(2_500);
  backend.isHung = false;
  assert.equal((await clock.runUntil(Promise.all(waits))).filter(({ ok }) => ok).length, 10);
  assert.equal((await clock.runUntil(calls.get("k"))).remaining, 0);
});

test("[LIM-14] with local-share, waiters regain the full rate after an outage", async (t) => {
  const { clock, layer, backend, ask } = await setUp(t);
  const calls = limit({ commitment: layer }, "calls", { rate: "10/s", onOutage: "local-share" });
  backend.isHung = true;
  await ask("ann");
  const waits = Array.from({ length: 40 }, () => calls.wait("k"));
  await clock.advance(300);
  backend.isHung = false;
  await clock.runUntil(Promise.all(waits), { withinMs: 8_000 });
});

for (const cost of [20, 50])
  test(`[LIM-14] with local-share, later calls do not delay a wait that costs ${cost}`, async (t) => {
    const { clock, layer, backend } = await setUp(t);
    const options = { rate: "100/s", burst: 300, onOutage: "local-share" } as const;
    const calls = limit({ commitment: layer }, "calls", options);
    backend.isHung = true;
    const stop = new AbortController();
    const loops = Promise.allSettled(
      [1, 2].map(async () => {
        for (;;) await calls.wait("k", { signal: stop.signal });
      }),
    );
    await clock.advance(2_500);
    const from = clock.elapsedMs;
    const { ok } = await clock.runUntil(calls.wait("k", { cost, waitMs: 8_000 }));
    const tookMs = clock.elapsedMs - from;
    stop.abort();
    backend.isHung = false;
    await clock.runUntil(loops);
    assert.ok(ok && tookMs >= 1_900 && tookMs <= cost * 100 + 300, `${ok} after ${tookMs} ms`);
  });

for (const ending of ["recovery", "abort"])
  test(`[LIM-14] a wait gives its local slot back, and pays at most once: ${ending}`, async (t) => {
    const { clock, layer, backend } = await setUp(t);
    const calls = limit({ commitment: layer }, "calls", { rate: "10/h", onOutage: "local-share" });
    backend.isHung = true;
    const stop = new AbortController();
    const waits = Promise.allSettled([1, 2].map(() => calls.wait("k", { signal: stop.signal })));
    await clock.advance(3_500);
    if (ending === "abort") stop.abort();
    backend.isHung = false;
    await clock.runUntil(Promise.all([waits, clock.sleep(1_000)]), { withinMs: 3_000 });
    assert.equal((await clock.runUntil(calls.get("k"))).remaining, ending === "abort" ? 9 : 8);
    backend.isHung = true;
    const next = await clock.runUntil(calls.allow("k"));
    backend.isHung = false;
    assert.ok(!next.ok && next.retryAfterMs <= 3_600_000);
  });

test("[LIM-6] a slow backend does not make a wait ask again", async (t) => {
  const { clock, layer, backend } = await setUp(t);
  const calls = limit({ commitment: layer }, "calls", { rate: "10/s", onOutage: "closed" });
  backend.latencyMs = 600;
  assert.ok((await clock.runUntil(calls.wait("k"))).ok);
  assert.equal(backend.requests, 1);
});

test("[LIM-15] on an edge runtime, calls that queue behind other calls see no outage", async (t) => {
  const { clock, layer, lines, flood } = await setUp(t);
  Object.assign(layer.keyspace, { spansRequests: true });
  const run = layer.keyspace.run.bind(layer.keyspace);
  let requests = 0;
  layer.keyspace.run = async (procedure, args, call) => {
    await sleep(layer.clock, 53 * ++requests, call?.signal);
    return await run(procedure, args, call);
  };
  assert.equal(await clock.runUntil(flood(40)), 5);
  assert.deepEqual(lines, []);
});

/** Makes the next `count` requests fail with OVERLOADED. */
function shed({ keyspace }: CommitmentLayer, count: number): void {
  const run = keyspace.run.bind(keyspace);
  const error = fail("OVERLOADED", { object: "gateway", what: "is busy", remedy: "Send less." });
  let requests = 0;
  keyspace.run = (procedure, args, call) =>
    ++requests <= count ? Promise.reject(error) : run(procedure, args, call);
}

test("[LIM-14] a request that is shed does not open the limit", async (t) => {
  const { clock, layer, lines, flood } = await setUp(t);
  shed(layer, 1);
  assert.equal(await clock.runUntil(flood(20)), 5);
  assert.deepEqual(lines, []);
});

test("[LIM-14] a backend that sheds every request has an outage after timeoutMs", async (t) => {
  const { clock, layer, ask } = await setUp(t);
  shed(layer, Infinity);
  const from = clock.elapsedMs;
  assert.equal(await ask("ann"), "open");
  assert.equal(Math.round((clock.elapsedMs - from) / 100), 10);
});

test("[LIM-14] with local-share, a cheap call does not erase the booking of a costly one", async (t) => {
  const { clock, layer, backend, ask } = await setUp(t);
  const options = { rate: "1000/min", burst: 100, onOutage: "local-share" } as const;
  const calls = limit({ commitment: layer }, "calls", options);
  backend.isHung = true;
  await ask("ann");
  const from = clock.elapsedMs;
  for (const cost of [100, 100, 1, 100]) {
    const turn = await clock.runUntil(calls.reserve("k", { cost, waitMs: Infinity }));
    assert.ok(turn.ok);
    await clock.advance(turn.delayMs);
  }
  backend.isHung = false;
  // After the first call, 201 units refill at 100 a minute.
  assert.ok(clock.elapsedMs - from >= 120_000, `${clock.elapsedMs - from} ms`);
});

test("[LIM-14] a wait ends with the request that outlasts its waitMs", async (t) => {
  const { clock, layer, backend } = await setUp(t);
  const calls = limit({ commitment: layer }, "calls", { rate: "10/s", onOutage: "closed" });
  backend.isHung = true;
  const from = clock.elapsedMs;
  const { ok } = await clock.runUntil(calls.wait("k", { waitMs: 500 }));
  assert.deepEqual([ok, Math.round((clock.elapsedMs - from) / 100)], [false, 10]);
});

test("[LIM-5] a cancel that certainly had no effect can be repeated", async (t) => {
  const { clock, layer, login } = await setUp(t);
  const reserved = await clock.runUntil(login.reserve("ann"));
  assert.ok(reserved.ok);
  shed(layer, 1);
  assert.equal((await clock.runUntil(reserved.cancel())).ok, false);
  assert.deepEqual(await clock.runUntil(reserved.cancel()), { ok: true, duplicate: false });
  assert.equal((await clock.runUntil(login.get("ann"))).remaining, 5);
});

for (const [timeoutMs, latencyMs] of [
  [2_000, 1_500],
  [20_000, 4_000],
] as const)
  test(`[SEND-OVERLOAD] an open limit with a timeout of ${timeoutMs} ms refuses the calls that its client sheds`, async (t) => {
    const { clock, layer, backend } = await setUp(t);
    // The rate is high, because a key that was refused stays refused even during an outage.
    const api = limit({ commitment: layer }, "api", { rate: "10000/h", onOutage: "open" });
    backend.latencyMs = latencyMs;
    const counts = { uncounted: 0, shed: 0 };
    const ask = async (): Promise<void> => {
      const from = clock.elapsedMs;
      const result = await api.allow("ann", { timeoutMs });
      if (result.ok && result.outage) counts.uncounted++;
      if (!result.ok && clock.elapsedMs - from < timeoutMs + 9_000) counts.shed++;
    };
    const asked: Promise<void>[] = [];
    for (let batch = 0; batch < 10; batch++) {
      asked.push(...Array.from({ length: 256 }, ask));
      await clock.advance(latencyMs);
    }
    backend.latencyMs = 1;
    await clock.runUntil(Promise.all(asked));
    assert.equal(counts.uncounted, 0);
    assert.ok(counts.shed > 0);
  });
