/** Budgets of tokens and the quotas of plans, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";

const [MINUTE_MS, HOUR_MS] = [60_000, 3_600_000];
const closed = { onOutage: "closed" } as const;

for (const algorithm of ["token-bucket", "fixed-window"] as const)
  for (const [estimate, cost] of [
    [3_000, 1_000],
    [1_000, 3_000],
  ] as const)
    test(`[LIM-24] eight callers use 90 to 105 % of a budget (${algorithm}, ${cost} for ${estimate})`, async (t) => {
      await using world = await virtual();
      const { q, clock } = world;
      const budget = q.limit("tokens", { rate: "60000/min", algorithm, ...closed });
      let used = 0;
      const call = async (): Promise<void> => {
        for (;;) {
          const turn = await budget.wait("model", { cost: estimate });
          if (!turn.ok || clock.elapsedMs >= HOUR_MS) return;
          used += cost;
          await clock.sleep(2_000);
          await turn.settle(cost);
        }
      };
      await clock.runUntil(Promise.all(upTo(8).map(call)), { withinMs: 2 * HOUR_MS });
      const share = used / (60 * 60_000);
      t.diagnostic(`${Math.round(1_000 * share) / 10} %`);
      assert.ok(share >= 0.9 && share <= 1.05, String(share));
    });

test("[LIM-24] a debt delays later calls, and only the first correction counts", async () => {
  await using world = await virtual();
  const budget = world.q.limit("tokens", { rate: "100/min", ...closed });
  const reservation = await budget.reserve("a", { cost: 10 });
  assert.ok(reservation.ok);
  await assert.rejects(reservation.settle(1.5), { code: "INVALID" });
  assert.deepEqual(await reservation.settle(350), { ok: true, duplicate: false });
  assert.deepEqual(await reservation.cancel(), { ok: true, duplicate: true });
  const refused = await budget.allow("a", { cost: 50 });
  assert.ok(
    !refused.ok && Math.abs(refused.retryAfterMs - 3 * MINUTE_MS) < 10,
    JSON.stringify(refused),
  );

  const other = await budget.reserve("b", { cost: 80 });
  assert.ok(other.ok);
  await (
    await world.another("p")
  ).q
    .limit("tokens", { rate: "100/min", ...closed })
    .settle("b", other.id, 30);
  assert.equal((await budget.get("b")).remaining, 70);
  await assert.rejects(budget.settle("b", "nonsense", 1), { code: "INVALID" });
});

test("[LIM-25] a month and a day end at midnight in their time zone", async () => {
  await using world = await virtual({ startAt: new Date("2027-03-01T09:00Z") });
  const { q, clock } = world;
  const timeZone = "Europe/Berlin";
  const [monthly, daily] = [
    q.limit("plan", { rate: "2/month", timeZone, ...closed }),
    q.limit("plan", { rate: "1/d", timeZone, ...closed }),
  ];
  const retryAt = async (limit: typeof daily): Promise<string> => {
    for (;;) {
      const result = await limit.allow("acme");
      if (!result.ok) return new Date(Number(clock.now()) + result.retryAfterMs).toISOString();
    }
  };
  assert.equal(await retryAt(monthly), "2027-03-31T22:00:00.000Z");
  assert.partialDeepStrictEqual(await take(monthly.list()), [
    { rate: "2/month", state: "limited", retryAt: new Date("2027-03-31T22:00Z") },
  ]);
  await clock.advance(27 * 24 * HOUR_MS);
  assert.equal(await retryAt(daily), "2027-03-28T22:00:00.000Z", "a day of 23 hours");
  assert.equal((await monthly.allow("acme")).ok, false);
  await clock.advance(4 * 24 * HOUR_MS);
  const reservation = await monthly.reserve("acme");
  assert.ok(reservation.ok);
  await reservation.settle(3);
  assert.equal(await retryAt(monthly), "2027-04-30T22:00:00.000Z");
  await clock.advance(30 * 24 * HOUR_MS);
  assert.equal((await monthly.get("acme")).remaining, 1, "the debt counts in the next month");
  await clock.advance(300 * 24 * HOUR_MS);
  assert.equal(await retryAt(monthly), "2028-02-29T23:00:00.000Z");
});

test("[LIM-24] two debts fill the next window before any later one", async () => {
  await using world = await virtual();
  const plan = world.q.limit("plan", { rate: "25/month", ...closed });
  for (const [reservation, cost] of [
    [await plan.reserve("a"), 27],
    [await plan.reserve("a"), 51],
  ] as const)
    assert.ok(reservation.ok && (await reservation.settle(cost)).ok);
  await world.clock.advance(32 * 24 * HOUR_MS);
  assert.equal((await plan.get("a")).remaining, 0);
});

test("[LIM-25] options that cannot make a calendar window are refused", async () => {
  await using world = await virtual();
  const refuses = (options: object, message: RegExp): void =>
    assert.throws(() => world.q.limit("plan", { rate: "1/month", ...closed, ...options }), {
      code: "INVALID",
      message,
    });
  refuses({ timeZone: "Mars/Base" }, /timeZone is "Mars\/Base"/);
  refuses({ algorithm: "token-bucket" }, /calendar window/);
  refuses({ rate: "1/min", timeZone: "UTC" }, /timeZone needs/);
});

test("[LIM-26] a rate of 0 refuses every call at once, also with onOutage open", async () => {
  await using world = await virtual();
  const none = world.q.limit("plan", { rate: "0/month", onOutage: "open" });
  for (const method of ["allow", "reserve", "wait"] as const)
    assert.partialDeepStrictEqual(await none[method]("acme", { cost: 5 }), {
      ok: false,
      reason: "limited",
      remaining: 0,
    });
  assert.equal((await none.get("acme")).remaining, 0);
  await assert.rejects(none.settle("acme", "10_1", 500), /has the rate 0/);
});
