/** Tests rate limits while the backend is unavailable. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SendQueue } from "../../../../src/backends/send-queue/send-queue.ts";
import { httpOf, connect, type LimitOptions } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { until } from "../../../support/until.ts";
import { serve } from "../server-process.ts";

const rate = "50/d";
/** On a slow machine, the default of 1 s could declare an outage before the test causes one. */
const PATIENT = { timeoutMs: 60_000 };
const policies = ["open", "closed", "local-share"] as const;

describe("limit during an outage", { timeout: 100_000 }, () => {
  for (const signal of ["SIGSTOP", "SIGKILL"] as const)
    test(`[LIM-14] the onOutage policy applies after the server receives ${signal}`, async (t) => {
      const server = await serve(t);
      const q = await connect(server.url);
      t.after(() => q.close());
      const [opens, closes, shares] = policies.map((onOutage) =>
        q.limit("api", { rate, onOutage }),
      );
      assert.ok(opens !== undefined && closes !== undefined && shares !== undefined);
      for (const each of [opens, closes, shares]) assert.ok((await each.allow("ann", PATIENT)).ok);
      server.child.kill(signal);
      const [open, closed, ...local] = await Promise.all(
        [opens, closes, ...Array.from({ length: 10 }, () => shares)].map((each) =>
          each.allow("ann", { timeoutMs: 300 }),
        ),
      );
      assert.ok(open?.ok === true && open.outage);
      assert.ok(closed?.ok === false && closed.reason === "outage");
      const headers = { "RateLimit-Policy": '"api";q=50;w=86400', "Retry-After": "1" };
      assert.deepEqual(httpOf(closed), { status: 503, headers });
      // `local-share` admits a tenth of the rate.
      assert.equal(local.filter(({ ok }) => ok).length, 5);
      for (const each of local) assert.equal(httpOf(each).status, each.ok ? 200 : 503);
      if (signal === "SIGKILL") return;
      server.child.kill("SIGCONT");
      const isBack = async (): Promise<boolean> => {
        const result = await opens.allow("ann");
        return result.ok && !result.outage;
      };
      await until(isBack, () => "the limit still reports an outage");
    });

  test("[LIM-14] if the backend hangs, the onOutage policy applies after timeoutMs, 1 s by default", async () => {
    await using made = await virtual();
    const { clock } = made;
    const { q } = await made.another("client");
    const api = q.limit("api", { rate, onOutage: "open" });
    assert.ok((await api.allow("ann")).ok);
    const { keyspace } = q.commitment;
    const run = keyspace.run.bind(keyspace);
    const queue = new SendQueue({ clock: q.commitment.clock, label: "hung", merges: true });
    keyspace.run = (procedure, args, call) => queue.run(procedure, args, call, () => () => {});
    const from = clock.elapsedMs;
    for (const [options, ms] of [
      [{ timeoutMs: 50 }, 50],
      [{}, 1_000],
    ] as const) {
      const result = await clock.runUntil(api.allow("ann", options));
      assert.ok(result.ok && result.outage);
      assert.equal(clock.elapsedMs - from, ms);
    }
    Object.assign(keyspace, { run });
  });

  test("[LIM-14] wait() keeps retrying during an outage until waitMs has passed", async (t) => {
    const server = await serve(t);
    const q = await connect(server.url);
    t.after(() => q.close());
    const options: LimitOptions = { rate: "100/s", onOutage: "closed" };
    const api = q.limit("api", options);
    assert.ok((await api.allow("ann", PATIENT)).ok);
    server.child.kill("SIGSTOP");
    const short = await api.wait("ann", { waitMs: 200, timeoutMs: 100 });
    assert.ok(!short.ok && short.reason === "outage");
    const waiting = api.wait("ann", { timeoutMs: 100 });
    const late = api.wait("ann", { timeoutMs: 100 });
    await Promise.race([late, api.wait("bob", { waitMs: 300, timeoutMs: 100 })]);
    server.child.kill("SIGCONT");
    assert.ok((await waiting).ok && (await late).ok);
  });

  test("[LIM-14] ABORTED, INVALID and CLOSED are thrown and not treated as an outage", async () => {
    const q = await connect("memory:");
    const api = q.limit("api", { rate, onOutage: "open" });
    const stop = AbortSignal.abort();
    await assert.rejects(api.allow("ann", { signal: stop }), { code: "ABORTED" });
    await assert.rejects(api.allow("ann", { timeoutMs: -1 }), { code: "INVALID" });
    await q.close();
    await assert.rejects(api.allow("ann"), { code: "CLOSED" });
  });
});
