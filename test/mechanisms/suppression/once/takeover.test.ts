/** A transaction takes over an expired claim at each point of a call that ends this claim. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { once, type OnceHandle } from "../../../../src/mechanisms/suppression/once/once.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";

const OPTIONS = { keepMs: 600_000, onUnknown: "rerun", claimMs: 1_000 } as const;

type End = (pay: OnceHandle, claimId: string) => Promise<{ readonly ok: boolean }>;
const ENDS: Readonly<Record<string, End>> = {
  finish: (pay, claimId) => pay.finish(claimId, "late"),
  resolve: (pay) => pay.resolve("k", { result: "late" }),
  extend: (pay, claimId) => pay.extend(claimId).then(() => pay.finish(claimId, "late")),
};

for (const [name, end] of Object.entries(ENDS))
  test(`[UTX-11] a late ${name} and a transaction agree on one result`, async () => {
    for (const before of [1, 2])
      for (const delayMs of [100, 30_000]) {
        await using world = await virtual();
        const [{ clock }, pay] = [world, world.q.once("pay", OPTIONS)];
        const begun = await pay.begin("k");
        assert.ok(begun.ok && !begun.duplicate);
        await clock.advance(2_000);
        const work = (): Promise<string> => clock.sleep(60_000).then(() => "tx");
        let [requests, taking] = [0, Promise.resolve<unknown>(undefined)];
        const slow = wrapped(world.q, (inner) => ({
          sql: async () => await inner.sql?.(),
          run: async (...all) => {
            if (++requests === before) {
              taking = world.transaction((tx) => pay.run("k", work, { tx }));
              await clock.sleep(delayMs);
            }
            return await inner.run(...all);
          },
        }));
        const ending = end(once(slow, "pay", OPTIONS), begun.claimId);
        const { ok } = await clock.runUntil(ending.catch(() => ({ ok: false })));
        const value = ok ? "late" : "tx";
        assert.deepEqual(await clock.runUntil(taking), { ok: true, value, duplicate: ok });
        assert.equal((await pay.get("k"))?.result, value);
      }
  });
