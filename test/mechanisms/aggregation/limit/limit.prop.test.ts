/** Compares rate limits with a reference model that records every admitted call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import type { Algorithm, Policy } from "../../../../src/mechanisms/aggregation/limit/rules.ts";
import { type Reply, unpackReply } from "../../../../src/mechanisms/aggregation/limit/admission.ts";
import { take, type TakeStep } from "../../../../src/mechanisms/aggregation/limit/procedures.ts";
import { tokenBucket } from "../../../../src/mechanisms/aggregation/limit/token-bucket.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const PERIOD_MS = 1_000;
const ALGORITHMS = ["token-bucket", "sliding-log", "sliding-counter", "fixed-window"] as const;

interface Call {
  readonly at: number;
  readonly cost: number;
}

/** Reports whether `calls`, sorted by time, satisfy the policy. */
function obeysPolicy({ algorithm, count, burst }: Policy, calls: readonly Call[]): boolean {
  const window = (at: number): number => Math.floor(at / PERIOD_MS);
  return calls.every((first, from) => {
    let sum = 0;
    return calls.slice(from).every(({ at, cost }) => {
      const spanMs = at - first.at;
      if (algorithm === "token-bucket") {
        sum += cost;
        return sum <= burst + (spanMs * count) / PERIOD_MS + 1e-6;
      }
      const isTogether =
        algorithm === "fixed-window" ? window(at) === window(first.at) : spanMs < PERIOD_MS;
      if (isTogether) sum += cost;
      return sum <= count;
    });
  });
}

const rate = fc.constantFrom(1, 2, 4, 5, 8, 10);
const algorithms = fc.constantFrom<Algorithm>(...ALGORITHMS);
const policyOf = (algorithm: Algorithm, count: number, burst: number): Policy => ({
  algorithm,
  count,
  periodMs: PERIOD_MS,
  burst: algorithm === "token-bucket" ? burst : count,
});

class Fixture {
  readonly store = new ProcedureStore();
  take(policies: readonly Policy[], keys: readonly string[], more: Partial<TakeStep>): Reply {
    const step = { prefix: "l/x/", keys: keys.map((key) => `l/x/${key}`), policies, cost: 1 };
    const [outcome] = this.store.run(take, [{ waitMs: 0, mayRefund: true, ...step, ...more }]);
    assert.ok(outcome !== undefined && "result" in outcome);
    return unpackReply(outcome.result);
  }
}

test("[LIM-1] [LIM-3] a call is admitted if and only if admitting it violates no policy", async () => {
  const steps = fc.array(
    fc.record({ pauseMs: fc.constantFrom(0, 1, 10, 125, 250, 500, 1_000), user: fc.nat(2) }),
    { maxLength: 60 },
  );
  await fc.assert(
    fc.property(algorithms, rate, rate, rate, steps, (algorithm, count, burst, all, calls) => {
      const fixture = new Fixture();
      const own = policyOf(algorithm, count, burst);
      const around = policyOf(algorithm, all, all);
      const admitted: (Call & { readonly user: number })[] = [];
      for (const { pauseMs, user } of calls) {
        fixture.store.tick(pauseMs);
        const call = { at: fixture.store.now, cost: 1, user };
        const { ok, delayMs } = fixture.take([own, around], [`t${user}`, "T"], {});
        const withIt = [...admitted, call];
        const fits =
          obeysPolicy(
            own,
            withIt.filter((each) => each.user === user),
          ) && obeysPolicy(around, withIt);
        // `sliding-counter` is stricter than the model: a call may count for an extra 1/16 of the
        // period.
        if (algorithm === "sliding-counter") assert.ok(fits || !ok);
        else assert.equal(ok, fits);
        assert.equal(delayMs === 0, ok);
        if (ok) admitted.push(call);
      }
      // Every entry eventually expires.
      fixture.store.tick(60_000);
      assert.equal(fixture.store.kvs.size, 0);
    }),
  );
});

test("[PROC-FOLD] folded steps give the same replies and entries as the steps alone", async () => {
  const own = policyOf("token-bucket", 2, 3);
  const usual = { prefix: "l/x/", policies: [own, policyOf("sliding-log", 8, 8)], cost: 1 };
  const back = [{ taken: 1, left: [{ free: 0, resetMs: 0, mark: [1e13, 0] }] }];
  const changes: readonly Partial<TakeStep>[] = [
    ...[{}, {}, {}, { cost: 2 }, { waitMs: 5_000 }, { blockMs: 900 }, { ahead: 1 }, { back }],
    ...[{ mayRefund: true }, { policies: [own] }, { prefix: "l/" }],
  ];
  const step = fc.tuple(fc.nat(2), fc.constantFrom(...changes)).map(([user, change]): TakeStep => {
    const keys = [`l/x/t${user}`, "l/x/T"].slice(0, change.policies?.length);
    return { ...usual, keys, waitMs: 0, ...change };
  });
  let saved = 0;
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      const [apart, together] = [new ProcedureStore(), new ProcedureStore()];
      const folded = take.fold?.(steps as never) as typeof steps;
      saved += steps.length - folded.length;
      assert.deepEqual(together.run(take, folded), apart.run(take, steps));
      assert.deepEqual(together.kvs, apart.kvs);
    }),
  );
  assert.ok(saved > 0, "no steps were folded");
});

test("[LIM-8] a bucket in regular use is not deleted between its calls", () => {
  const fixture = new Fixture();
  const policy = { ...policyOf("token-bucket", 1_000, 1_000), periodMs: 60_000 };
  for (let call = 0; call < 10; call++) {
    fixture.take([policy], ["t"], {});
    fixture.store.tick(9_000);
    assert.ok(fixture.store.kvs.has("l/x/t" as Bytes));
  }
  fixture.store.tick(60_000);
  assert.equal(fixture.store.kvs.size, 0);
});

for (const algorithm of ALGORITHMS)
  test(`[LIM-12] clock skew of a few seconds does not refill capacity twice: ${algorithm}`, () => {
    const fixture = new Fixture();
    const policy = policyOf(algorithm, 5, 5);
    const from = 100_000;
    let count = 0;
    for (let ms = 0; ms < 60_000; ms += 20) {
      fixture.store.now = from + ms - ((ms / 20) % 3) * 1_000;
      if (fixture.take([policy], ["t"], {}).ok) count++;
    }
    assert.ok(count <= 5 * 60 + 5, `${count} of at most 305`);
    assert.ok(count >= 5 * 55, `${count} of 300`);
    // A call from a client whose clock is hours ahead must not cause later calls to be refused.
    fixture.store.now += 10 * 3_600_000;
    assert.ok(fixture.take([policy], ["t"], {}).ok);
    fixture.store.now -= 10 * 3_600_000;
    assert.ok(fixture.take([policy], ["t"], {}).ok);
  });

test("[LIM-3] a series of waiting calls leaves the same room as its calls one by one", async () => {
  const upTo = (max: number): fc.Arbitrary<number> => fc.integer({ min: 1, max });
  const run = fc.record({ gapMs: upTo(400), stepMs: upTo(400), cost: upTo(3), times: upTo(20) });
  const call = fc.record({ taken: upTo(12), from: upTo(1_500), cost: upTo(12) });
  const policy = policyOf("token-bucket", 10, 12);
  const property = fc.property(
    fc.array(run, { maxLength: 3 }),
    call,
    (runs, { taken, from, cost }) => {
      const head = [1e6, 0, taken, 0];
      const [series, singles] = [[...head], [...head]];
      let at = 0;
      for (const { gapMs, stepMs, cost: each, times } of runs) {
        series.push((at += gapMs), (times - 1) * stepMs, each, times);
        for (let i = 0; i < times; i++) singles.push(i === 0 ? at : (at += stepMs), 0, each, 1);
      }
      const [found = 0, expected = 0] = [series, singles].map((state) =>
        tokenBucket.availableAt(state, from, policy, cost),
      );
      assert.ok(Math.abs(found - expected) < 0.01, `${found}, and not ${expected}`);
    },
  );
  await fc.assert(property, { numRuns: 3_000 });
});

test("[LIM-5] turns that are only almost evenly spaced form no series", () => {
  const [now, policy] = [1.8e12, policyOf("token-bucket", 10, 10)];
  let state: readonly number[] = [];
  for (const ms of [100, 200, 300 + 2 ** -12])
    state = tokenBucket.take(state, now, policy, 1, now + ms);
  assert.deepEqual(state.slice(4, 8), [now + 100, 100, 1, 2]);
});
