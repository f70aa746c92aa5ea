import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { getEventListeners } from "node:events";
import { after, test } from "node:test";
import { fail, QuorateError, type ErrorCode } from "../../src/base/errors.ts";
import { fc } from "../support/properties.ts";
import { policy, type Policy, type PolicyOptions } from "../../src/sdk/structures/index.ts";
import { virtual } from "../../src/testing/index.ts";
import { assertNear, check, distributions } from "./samples.ts";

const world = await virtual();
const { clock } = world;
after(() => world.close());

const errorOf = (code: ErrorCode): QuorateError =>
  fail(code, { object: "test", what: "failed", remedy: "None." });
const DOWN = new Error("down");
const down = (): Promise<never> => Promise.reject(DOWN);
const hang = (): Promise<never> => new Promise(() => {});
const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "ok",
    (error: unknown) => (QuorateError.is(error) ? `${error.code} ${error.outcome}` : "thrown"),
  );

/** Starts `length` calls, `everyMs` apart, and lets time pass until all have ended. */
function traffic<T>(
  length: number,
  everyMs: number,
  call: (index: number) => Promise<T>,
): Promise<T[]> {
  return clock.runUntil(
    Promise.all(
      Array.from({ length }, (_, index) => clock.sleep(index * everyMs).then(() => call(index))),
    ),
  );
}

async function timed(call: () => Promise<unknown>): Promise<number> {
  const beganMs = clock.elapsedMs;
  await call();
  return clock.elapsedMs - beganMs;
}

test("[POLICY-1] an indefinite error is retried only if the function is declared idempotent", async () => {
  const cases: [PolicyOptions, unknown, number][] = [
    [{ idempotent: false }, DOWN, 1],
    [{ idempotent: false }, errorOf("UNAVAILABLE"), 1],
    [{ idempotent: false, isDefinite: () => true }, errorOf("UNAVAILABLE"), 1],
    [{ idempotent: false, isDefinite: () => true }, DOWN, 3],
    [{ idempotent: false }, errorOf("OVERLOADED"), 3],
    [{ idempotent: true }, errorOf("UNAVAILABLE"), 3],
    [{ idempotent: true }, errorOf("INVALID"), 1],
    [{ idempotent: true }, null, 3],
    [{ idempotent: true, isTransient: () => false }, DOWN, 1],
  ];
  for (const [options, error, expected] of cases) {
    let last = 0;
    const call = policy({ ...options, retry: {}, clock }).run(({ attempt }) => {
      last = attempt;
      throw error;
    });
    await assert.rejects(clock.runUntil(call), (thrown) => thrown === error);
    assert.equal(last, expected);
  }
  assert.throws(() => policy({ retry: {} }), /INVALID.*idempotent/);
  assert.throws(() => policy({ idempotent: false, hedge: { afterMs: 1 } }), /INVALID.*idempotent/);
});

test("[POLICY-1] [POLICY-2] [POLICY-6] the invariants hold for random options, errors, delays and aborts", async () => {
  const ms = fc.integer({ min: 1, max: 60 });
  const small = fc.integer({ min: 1, max: 4 });
  const options = fc.record(
    {
      idempotent: fc.boolean(),
      timeoutMs: ms.map((each) => 4 * each),
      attemptTimeoutMs: ms,
      retry: fc.record({ attempts: small, minMs: ms }),
      hedge: fc.record({ afterMs: ms }),
      breaker: fc.record({ failures: small, openMs: ms }),
      bulkhead: fc.record({ concurrency: small, queue: fc.nat(3) }),
    },
    { requiredKeys: ["idempotent", "timeoutMs"] },
  );
  const reply = fc.tuple(ms, fc.constantFrom("ok", "OVERLOADED", "UNAVAILABLE", "INVALID"));
  const scripts = fc.array(fc.record({ abortMs: fc.nat(300), replies: fc.array(reply) }), {
    minLength: 5,
  });
  await check(
    fc.property(options, scripts, async (given, scripts) => {
      const guarded = policy({
        ...given,
        hedge: given.idempotent ? given.hedge : undefined,
        clock,
      });
      const broken: string[] = [];
      let running = 0;
      await traffic(scripts.length, 10, async (index) => {
        const { abortMs = 0, replies = [] } = scripts[index] ?? {};
        const controller = new AbortController();
        void clock.sleep(abortMs).then(() => controller.abort());
        const unfinished = new Set<AbortSignal>();
        let [effects, hasEnded] = [0, false];
        const call = guarded.run(
          async ({ attempt, signal }) => {
            if (hasEnded) broken.push("an attempt started after the call ended");
            if (effects++ > 0 && !given.idempotent) broken.push("repeated an effect");
            if (++running > (given.bulkhead?.concurrency ?? Infinity))
              broken.push("too many concurrent attempts");
            const [delayMs, code] = replies[attempt - 1] ?? [1, "ok"];
            unfinished.add(signal);
            await clock.sleep(delayMs);
            unfinished.delete(signal);
            running--;
            if (code === "OVERLOADED" || code === "INVALID") effects--;
            if (code !== "ok") throw errorOf(code);
            return signal;
          },
          { signal: controller.signal },
        );
        assert.ok((await timed(() => codeOf(call))) <= Math.min(abortMs, given.timeoutMs) + 0.01);
        hasEnded = true;
        const code = await codeOf(call);
        if (code === "ok") assert.equal((await call).aborted, false);
        if (code.endsWith(" definite")) assert.equal(effects, 0);
        assert.ok([...unfinished].every((signal) => signal.aborted));
        assert.equal(getEventListeners(controller.signal, "abort").length, 0);
      });
      await clock.advance(500);
      assert.deepEqual([broken, guarded.explain().running, guarded.explain().queued], [[], 0, 0]);
      assert.equal(await guarded.run(() => "recovered"), "recovered");
    }),
    400,
  );
});

test("[POLICY-2] a call's error is definite if the call never started, and indefinite if it hangs", async () => {
  const guarded = policy({ bulkhead: { concurrency: 1 }, clock });
  assert.equal(
    await codeOf(guarded.run(hang, { signal: AbortSignal.abort() })),
    "ABORTED definite",
  );
  assert.deepEqual(await traffic(3, 1, () => codeOf(guarded.run(hang))), [
    "TIMEOUT indefinite",
    "TIMEOUT definite",
    "OVERLOADED definite",
  ]);
});

test("[POLICY-2] with the real clock, no timer leaks after attempt timeouts or a throwing predicate", async () => {
  const timers = (): number =>
    process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
  const before = timers();
  const guarded = policy({
    idempotent: true,
    attemptTimeoutMs: 2,
    retry: { minMs: 1 },
    hedge: { afterMs: 9_000 },
    isTransient: () => assert.fail("predicate"),
  });
  assert.equal(await guarded.run(({ attempt }) => (attempt < 3 ? hang() : attempt)), 3);
  await assert.rejects(guarded.run(down), /predicate/);
  assert.equal(timers(), before);
});

test("[POLICY-3] a retry waits for retryAfterMs, and is skipped if that is past the deadline", async () => {
  const guarded = policy({ idempotent: true, retry: { attempts: 2 }, clock });
  const busy = (retryAfterMs: number) =>
    clock.runUntil(timed(() => codeOf(guarded.run(() => Promise.reject({ retryAfterMs })))));
  assertNear(await busy(3_000), 3_050, 50);
  assert.equal(await busy(30_000), 0);
});

test("[POLICY-3] 100 clients that contend for a row need fewer than half as many calls if their backoff has full jitter", async (t) => {
  // The experiment of Brooker (2015): read a version, then write if it is unchanged. A message
  // takes 10 ± 2 ms.
  const contend = async (retrying: (update: () => Promise<void>) => Promise<void>) => {
    const { normal } = distributions(1);
    const message = (): number => Math.abs(10 + 2 * normal());
    let [version, calls] = [0, 0];
    const update = async (): Promise<void> => {
      await clock.sleep(message());
      const read = version;
      await clock.sleep(message() + message());
      calls++;
      const hasWon = read === version;
      if (hasWon) version++;
      await clock.sleep(message());
      if (!hasWon) throw DOWN;
    };
    const tookMs = await timed(() => traffic(100, 0, () => retrying(update)));
    return { calls, tookMs };
  };
  const plain = await contend(async (update) => {
    for (let waitMs = 10; (await codeOf(update())) !== "ok"; waitMs *= 2)
      await clock.sleep(Math.min(2_000, waitMs));
  });
  const jittered = policy({
    idempotent: true,
    timeoutMs: Infinity,
    retry: { attempts: 100, minMs: 10, maxMs: 2_000 },
    budget: { burst: Infinity },
    clock,
  });
  const ours = await contend((update) => jittered.run(update));
  t.diagnostic(JSON.stringify({ plain, ours }));
  assert.ok(ours.calls < plain.calls / 2 && ours.tookMs < plain.tookMs / 5);
  assertNear(ours.calls, 794, 40);
});

test("[POLICY-4] with three nested layers of retries, the retry budget cuts attempts per call from 27 to under 1.5", async (t) => {
  const amplification = async (calls: number, budget: PolicyOptions["budget"]): Promise<number> => {
    const layer = (): Policy => policy({ idempotent: true, retry: {}, budget, clock });
    const [web, api, store] = [layer(), layer(), layer()];
    let arrived = 0;
    await traffic(calls, 2, () =>
      codeOf(web.run(() => api.run(() => store.run(() => down().finally(() => arrived++))))),
    );
    return arrived / calls;
  };
  assert.equal(await amplification(10, { burst: Infinity }), 27);
  const limited = await amplification(500, undefined);
  t.diagnostic(`amplification ${limited}`);
  assert.ok(limited > 1.1 ** 3 && limited < 1.5);
});

test("[POLICY-4] infrequent calls never exhaust the retry budget", async () => {
  const guarded = policy({ idempotent: true, retry: {}, clock });
  const codes = await traffic(30, 2_000, () =>
    codeOf(guarded.run(({ attempt }) => (attempt === 1 ? down() : 0))),
  );
  assert.deepEqual(new Set(codes), new Set(["ok"]));
});

test("[POLICY-5] the breaker opens exactly when enough of the last attempts have failed", async () => {
  await check(
    fc.property(
      fc.array(fc.boolean(), { minLength: 30 }),
      fc.integer({ min: 1, max: 6 }),
      async (steps, failures) => {
        const guarded = policy({ breaker: { failures, window: 6 }, clock });
        const model: boolean[] = [];
        for (const fails of steps) {
          const code = await codeOf(guarded.run(() => (fails ? down() : 0)));
          const isOpen = model.slice(-6).filter(Boolean).length >= failures;
          assert.equal(code === "UNAVAILABLE definite", isOpen);
          if (!isOpen) model.push(fails);
        }
      },
    ),
  );
});

test("[POLICY-5] a half-open breaker admits one of 50 calls as a probe, and only the probe changes its state", async () => {
  const guarded = policy({
    idempotent: true,
    hedge: { afterMs: 70 },
    breaker: { failures: 1, openMs: 1_000 },
    clock,
  });
  const probes = async (reply: () => unknown): Promise<number> => {
    let arrived = 0;
    await traffic(50, 1, () =>
      codeOf(
        guarded.run(() => {
          arrived++;
          return clock.sleep(100).then(reply);
        }),
      ),
    );
    return arrived;
  };
  const endsDuringProbe = guarded.run(() => clock.sleep(1_020));
  await codeOf(guarded.run(down));
  await assert.rejects(guarded.run(hang), { code: "UNAVAILABLE", cause: DOWN });
  await clock.advance(1_001);
  assert.equal(await probes(down), 1);
  await endsDuringProbe;
  assert.equal(await probes(down), 0);
  await clock.advance(1_000);
  const controller = new AbortController();
  void codeOf(guarded.run(hang, { signal: controller.signal }));
  controller.abort();
  assert.equal(guarded.explain().breaker, "half-open");
  assert.equal(await probes(() => "up"), 1);
  assert.equal(guarded.explain().breaker, "closed");
  await clock.runUntil(codeOf(guarded.run(hang, { timeoutMs: 5 })));
  assert.equal(guarded.explain().breaker, "open");
});

test("[POLICY-6] a bulkhead keeps a slow dependency from exhausting a shared pool", async () => {
  const slowestHealthyMs = async (bulkhead: PolicyOptions["bulkhead"]): Promise<number> => {
    const pool = policy({ bulkhead: { concurrency: 20, queue: 1_000 }, clock });
    const slow = policy({ bulkhead, timeoutMs: 50, clock });
    const latencies = await traffic(400, 1, (index) =>
      index % 10 === 0
        ? codeOf(slow.run(() => pool.run(() => clock.sleep(2_000)))).then(() => 0)
        : timed(() => pool.run(() => clock.sleep(10))),
    );
    return Math.max(...latencies);
  };
  assert.ok((await slowestHealthyMs(undefined)) > 1_000);
  assertNear(await slowestHealthyMs({ concurrency: 5 }), 10, 0.01);
});

test("[POLICY-7] hedged requests cut the 99.9th percentile latency 24-fold, at the cost of at most 5 % more requests", async (t) => {
  const measure = async (hedge: PolicyOptions["hedge"]) => {
    const { normal } = distributions(1);
    const guarded = policy({ idempotent: true, hedge, clock });
    let requests = 0;
    const reply = () => clock.sleep(++requests % 250 === 0 ? 1_800 : 4 * Math.exp(0.5 * normal()));
    const latencies = await traffic(1_000, 1, () => timed(() => guarded.run(reply)));
    return { requests, tailMs: latencies.sort((a, b) => b - a)[1] ?? NaN };
  };
  const [plain, hedged] = [await measure(undefined), await measure({ afterMs: 10 })];
  t.diagnostic(JSON.stringify({ plain, hedged }));
  assert.ok(hedged.tailMs * 24 <= plain.tailMs && hedged.requests <= 1_050);
  assert.ok((await measure({ afterMs: 0 })).requests <= 1_111, "the budget limits hedges");
});

test("[POLICY-6] queued calls start in order, each in the async context of its caller", async () => {
  const request = new AsyncLocalStorage<number>();
  const guarded = policy({ bulkhead: { concurrency: 1, queue: 3 }, clock });
  const seen: unknown[] = [];
  await Promise.all(
    [1, 2, 3, 4].map((id) =>
      request.run(id, () => guarded.run(() => seen.push(request.getStore()))),
    ),
  );
  assert.deepEqual(seen, [1, 2, 3, 4]);
});

test("[STRUCT-4] an attemptTimeoutMs above the default timeout requires an explicit timeoutMs", () => {
  assert.throws(() => policy({ attemptTimeoutMs: 30_000 }), /INVALID.* timeoutMs/);
  policy({ attemptTimeoutMs: 30_000, timeoutMs: 90_000 });
  policy({ attemptTimeoutMs: Infinity });
});

test("[POLICY-6] the timeout error of a queued call mentions the bulkhead", async () => {
  const guarded = policy({ bulkhead: { concurrency: 1 }, clock });
  await clock.runUntil(codeOf(guarded.run(hang)));
  await assert.rejects(clock.runUntil(guarded.run(hang)), /waiting for a slot in the bulkhead/);
});
