/** Each attempt to store an oversized result delays other calls, so there must be few. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../src/testing/index.ts";

test("[WRK-3] a result that is too large is sent at most twice", async (t) => {
  await using world = await virtual();
  const run = t.mock.method(world.q.commitment.keyspace, "run");
  const jobs = world.q.queue("jobs", { keepResultMs: 60_000 });
  const value = "x".repeat(5e6);
  jobs.work(() => value, { onError: () => {} });
  const ended = jobs.add(1, { id: "a" }).then(() => jobs.result("a"));
  const result = await world.clock.runUntil(ended);
  assert.match(result.ok ? "" : result.why, /too large/);
  const sizes = run.mock.calls.map((call) => JSON.stringify(call.arguments[1]).length);
  const sends = sizes.filter((size) => size > value.length).length;
  assert.ok(sends >= 1 && sends <= 2, `${sends} sends`);
});
