/** Tests `blockMs` under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LimitHandle, LimitOptions } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const LOGINS: LimitOptions = { rate: "2/min", blockMs: 600_000, onOutage: "closed" };

/** Returns true, or the delay of the refusal. */
async function attempt(limit: LimitHandle, key: string | string[] = "ann"): Promise<true | number> {
  const result = await limit.allow(key);
  return result.ok || result.retryAfterMs;
}

for (const algorithm of ["token-bucket", "sliding-log", "sliding-counter", "fixed-window"] as const)
  test(`[LIM-18] with ${algorithm}, a key that exceeds its rate is refused for blockMs, and then leaves nothing behind`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const logins = q.limit("logins", { ...LOGINS, algorithm });
    for (const wanted of [true, true, 600_000]) assert.equal(await attempt(logins), wanted);
    await clock.advance(599_000);
    assert.equal(await attempt(logins), 1_000);
    assert.equal((await logins.wait("ann")).ok, false);
    assert.equal((await logins.get("ann")).remaining, 0);
    assert.equal(await attempt(logins, "bob"), true);
    await clock.advance(1_000);
    assert.equal(await attempt(logins), true);
    await clock.advance(3_600_000);
    assert.equal((await logins.explain()).keys, 0);
  });

test("[LIM-18] reset() ends a block, a refund does not, and a group's limit blocks nobody", async () => {
  await using world = await virtual();
  const logins = world.q.limit("logins", { ...LOGINS, within: { rate: "3/min" } });
  const [ann, bob] = [
    ["acme", "ann"],
    ["acme", "bob"],
  ];
  const reserved = await logins.reserve(ann);
  assert.ok(reserved.ok);
  for (const wanted of [true, 600_000]) assert.equal(await attempt(logins, ann), wanted);
  for (const wanted of [true, 20_000]) assert.equal(await attempt(logins, bob), wanted);
  await reserved.cancel();
  assert.equal(await attempt(logins, ann), 600_000);
  await logins.reset(ann);
  assert.equal(await attempt(logins, ann), true);
});

test("[LIM-18] a short block does not admit a key before its rate does", async () => {
  await using world = await virtual();
  const logins = world.q.limit("logins", { ...LOGINS, blockMs: 1_000 });
  for (const wanted of [true, true, 30_000]) assert.equal(await attempt(logins), wanted);
  assert.throws(() => world.q.limit("a", { ...LOGINS, blockMs: 0 }), { code: "INVALID" });
});
