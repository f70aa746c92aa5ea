import assert from "node:assert/strict";
import { get } from "node:http";
import { describe, test, type TestContext } from "node:test";
import { fail } from "../../src/base/errors.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { startGateway } from "../../src/server/gateway.ts";
import { startServer } from "../../src/server/index.ts";
import { until } from "../support/until.ts";
import { Caller } from "./secured.ts";

const ALLOWED = "https://ops.example.com";
const LISTEN = { listen: "127.0.0.1:0", allowOrigins: [ALLOWED] };

interface Open {
  readonly q: Quorate;
  readonly caller: Caller;
  readonly stop: () => Promise<void>;
}

async function openServer(t: TestContext): Promise<Open> {
  const server = await startServer(LISTEN);
  const q = await connect(server.url);
  const stop = (): Promise<void> => q.close().then(() => server.close());
  t.after(stop);
  return { q, caller: new Caller(server.clientUrls[0] ?? ""), stop };
}

async function openGateway(t: TestContext, wrap = (real: Keyspace) => real): Promise<Open> {
  const q = await connect("memory:");
  const commitment = { ...q.commitment, keyspace: wrap(q.commitment.keyspace) };
  const gateway = await startGateway({ commitment }, { ...LISTEN, warn: () => {} });
  t.after(() => gateway.close().then(() => q.close()));
  return { q, caller: new Caller(gateway.url), stop: () => gateway.close() };
}

/** `fetch` cannot set the Host header. */
function statusWithHost(url: string, host: string): Promise<number | undefined> {
  return new Promise((resolve) =>
    get(url, { headers: { host } }, (got) => resolve(got.resume().statusCode)),
  );
}

const waiters = async (q: Quorate, count: number): Promise<unknown> =>
  await until(
    async () => (await q.lock("a").explain()).waiters.length === count,
    () => `${count} waiters`,
  );

for (const [title, open] of [
  ["our server", openServer],
  ["serve --backend", openGateway],
] as const)
  describe(title, { concurrency: true }, () => {
    test("[PRO-12] a foreign Host gets 403 on loopback, and an allowed one does not", async (t) => {
      const { caller } = await open(t);
      const url = `${caller.url}/v1/objects`;
      assert.equal(await statusWithHost(url, "other.example"), 403);
      assert.equal(await statusWithHost(url, "localhost.other.example"), 403);
      assert.equal(await statusWithHost(`${caller.url}/metrics`, "other.example"), 403);
      assert.equal(await statusWithHost(url, "ops.example.com"), 200);
      assert.equal(await statusWithHost(url, "localhost:80"), 200);
    });

    test("[PRO-12] only an allowed origin gets the headers that let a page read", async (t) => {
      const { caller } = await open(t);
      for (const [origin, expected] of [
        [ALLOWED, ALLOWED],
        ["http://127.0.0.1:1", null],
        ["null", null],
      ] as const) {
        const { status, headers } = await caller.post(
          "counter/add",
          { name: "a", by: 1 },
          { headers: { origin } },
        );
        assert.deepEqual(
          [status, headers.get("access-control-allow-origin")],
          [expected ? 200 : 403, expected],
        );
      }
    });

    test("[PRO-6] a body that would be changed by parsing, or is too large, is refused", async (t) => {
      const { caller, q } = await open(t);
      const add = (payload: string): string => `{"name":"a","payload":${payload}}`;
      for (const [body, status] of [
        [add("9007199254740993"), 400],
        [Buffer.from(add('"\xff"'), "latin1"), 400],
        [add("[".repeat(100_000) + "]".repeat(100_000)), 400],
        [add(`"${"x".repeat(6 << 20)}"`), 413],
        ["", 400],
      ] as const) {
        const reply = await caller.send("queue/add", { method: "POST", body });
        assert.deepEqual([reply.status, reply.body["outcome"]], [status, "definite"]);
        assert.equal(reply.headers.get("x-content-type-options"), "nosniff");
      }
      assert.equal((await caller.send("queue?name=%ff")).status, 400);
      assert.equal((await q.queue("a").explain()).ready, 0);
      const exact = add('["9007199254740993\\"[[", 9007199254740991, 1.2345678901234567e30]');
      assert.equal((await caller.send("queue/add", { method: "POST", body: exact })).status, 200);
    });

    test("[PRO-6] a deadline beyond the range of dates is still an instant", async (t) => {
      const { caller } = await open(t);
      const forever = { keepMs: 1, onUnknown: "rerun", claimMs: Number.MAX_SAFE_INTEGER };
      const { body } = await caller.post("once/begin", { name: "a", key: "k", ...forever });
      assert.equal(body["expiresAt"], "9999-12-31T23:59:59.999Z");
    });

    test("[PRO-4] a caller that disconnects has left the queue", async (t) => {
      const { caller, q } = await open(t);
      const held = await q.lock("a").acquire();
      const leave = new AbortController();
      const body = { name: "a", ttlMs: 60_000, waitMs: 60_000, client: { service: "billing" } };
      const poll = caller.post("lock/lease", body, { signal: leave.signal });
      await waiters(q, 1);
      assert.match((await q.lock("a").explain()).waiters[0]?.who ?? "", /^billing@/);
      leave.abort();
      await assert.rejects(poll);
      await waiters(q, 0);
      await held.release();
      assert.deepEqual((await q.lock("a").explain()).holders, []);
    });

    test("[PRO-14] stopping ends a long poll and a stream with a reason", async (t) => {
      const { caller, q, stop } = await open(t);
      await caller.post("lock/lease", { name: "a", ttlMs: 60_000 });
      const poll = caller.post("lock/lease", { name: "a", ttlMs: 60_000, waitMs: 60_000 });
      const stream = await caller.fetch("events?kind=lock&name=a");
      await waiters(q, 1);
      await stop();
      const { status, body } = await poll;
      assert.deepEqual([status, body["code"], body["retry"]], [503, "SHUTDOWN", "backoff"]);
      assert.match(await stream.text(), /event: end\ndata: .*"SHUTDOWN"/);
    });

    test("a call with the header If-Match is refused, and has no effect", async (t) => {
      const { caller, q } = await open(t);
      await q.queue("a").add(1, { id: "x" });
      const headers = { "if-match": '"stale"' };
      const { body } = await caller.post("queue/cancel", { name: "a", id: "x" }, { headers });
      assert.equal(body["code"], "INVALID");
      assert.equal((await q.queue("a").get("x"))?.state, "ready");
    });

    test("[PRO-5] concurrent requests with one idempotency key have one effect and one result", async (t) => {
      const { caller, q } = await open(t);
      const headers = { "idempotency-key": "k" };
      const add = () => caller.post("counter/add", { name: "a", by: 1 }, { headers });
      const replies = await Promise.all(Array.from({ length: 8 }, add));
      assert.deepEqual(
        new Set(replies.map(({ text }) => text)),
        new Set(['{"ok":true,"value":1}']),
      );
      assert.equal(await q.counter("a").get(), 1);
    });
  });

/** Fails the first call of a counter's procedure, before or after the store has run it. */
function failingOnce(outcome: "definite" | "indefinite"): (real: Keyspace) => Keyspace {
  let hasFailed = false;
  return (real) => ({
    ...real,
    async run(procedure, args, options) {
      if (hasFailed || !procedure.name.includes("counter"))
        return await real.run(procedure, args, options);
      hasFailed = true;
      if (outcome === "indefinite") await real.run(procedure, args, options);
      throw fail("UNAVAILABLE", {
        object: "store",
        what: `${real.label} is away`,
        remedy: "Wait.",
        outcome,
      });
    },
  });
}

for (const [outcome, repeated] of [
  ["definite", [200, undefined]],
  ["indefinite", [409, "indefinite"]],
] as const)
  test(`[PRO-5] a request that is repeated after an error that is ${outcome} has one effect`, async (t) => {
    const { caller, q } = await openGateway(t, failingOnce(outcome));
    const add = async (): Promise<unknown> => {
      const headers = { "idempotency-key": "k" };
      const { status, body, text } = await caller.post(
        "counter/add",
        { name: "a", by: 1 },
        { headers },
      );
      assert.doesNotMatch(text, /memory:/);
      return [status, body["outcome"]];
    };
    assert.deepEqual([await add(), await add()], [[503, outcome], repeated]);
    assert.equal(await q.counter("a").get(), 1);
  });
