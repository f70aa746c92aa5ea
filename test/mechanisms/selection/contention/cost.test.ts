/** Counts the work that a lock causes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { promiseHooks } from "node:v8";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";

test("[SEL-44] a free lock opens no watch, and creates few promises", async () => {
  await using world = await virtual();
  await world.clock.runUntil(world.q.commitment.session());
  const reply = Promise.resolve({
    result: { state: "owns", created: 1, tokenBase: 0 } as never,
    revision: 1,
  });
  const on = wrapped(world.q, () => ({ run: () => reply, watch: () => assert.fail("a watch") }));
  let promises = 0;
  const stop = promiseHooks.onInit(() => promises++);
  for (let run = 0; run < 100; run++) await lock(on, "x").run(() => {});
  stop();
  assert.ok(promises <= 100 * 32, `${promises} promises`);
});
