/** Tests the HTTP backend on real sockets, behind a proxy that misbehaves. */
import assert from "node:assert/strict";
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { text as readText } from "node:stream/consumers";
import { after, test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { utf8 } from "../../../src/base/bytes.ts";
import { asUrgent } from "../../../src/mechanisms/kit/object/object.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import { until } from "../../support/until.ts";
import { handling, listen, type Listening } from "./gateway.ts";

const SECRET = "write.secret";
const store = await connect("memory:");
after(() => store.close());
const handle = handling(store);
const stored = store.namespace("secret");

type Fault = (response: ServerResponse, request: IncomingMessage) => void;

/** Returns a client behind a proxy. The proxy passes on each request, and `faults` replace replies. */
async function behindProxy(
  t: TestContext,
): Promise<{ q: Quorate; faults: Fault[]; proxy: Listening }> {
  const faults: Fault[] = [];
  const upstream = await listen(handle);
  const forward = async (...[request, response]: Parameters<RequestListener>): Promise<void> => {
    const fault = faults.shift();
    if (fault === undefined) return handle(request, response);
    const headers = { authorization: `Bearer ${SECRET}`, "content-type": "application/json" };
    const init = { method: "POST", headers, body: await readText(request) };
    await (await fetch(upstream.url() + request.url, init)).text();
    fault(response, request);
  };
  const proxy = await listen((request, response) => void forward(request, response));
  const q = await connect(proxy.url(SECRET));
  t.after(() => q.close().then(() => Promise.all([proxy.close(), upstream.close()])));
  return { q, faults, proxy };
}

/** Replies with an error page that echoes the credentials. */
const page =
  (status: number, headers: Record<string, string> = {}): Fault =>
  (response, request) =>
    void response
      .writeHead(status, { "content-type": "text/html", ...headers })
      .end(`<h1>${request.headers.authorization}</h1>`);
const STREAM = { "content-type": "text/event-stream" };

const FAULTS: Readonly<Record<string, Fault>> = {
  "a 502": page(502),
  "a 404": page(404),
  "an HTML page with status 200": page(200),
  "a redirect": page(307, { location: "/v1/keyspace" }),
  "another program's problem document": (response) =>
    void response
      .writeHead(503, { "content-type": "application/problem+json" })
      .end('{"code":"UNAVAILABLE","detail":"down"}'),
  "a reset connection": (response) => void response.destroy(),
  "a cut body": (response) =>
    void response.writeHead(200, STREAM).write("data: AQ", () => response.destroy()),
  "an empty body": (response) => void response.writeHead(200, STREAM).end(),
  "a damaged body": (response) => void response.writeHead(200, STREAM).end("data: ////\n\n"),
};

for (const [name, fault] of Object.entries(FAULTS))
  test(`[HTB-1] [HTB-2] after ${name}, a write is indefinite and a read is repeated`, async (t) => {
    const { q, faults } = await behindProxy(t);
    faults.push(fault);
    const error = await failsWith(q.counter(name).add(1), "UNAVAILABLE", "indefinite");
    assert.doesNotMatch(inspect(error), /secret/);
    await q.kv.put(name, "value");
    assert.deepEqual(await stored.counter(name).add(1), { ok: true, value: 2 });
    faults.push(fault);
    assert.equal((await q.kv.get(name))?.value, "value");
    assert.equal(faults.length, 0);
  });

test("[HTB-2] a gateway's refusal is definite", async (t) => {
  const { q, faults } = await behindProxy(t);
  const codes = {
    401: "UNAUTHENTICATED",
    403: "PERMISSION_DENIED",
    407: "UNAUTHENTICATED",
    413: "TOO_LARGE",
    429: "OVERLOADED",
  } as const;
  for (const [status, code] of Object.entries(codes)) {
    faults.push(page(Number(status)));
    await failsWith(q.kv.put("refused", ""), code);
  }
});

test("[HTB-1] [HTB-3] while connections are refused, a write waits, and its timeout is definite", async () => {
  const first = await listen(handle);
  await using q = await connect(first.url(SECRET));
  const states: string[] = [];
  q.commitment.keyspace.observe((state) => states.push(state));
  await first.close();
  await failsWith(q.kv.get("late", { timeoutMs: 300 }), "TIMEOUT");
  const error = await failsWith(q.kv.put("never", "", { timeoutMs: 300 }), "TIMEOUT");
  assert.match(error.message, /cannot be reached: connect ECONNREFUSED/);
  const waiting = q.kv.put("late", "");
  const second = await listen(handle, first.port);
  await waiting.finally(() => second.close());
  assert.equal(await stored.kv.get("never"), undefined);
  assert.deepEqual(states, ["connected", "suspended", "connected"]);
});

test("[HTB-1] a write that a stopping handler refuses goes to the next instance", async (t) => {
  const stopped = await connect("memory:");
  const instances = [handle, handling(stopped)];
  const gateway = await listen((...both) => (instances.shift() ?? handle)(...both));
  t.after(() => gateway.close());
  await using q = await connect(gateway.url(SECRET));
  await stopped.close();
  assert.deepEqual(await q.counter("moved").add(1), { ok: true, value: 1 });
  assert.equal(instances.length, 0);
});

test("[HTB-2] a write in flight is indefinite when it is aborted or its keyspace closes", async (t) => {
  const { q, faults } = await behindProxy(t);
  const abort = new AbortController();
  faults.push(() => abort.abort());
  await failsWith(q.kv.put("a", "", { signal: abort.signal }), "ABORTED", "indefinite");
  faults.push(() => void q.commitment.keyspace.close());
  await failsWith(q.kv.put("a", ""), "CLOSED", "indefinite");
  await failsWith(q.kv.put("a", ""), "CLOSED");
});

test("[HTB-4] a watch delivers each change once, however often its connection is cut", async (t) => {
  const { q, proxy } = await behindProxy(t);
  const watch = q.commitment.keyspace.watch({ key: utf8("watched") });
  await watch.ready;
  const values = Array.from({ length: 200 }, (_, at) => String(at));
  const write = (value: string): Promise<unknown> =>
    store.commitment.keyspace.call({
      kind: "put",
      key: utf8("ns/secret/watched"),
      value: utf8(value),
    });
  // The first cut comes before any event. The reader then lags behind, so that its buffer fills.
  for (const [at, value] of values.entries()) {
    if (at % 100 === 0) proxy.cut();
    await write(value);
  }
  const seen: string[] = [];
  for await (const { events } of watch) {
    seen.push(...events.map(({ kv }) => kv.value));
    if (seen.length >= 210) break;
    if (seen.length < values.length) continue;
    proxy.cut();
    await write(String(values.push(String(values.length)) - 1));
  }
  assert.deepEqual(seen, values);
});

test("[HTB-5] credentials go into the header, and into no message", async (t) => {
  const seen: unknown[] = [];
  const gateway = await listen((request, response) => {
    seen.push(request.headers.authorization);
    handle(request, response);
  });
  t.after(() => gateway.close());
  const credentials = { user: "ann", password: "secret:ü" };
  for (const [url, options] of [
    [gateway.url("secret%2F1"), {}],
    [gateway.url("other"), { token: "secret/1" }],
    [gateway.url("ann:secret%3A%C3%BC"), {}],
    [gateway.url(), { credentials }],
  ] as const)
    assert.doesNotMatch(
      inspect(await failsWith(connect(url, options), "UNAUTHENTICATED")),
      /secret/,
    );
  const basic = `Basic ${Buffer.from("ann:secret:ü").toString("base64")}`;
  assert.deepEqual(seen, ["Bearer secret/1", "Bearer secret/1", basic, basic]);
  for (const [url, options] of [
    [gateway.url(), { token: "secret\n" }],
    [gateway.url(), { token: "secret", credentials }],
    [`${gateway.url()}?token=secret`, {}],
    [gateway.url("ann:secret/1"), {}],
    ["memory:", { token: "secret" }],
  ] as const)
    assert.doesNotMatch(inspect(await failsWith(connect(url, options), "CONFIG")), /secret/);
});

test("[HTB-6] connect tells another program from no reply", async () => {
  const other = await listen((request, response) => page(404)(response, request));
  await failsWith(connect(other.url()), "CONFIG");
  await other.close();
  await failsWith(connect(other.url()), "UNAVAILABLE");
});

test("[HTB-7] a backlog of calls uses 64 connections, and does not delay a heartbeat", async (t) => {
  let held: (() => void)[] | undefined;
  const gateway = await listen((...both) =>
    held === undefined ? handle(...both) : void held.push(() => handle(...both)),
  );
  t.after(() => gateway.close());
  await using q = await connect(gateway.url(SECRET));
  const { keyspace } = q.commitment;
  const { id } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 60_000 });
  const backlog: (() => void)[] = (held = []);
  const options = { timeoutMs: 60_000 };
  const calls = Array.from({ length: 80 }, () => q.kv.put("backlog", "", options));
  await until(
    () => backlog.length >= 64,
    () => `${backlog.length} requests`,
  );
  held = undefined;
  assert.ok((await keyspace.call({ kind: "leaseKeepAlive", id })).ttlMs > 0);
  await failsWith(q.kv.put("queued", "", { timeoutMs: 20 }), "TIMEOUT");
  assert.equal(backlog.length, 64);
  for (const release of backlog) release();
  await Promise.all(calls);
});

test("[HTB-7] urgent calls have 64 connections of their own", async (t) => {
  let held: (() => void)[] | undefined;
  const gateway = await listen((...both) =>
    held === undefined ? handle(...both) : void held.push(() => handle(...both)),
  );
  t.after(() => gateway.close());
  await using q = await connect(gateway.url(SECRET));
  const send = (timeoutMs: number): Promise<unknown> =>
    q.commitment.keyspace.call({ kind: "status" }, asUrgent({ timeoutMs }));
  const backlog: (() => void)[] = (held = []);
  const calls = Array.from({ length: 64 }, () => send(60_000));
  await until(
    () => backlog.length === 64,
    () => `${backlog.length} requests`,
  );
  held = undefined;
  await q.kv.get("a");
  await failsWith(send(300), "TIMEOUT");
  for (const release of backlog) release();
  await Promise.all(calls);
});
