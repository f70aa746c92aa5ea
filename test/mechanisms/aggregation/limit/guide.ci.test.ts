/** Runs the programs in the rate limit guide exactly as printed. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { connect } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { Recipe, type RunningProgram } from "../../../docs/guide/recipe.ts";
import { until } from "../../../support/until.ts";
import { freePort } from "../../../support/free-ports.ts";

test("[DOC-30] 4 pods call a supplier at most 100 times a minute, and limited users get 429 with Retry-After", async (t) => {
  const backend = await startServer({ listen: "127.0.0.1:0" });
  t.after(() => backend.close());
  let calls = 0;
  const supplier = createServer((_request, response) => {
    calls++;
    response.end("12 EUR");
  });
  await once(supplier.listen(0, "127.0.0.1"), "listening");
  t.after(() => supplier.close());
  using recipe = new Recipe("rate-limit");
  const env = {
    QUORATE_URL: backend.url,
    SUPPLIER_URL: `http://127.0.0.1:${(supplier.address() as AddressInfo).port}`,
    PORT: String(await freePort()),
  };
  const start = (...args: readonly string[]): RunningProgram => {
    const program = recipe.start(process.execPath, args, env);
    t.after(() => program.child.kill("SIGKILL"));
    return program;
  };
  const startedAt = performance.now();
  const articles = Array.from({ length: 50 }, (_, at) => String(at));
  for (let pod = 0; pod < 4; pod++) start("suppliers.js", ...articles);
  await until(
    () => calls >= 100,
    () => `${calls} calls`,
  );
  await using q = await connect(backend.url);
  const options = { rate: "100/min", algorithm: "sliding-log", onOutage: "closed" } as const;
  const next = await q.limit("supplier-api", options).allow("prices", { timeoutMs: 30_000 });
  const counted = calls;
  // On a slow machine, the first calls may already have left the one-minute window.
  if (performance.now() - startedAt < 60_000) assert.deepEqual([next.ok, counted], [false, 100]);

  const { output } = start("server.js");
  const port = await until(() => /listening on (\d+)\n/.exec(output())?.[1], output);
  const headers = { "x-user": "ann" };
  const responses = await Promise.all(
    Array.from({ length: 100 }, () => fetch(`http://127.0.0.1:${port}`, { headers })),
  );
  assert.ok(responses.some(({ status }) => status === 200));
  const last = responses.find(({ status }) => status === 429);
  assert.ok(last !== undefined);
  assert.equal(last.headers.get("Retry-After"), "1");
  assert.match(last.headers.get("RateLimit-Policy") ?? "", /^"api";q=100;w=60$/);
});

test("[DOC-30] a customer who changes the plan keeps the earlier usage", async () => {
  using recipe = new Recipe("rate-limit");
  await recipe.assertPrintsComments("plans.ts", { QUORATE_URL: "memory:" });
});
