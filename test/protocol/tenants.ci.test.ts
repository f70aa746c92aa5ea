/** Tests the two levels of trust, and the bounds of a tenant. */
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { createConnection } from "node:net";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { hostClock } from "../../src/host/clock.ts";
import { calls } from "../../src/protocol/calls.ts";
import { type Permission, protocolHandler } from "../../src/protocol/index.ts";
import { inputSchema } from "../../src/protocol/json-schema.ts";
import { queries } from "../../src/protocol/queries.ts";
import { connect } from "../../src/sdk/index.ts";
import { handling, listen } from "../backends/http/gateway.ts";
import { upTo } from "../support/shorthands.ts";
import { SimClock } from "../support/sim-clock.ts";
import { until } from "../support/until.ts";

type Body = Readonly<Record<string, unknown>>;

const TENANT = { access: "write", namespace: "acme" } as const;
const QUOTA_BYTES = 200_000;

async function setUp(t: TestContext, permission: Permission = TENANT, clock = hostClock) {
  const q = await connect("memory:");
  const ended = new AbortController();
  t.after(() => (ended.abort(), q.close()));
  const { fetch, node } = protocolHandler(
    { commitment: { ...q.commitment, clock, logger: { warn: () => {} } } },
    {
      authorize: ({ headers }) =>
        headers.has("other") ? { ...TENANT, namespace: "other" } : permission,
    },
  );
  const send = (
    path: string,
    body?: Body | string | ReadableStream,
    own = {},
  ): Promise<Response> => {
    const isRaw = typeof body === "string" || body instanceof ReadableStream;
    const post = body !== undefined && {
      method: "POST",
      body: isRaw ? body : JSON.stringify(body),
    };
    const headers = { "content-type": "application/json", ...own };
    const init = { ...post, headers, duplex: "half", signal: ended.signal } as const;
    return fetch(new Request(`http://localhost/v1/${path}`, init));
  };
  const ask = async (...args: Parameters<typeof send>): Promise<Body> =>
    (await (await send(...args)).json()) as Body;
  /** Repeats a call until it is refused, and returns how often it passed. */
  const fill = async (path: string, body: (at: number) => Body): Promise<number> => {
    for (let at = 0; at < 1_000; at++) {
      const { code, outcome } = await ask(path, body(at));
      if (code !== undefined) return (assert.deepEqual([code, outcome], ["QUOTA", "definite"]), at);
    }
    return assert.fail(`${path} was never refused`);
  };
  const storedBytes = async (): Promise<number> => {
    const { kvs } = await q.commitment.keyspace.call({
      kind: "range",
      key: utf8("a"),
      end: utf8("z"),
    });
    return kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  };
  return { q, acme: q.namespace("acme"), node, send, ask, fill, storedBytes };
}

test("[PRO-15] only a grant with keyspace may connect, and the error names the remedy", async (t) => {
  await using store = await connect("memory:");
  let permission: Permission = TENANT;
  const server = await listen(handling(store, { authorize: () => permission }));
  t.after(() => server.close());
  const refused = { code: "PERMISSION_DENIED", outcome: "definite", message: /keyspace: true/ };
  await assert.rejects(connect(server.url()), refused);
  permission = { ...TENANT, keyspace: true };
  await using q = await connect(server.url());
  await q.kv.put("inv/i/hx", "[]");
  for (permission of [TENANT, { access: "write" }, { ...TENANT, keyspace: false }] as const) {
    await assert.rejects(q.kv.put("inv/i/hx", "forged"), refused);
    await assert.rejects(q.counter("a").add(1), refused);
  }
});

test("[PRO-9] a permission with an unknown or unusable field grants nothing", async (t) => {
  for (const fields of [
    { namepsace: "acme" },
    { namepsace: undefined },
    { namespace: "acme", keyspace: "false" },
    { namespace: "acme", keyspace: true, quotaBytes: 1 },
    { quotaBytes: 1 },
  ]) {
    const { ask } = await setUp(t, { access: "read", ...fields } as never);
    assert.equal((await ask("objects"))["code"], "UNAVAILABLE", JSON.stringify(fields));
  }
});

test("[PRO-16] a tenant at its quota adds nothing, but finishes work, locks and deletes", async (t) => {
  const { ask, fill, storedBytes } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const job = { name: "jobs", payload: "x".repeat(10_000) };
  const once = { "idempotency-key": "k" };
  const first = await ask("queue/add", job, once);
  const added = 1 + (await fill("queue/add", () => job));
  assert.deepEqual(await ask("queue/add", job, once), first);
  assert.ok(added >= 15 && (await storedBytes()) < 1.125 * QUOTA_BYTES, `${added} jobs`);
  assert.equal((await ask("queue/add?namespace=inner", job))["code"], "QUOTA");
  assert.equal((await ask("queue/add", job, { other: "1" }))["ok"], true);
  assert.equal((await ask("lock/lease", { name: "a", ttlMs: 60_000 }))["ok"], true);
  const [claimed] = (await ask("queue/claim", { name: "jobs" }))["jobs"] as Body[];
  assert.equal(
    (await ask("queue/complete", { name: "jobs", claimId: claimed?.["claimId"] }))["ok"],
    true,
  );
  await fill("election/lease", (at) => ({
    name: `e${at}`,
    ttlMs: 60_000,
    value: "x".repeat(30_000),
  }));
  assert.ok((await storedBytes()) < 2.125 * QUOTA_BYTES + 11_000);
  assert.equal(
    (await ask("queue/cancelAll", { name: "jobs", state: "ready" }))["count"],
    added - 1,
  );
});

test("[PRO-16] the ledger sees what the SDK has stored and removed", async (t) => {
  const { acme, ask } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  await acme.config("large").set("x".repeat(QUOTA_BYTES));
  const add = (): Promise<Body> => ask("queue/add", { name: "jobs" });
  assert.equal((await add())["code"], "QUOTA");
  await acme.config("large").delete();
  await until(
    async () => (await add())["ok"] === true,
    () => "room",
  );
});

test("[PRO-16] small calls that store much reach the quota too, also at once", async (t) => {
  const quotaBytes = 1_000_000;
  const { ask, storedBytes } = await setUp(t, { ...TENANT, quotaBytes });
  const { revision } = await ask("config/set", { name: "a", value: "x".repeat(200_000) });
  await Promise.all(
    Array.from({ length: 40 }, () => ask("config/rollback", { name: "a", revision })),
  );
  assert.ok((await storedBytes()) < 1.125 * quotaBytes);
});

test("[PRO-16] a mask in a config counts as the value that it can stand for", async (t) => {
  const quotaBytes = 1_000_000;
  const { ask, fill, storedBytes } = await setUp(t, { ...TENANT, quotaBytes });
  await ask("config/set", { name: "a", value: "x".repeat(200_000) });
  assert.ok((await fill("config/set", () => ({ name: "a", value: "[redacted]" }))) > 0);
  assert.ok((await storedBytes()) < 1.125 * quotaBytes);
});

test("[PRO-16] the deadlines that cancelled jobs leave behind count", async (t) => {
  const { ask, storedBytes } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const name = "q".repeat(1_000);
  for (let at = 1; (await ask("queue/add", { name, id: "a", delayMs: at * 1e6 }))["ok"]; at++) {
    await ask("queue/cancel", { name, id: "a" });
    assert.ok((await storedBytes()) < 1.5 * QUOTA_BYTES);
  }
});

test("[PRO-16] a tenant's schedule has one job at a time", async (t) => {
  const { acme, ask } = await setUp(t);
  const plan = { name: "s", queue: "jobs", everyMs: 1_000 };
  for (const more of [{ overlap: "allow" }, { everyMs: 999 }])
    assert.equal((await ask("schedule/addTo", { ...plan, ...more }))["code"], "INVALID");
  await ask("schedule/addTo", plan);
  assert.equal((await acme.schedule("s").explain()).policy?.overlap, "wait");
});

test("[PRO-17] a tenant at its bound of streams can still call, and others still wait", async (t) => {
  const { acme, ask, send } = await setUp(t);
  const poll = { name: "a", count: 1, waitMs: 60_000 };
  const polls = Array.from({ length: 255 }, () => ask("latch/wait", poll));
  const stream = await send("events?kind=latch&name=a");
  assert.equal(stream.status, 200);
  for (const refused of [await ask("latch/wait", poll), await ask("events?kind=latch&name=a")])
    assert.deepEqual([refused["code"], refused["outcome"]], ["OVERLOADED", "definite"]);
  assert.equal(
    (await ask("latch/wait", { ...poll, waitMs: 1 }, { other: "1" }))["reason"],
    "timeout",
  );
  await ask("latch/countDown", { name: "a", count: 1 });
  assert.ok((await Promise.all(polls)).every(({ ok }) => ok));
  assert.equal(await acme.latch("a", { count: 1 }).count(), 0);
  assert.equal((await ask("latch/wait", poll))["ok"], true);
  await stream.body?.cancel();
});

for (const [what, count, bytes] of [
  ["calls", 256, 1],
  ["bytes", 4, 4 << 20],
] as const)
  test(`[PRO-17] a tenant has a bound on ${what} in flight`, async (t) => {
    const { ask } = await setUp(t);
    const ends: (() => void)[] = [];
    const stalled = Array.from({ length: count }, () => {
      const start = (out: ReadableStreamDefaultController): void =>
        out.enqueue(new Uint8Array(bytes));
      const pull = (out: ReadableStreamDefaultController): void =>
        void ends.push(() => out.close());
      return ask("counter/add", new ReadableStream({ start, pull }, { highWaterMark: 0 }));
    });
    await until(
      () => ends.length === count,
      () => "the bodies to stall",
    );
    const add = { name: "a", by: 1 };
    assert.match(
      String((await ask("counter/add", add))["detail"]),
      new RegExp(`${what} in flight`),
    );
    assert.equal((await ask("counter/add", add, { other: "1" }))["value"], 1);
    for (const end of ends) end();
    await Promise.all(stalled);
    assert.equal((await ask("counter/add", add))["value"], 1);
  });

test("[PRO-17] a read of a tenant stops when it holds too much", async (t) => {
  const { acme, ask } = await setUp(t);
  const value = Array.from({ length: 60_000 }, () => []);
  for (let at = 0; at < 5; at++) await acme.config(`c${at}`).set(value);
  assert.equal((await ask("config"))["code"], "TOO_LARGE");
  assert.equal((await ask("config?limit=1&prefix=c1"))["ok"], true);
});

test("[PRO-17] an event stream that nobody reads ends", async (t) => {
  const clock = new SimClock();
  const { q, send } = await setUp(t, { access: "read" }, clock);
  const reader = ((await send("events?kind=counter&name=a")).body ?? assert.fail()).getReader();
  await reader.read();
  while (clock.step(60_000));
  assert.equal((await reader.read()).done, true);
  assert.equal((await q.commitment.keyspace.call({ kind: "status" })).watchers, 0);
});

test("[PRO-18] every text and list of every input has a maximum", () => {
  const unbounded = new Set<string>();
  const visit = (node: unknown, path: string): void => {
    if (typeof node !== "object" || node === null) return;
    const { type, maxLength, maxItems, enum: choices = (node as Body)["const"] } = node as Body;
    if ((type === "string" || type === "array") && (maxLength ?? maxItems ?? choices) === undefined)
      unbounded.add(path);
    for (const [name, each] of Object.entries(node)) visit(each, `${path}.${name}`);
  };
  for (const { kind, name, body } of calls) visit(inputSchema(body), `${kind}/${name}`);
  for (const [path, { input }] of Object.entries(queries)) visit(inputSchema(input), path);
  // These two accept only a few words.
  assert.deepEqual(
    [...unbounded].filter((path) => !/\.(trouble|usage)$/.test(path)),
    [],
  );
});

test("[PRO-18] long names and too many values are refused", async (t) => {
  const { ask, storedBytes } = await setUp(t);
  const queue = "q".repeat(1_300_000);
  assert.equal((await ask("schedule/addTo", { name: "s", queue, delayMs: 1 }))["code"], "INVALID");
  const nested = `namespace=${"n".repeat(1_000)}&`.repeat(2);
  assert.equal((await ask(`counter/add?${nested}`, { name: "a", by: 1 }))["code"], "INVALID");
  // The body is not JSON, so this error shows that the parser has not seen it.
  assert.match(String((await ask("queue/add", `[${"{},".repeat(1e6)}`))["detail"]), /65536 values/);
  assert.equal(await storedBytes(), 0);
});

test("[PRO-18] a document is loaded in pages", async (t) => {
  const { acme, ask } = await setUp(t);
  const updates = Array.from({ length: 6_000 }, () => new Uint8Array(1));
  for (let at = 0; at < 3; at++) await acme.document("a").append(updates);
  const pageAfter = async (afterPosition: number): Promise<unknown> => {
    const page = await ask("document/load", { name: "a", afterPosition });
    return [(page["updates"] as unknown[]).length, page["position"], page["more"]];
  };
  assert.deepEqual(await pageAfter(0), [12_000, 12_000, true]);
  assert.deepEqual(await pageAfter(12_000), [6_000, 18_000, undefined]);
});

test("[PRO-18] a topic explains a bounded number of groups, and says so", async (t) => {
  const { acme, ask } = await setUp(t);
  await ask("topic/create", { name: "a", partitions: 1_024 });
  for (let at = 0; at < 17; at++)
    await acme.topic("a").reset(`g${at}`, "beginning", { create: true });
  const { groups, trouble } = await acme.topic("a").explain();
  assert.deepEqual(
    [groups.length, trouble],
    [16, "only its first 16 groups are shown and measured"],
  );
});

test("[PRO-18] a search for past times lets other work run", async (t) => {
  const { acme } = await setUp(t);
  const schedule = acme.schedule("s", { cron: "* * * * *" });
  await schedule.addTo("jobs", 1);
  let [turns, isDone] = [0, false];
  const turn = (): unknown => isDone || (turns++, setImmediate(turn));
  turn();
  await schedule.pastTimes(new Date(0), new Date(3_200 * 60_000)).next();
  isDone = true;
  assert.ok(turns >= 200, `${turns} turns`);
});

test("[PRO-17] unread responses to long polls stay within the bound", async (t) => {
  const { q, acme, node } = await setUp(t);
  const jobs = acme.queue("a", { keepResultMs: 600_000 });
  await jobs.add(1, { id: "a" });
  const [job] = (await jobs.claim({ claimMs: 600_000 })).jobs;
  let unsent = 0;
  const polls = Array.from({ length: 12 }, () => {
    const request = Object.assign(new EventEmitter(), {
      method: "POST",
      url: "/v1/queue/result",
      headers: { "content-type": "application/json" },
      readableEnded: true,
      body: { name: "a", id: "a", waitMs: 60_000 },
    });
    const response = Object.assign(new EventEmitter(), {
      destroyed: false,
      writeHead: () => {},
      write: () => true,
      end: (json = "") => (unsent += json.length),
      destroy: () => {},
    });
    t.after(() => response.emit("close"));
    return node(request, response);
  });
  await until(
    async () => (await q.commitment.keyspace.call({ kind: "status" })).watchers >= polls.length,
    () => "the polls to wait",
  );
  await jobs.complete(job?.claimId ?? "", { result: "x".repeat(3e6) });
  await Promise.all(polls);
  assert.ok(unsent > 3e6 && unsent < (16 << 20) + 3e6, `${unsent} bytes`);
});

test("[PRO-4] pipelined requests end with their connection", async (t) => {
  const { acme, node } = await setUp(t);
  let open = 0;
  const server = await listen((request, response) => {
    open++;
    response.once("close", () => open--);
    void node(request, response);
  });
  t.after(() => server.close());
  await acme.lock("a").lease({ ttlMs: 600_000 });
  const body = JSON.stringify({ name: "a", ttlMs: 1_000, waitMs: 60_000 });
  const head = `host: a\r\ncontent-type: application/json\r\ncontent-length: ${body.length}`;
  const socket = createConnection(server.port, "127.0.0.1");
  socket.write(`POST /v1/lock/lease HTTP/1.1\r\n${head}\r\n\r\n${body}`.repeat(3));
  const waiters = (count: number): Promise<unknown> =>
    until(
      async () => (await acme.lock("a").explain()).waiting === count,
      () => `${count} waiters`,
    );
  await waiters(3);
  socket.destroy();
  await until(
    () => open < 3,
    () => "the connection to close",
  );
  assert.equal(open, 0);
  await waiters(0);
});

const ESCAPED = "/".repeat(1_000);
const many = <T>(length: number, item: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => item(at));

for (const [path, body] of Object.entries({
  "topic/publishMany": {
    name: ESCAPED,
    events: many(30, (partition) => ({ payload: 1, partition })),
  },
  "queue/add": { name: "a", children: [{ queue: ESCAPED, children: many(30, () => ({})) }] },
  "queue/addMany": { name: ESCAPED, jobs: many(30, () => ({ payload: 1 })) },
  "inventory/stock": { name: ESCAPED, units: many(30, String) },
  "schedule/addTo": { name: "a", queue: ESCAPED, delayMs: 0 },
}))
  test(`[PRO-16] ${path} with long names stays within the quota`, async (t) => {
    const { ask, storedBytes } = await setUp(t, { ...TENANT, quotaBytes: 1e6 });
    if (path.startsWith("topic"))
      for (let at = 0; at < 20; at++)
        await ask(`topic/create?namespace=${at}`, { name: ESCAPED, partitions: 64 });
    const namespaces = path.startsWith("topic") ? 20 : 120;
    const results = await Promise.all(
      many(namespaces, (at) => ask(`${path}?namespace=${at}`, body)),
    );
    assert.deepEqual(new Set(results.map(({ code }) => code)), new Set([undefined, "QUOTA"]));
    assert.ok((await storedBytes()) < 1.125e6, `${await storedBytes()} bytes`);
  });

test("[PRO-16] a schedule counts the job that it will add", async (t) => {
  const { acme, fill, storedBytes } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const count = await fill("schedule/addTo", (at) => ({
    name: `s${at}`,
    queue: ESCAPED + at,
    everyMs: 1e9,
  }));
  for (let at = 0; at < count; at++) await acme.schedule(`s${at}`).runNow();
  await until(
    async () => (await acme.queue(ESCAPED + (count - 1)).explain()).ready === 1,
    () => "the last job",
  );
  assert.ok((await storedBytes()) < 1.25 * QUOTA_BYTES, `${await storedBytes()} bytes`);
});

test("[PRO-16] refused requests leave no idempotency keys behind", async (t) => {
  const { acme, ask } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const add = (): Promise<Body> =>
    ask("queue/add", { name: "a", payload: "x".repeat(QUOTA_BYTES) }, { "idempotency-key": "k" });
  for (const { code } of await Promise.all(many(3, add))) assert.equal(code, "QUOTA");
  const keys = acme.once("idempotency-keys", { keepMs: 1, onUnknown: "hold" });
  assert.equal(await keys.get("k"), undefined);
});

test("[PRO-16] beyond the reserve, a repetition gets its result, and a deletion may have a key", async (t) => {
  const { acme, ask, fill } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const add = (key: string): Promise<Body> =>
    ask("counter/add", { name: "a", by: 1 }, { "idempotency-key": key });
  const first = await add("k");
  for (const name of "ab") await acme.config(name).set("x".repeat(1.05 * QUOTA_BYTES));
  await fill("lock/lease", () => ({ name: "a", ttlMs: 1 }));
  assert.deepEqual(await add("k"), first);
  assert.equal((await add("other"))["code"], "QUOTA");
  assert.equal((await ask("config/delete", { name: "a" }, { "idempotency-key": "d" }))["ok"], true);
});

test("[PRO-16] the error says when idempotency keys fill the quota, and their end makes room", async (t) => {
  const { ask } = await setUp(t, { ...TENANT, quotaBytes: 20_000 });
  for (let at = 0; at < 35; at++)
    await ask("queue/claim", { name: "a" }, { "idempotency-key": `${at}` });
  const add = (): Promise<Body> => ask("queue/add", { name: "a" });
  assert.match(String((await add())["remedy"]), /idempotency keys count too/);
  for (let at = 0; at < 35; at++)
    await ask("once/delete", { name: "idempotency-keys", key: `${at}` });
  await until(
    async () => (await add())["ok"] === true,
    () => "room",
  );
});

test("[PRO-17] commas in a text do not count as values", async (t) => {
  const { ask } = await setUp(t, { ...TENANT, quotaBytes: 1e6 });
  await ask("queue/add", { name: "a", id: "a", payload: ",".repeat(600_000) });
  assert.equal((await ask("queue/get", { name: "a", id: "a" }))["ok"], true);
  assert.equal((await ask("queue/add", { name: "a" }))["ok"], true);
});

for (const path of ["topic/read", "topic/events", "saga/list", "sequence/list"])
  test(`[PRO-17] ${path} with a small limit loads little`, async (t) => {
    const { acme, ask } = await setUp(t);
    const value = many(path === "sequence/list" ? 5_000 : 15_000, () => []);
    for (let at = 0; at * value.length < 300_000; at++)
      if (path === "saga/list") await acme.saga("a").start(value);
      else if (path === "sequence/list") await acme.sequence("a").next(`${at}`, { data: value });
      else await acme.topic("a").publish(value);
    const { code, next, nextPosition } = await ask(path, { name: "a", limit: 1 });
    assert.ok(next ?? nextPosition, String(code));
  });

for (const [path, filter] of [
  ["saga/list", { step: "a" }],
  ["inventory/units", { state: "sold" }],
] as const)
  test(`[PRO-17] ${path} with a filter that matches nothing reads a bounded part`, async (t) => {
    const { acme, ask } = await setUp(t);
    if (path === "inventory/units") await acme.inventory("a").stock(many(600, (at) => `u${at}`));
    else for (let at = 0; at < 8; at++) await acme.saga("a").start("x".repeat(200_000));
    const { items, next } = await ask(path, { name: "a", ...filter });
    assert.deepEqual([items, typeof next], [[], "string"]);
  });

test("[PRO-19] a tenant rests after a long step", async (t) => {
  let nowMs = 0;
  const delays: number[] = [];
  const { ask } = await setUp(t, TENANT, {
    ...hostClock,
    monotonicMs: () => nowMs,
    soon: (fire) => hostClock.soon(() => (fire(), (nowMs ||= 37))),
    after: (delayMs, ...rest) => (delays.push(delayMs), hostClock.after(delayMs, ...rest)),
  });
  await Promise.all(many(2, () => ask("counter/add", {})));
  assert.deepEqual(delays, [37]);
  await ask("counter/add", {}, { other: "1" });
  assert.deepEqual(delays, [37]);
});

test("[PRO-18] the search for a date that a cron expression matches is short", async (t) => {
  const { ask } = await setUp(t);
  const add = (cron: string): Promise<Body> =>
    ask("schedule/addTo", { name: "a", queue: "a", cron });
  const { mock } = t.mock.method(Date, "UTC");
  assert.match(String((await add("0 0 1 2 +5L"))["detail"]), /matches no date/);
  assert.ok(mock.callCount() < 5_000, `${mock.callCount()} dates`);
  mock.restore();
  for (let day = 0; day < 7; day++) assert.equal((await add(`0 0 29 2 +${day}`))["ok"], true);
});

test("[HIS-63] a new payload counts against the quota, and a plain retry does not", async (t) => {
  const { ask, fill } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const [job, payload] = [{ name: "jobs", id: "#1" }, "x".repeat(30_000)];
  await fill("queue/add", () => ({ name: "jobs", payload, delayMs: 600_000 }));
  assert.equal((await ask("queue/retry", { ...job, payload: payload + payload }))["code"], "QUOTA");
  assert.deepEqual(await ask("queue/retry", job), { ok: true });
});

test("[HIS-8] a tenant's quota drops the history of its idle objects before it refuses a job", async (t) => {
  const { q, acme, ask, fill } = await setUp(t, { ...TENANT, quotaBytes: QUOTA_BYTES });
  const queues = [q, ...upTo(16).map(() => acme)].map((on, at) => on.queue(`idle${at}`));
  for (const idle of queues) {
    await idle.addMany(upTo(30).map((at) => ({ payload: 0, id: `${at}`.padEnd(400) })));
    for (const { claimId } of (await idle.claim({ limit: 30 })).jobs) await idle.complete(claimId);
  }
  const ends = async () => (await Promise.all(queues.map((each) => each.lastEnded()))).flat();
  const tooLarge = { name: "jobs", payload: "x".repeat(QUOTA_BYTES) };
  assert.equal((await ask("queue/add", tooLarge))["code"], "QUOTA");
  assert.equal((await ends()).length, 17 * 30);
  const added = await fill("queue/add", () => ({ name: "jobs", payload: "x".repeat(10_000) }));
  assert.ok(added >= 13, `${added} jobs`);
  assert.equal((await ends()).length, 30);
});
