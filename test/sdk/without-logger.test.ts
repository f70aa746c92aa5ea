/** What weakens a guarantee is visible on standard error, even if the program has set no logger. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, define, steps } from "../../src/sdk/index.ts";
import { handling, listen } from "../backends/http/gateway.ts";

test("[OUT-STDERR] a limit that admits calls in an outage says so once", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  await using store = await connect("memory:");
  const gateway = await listen(handling(store));
  await using q = await connect(gateway.url("write.a"));
  const limit = q.limit("api", { rate: "1/h", onOutage: "open" });
  await gateway.close();
  for (const key of ["ann", "bob"])
    assert.equal((await limit.allow(key, { timeoutMs: 50 })).ok, true);
  const lines = warn.mock.calls.map((call) => String(call.arguments[0]));
  assert.equal(lines.length, 1);
  assert.match(lines.join(), /^limit api: the backend is unavailable, so onOutage "open" applies/);
});

test("[OUT-STDERR] a saga's step whose result is left out says so once", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  await using q = await connect("memory:");
  const Order = define.saga("order");
  const runs = q.saga(Order);
  runs.work(steps(Order).step("send", { run: (): unknown => new Response("sent") }));
  for (const id of ["1", "2"]) {
    await runs.start(null, { id });
    assert.deepEqual(await runs.result(id), { ok: true, results: {} });
  }
  const lines = warn.mock.calls.map((call) => String(call.arguments[0]));
  assert.equal(lines.length, 1);
  assert.match(lines.join(), /^saga order: step send .*results\.send is of type Response/);
});
