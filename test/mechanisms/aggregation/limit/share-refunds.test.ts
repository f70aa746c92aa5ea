/** Tests that a process loses no capacity by taking it in advance. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";

const DAILY = { rate: "1000/d", share: true, onOutage: "closed" } as const;

for (const costs of [1, 7])
  test(`[LIM-13] bursts of any size get exactly the rate, with ${costs} costs`, async () => {
    await using world = await virtual();
    const api = world.q.limit("api", DAILY);
    for (const size of [1, 3, 20, 300, 1_000]) {
      for (let left = 1_000, calls = 0; left > 0;) {
        const burst = [];
        do {
          const cost = Math.min(left, 1 + (calls++ % costs));
          burst.push(api.allow([size], { cost }));
          left -= cost;
        } while (calls > 30 && burst.length < size && left > 0);
        for (const { ok } of await Promise.all(burst))
          assert.ok(ok, `${size} at once, ${left} left`);
      }
      const over = await api.allow([size]);
      assert.ok(!over.ok && over.retryAfterMs >= 1);
    }
  });

for (const end of ["idles", "closes"])
  test(`[LIM-13] a process that ${end} refunds its share`, async () => {
    await using world = await virtual();
    const { q } = await world.another("pod");
    for (let at = 0; at < 20; at++) await q.limit("api", DAILY).allow("ann");
    await (end === "idles" ? world.clock.advance(11_000) : q.close());
    assert.equal((await world.q.limit("api", DAILY).get("ann")).remaining, 980);
  });

for (const other of [{ within: { rate: "5000/d" } }, { blockMs: 1_000 }] as const)
  test(`[LIM-13] share cannot be used with ${Object.keys(other).join()}`, async () => {
    await using world = await virtual();
    assert.throws(() => world.q.limit("api", { ...DAILY, ...other }), { code: "INVALID" });
  });

for (const when of ["before", "after"])
  test(`[LIM-13] a renewal that is aborted ${when} the call still refunds the share`, async () => {
    await using world = await virtual();
    const api = world.q.limit("api", DAILY);
    for (let at = 0; at < 20; at++) await api.allow("ann");
    await world.clock.advance(6_000);
    const stop = new AbortController();
    if (when === "before") stop.abort();
    const renewal = api.allow("ann", { signal: stop.signal });
    stop.abort();
    await assert.rejects(renewal, { code: "ABORTED" });
    await world.clock.advance(5_000);
    assert.equal((await api.get("ann")).remaining, 980);
  });
