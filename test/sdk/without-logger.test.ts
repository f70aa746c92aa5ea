/** What weakens a guarantee is visible on standard error, even if the program has set no logger. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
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
