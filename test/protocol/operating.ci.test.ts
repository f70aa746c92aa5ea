/** Tests what tenants and their operator see over time, and after the operator's mistakes. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { fail } from "../../src/base/errors.ts";
import { calls } from "../../src/protocol/calls.ts";
import { runOnce } from "../../src/protocol/idempotency.ts";
import { type Authorize, protocolHandler } from "../../src/protocol/index.ts";
import { Ledger } from "../../src/protocol/ledger.ts";
import { openApiDocument } from "../../src/protocol/openapi.ts";
import { authorizeByFile } from "../../src/server/token-file.ts";
import { virtual } from "../../src/testing/virtual.ts";

type Body = Readonly<Record<string, unknown>>;

const TENANT = { access: "write", namespace: "acme", quotaBytes: 50_000 } as const;

const WRITER: Authorize = () => ({ access: "write" });

async function setUp(t: TestContext, authorize: Authorize = () => TENANT, redact: string[] = []) {
  const world = await virtual();
  t.after(() => world.close());
  const { q, clock } = world;
  const log: string[] = [];
  const logger = { warn: (line: string) => void log.push(line) };
  const commitment = { ...q.commitment, logger };
  const { fetch } = protocolHandler({ commitment }, { authorize, redact });
  const ask = (path: string, body?: Body, key?: string): Promise<Body> => {
    const headers = { "content-type": "application/json", ...(key && { "idempotency-key": key }) };
    const init = body && { method: "POST", body: JSON.stringify(body), headers };
    const sent = fetch(new Request(`http://localhost/v1/${path}`, init));
    return sent.then((response) => response.json() as Promise<Body>);
  };
  return { q, clock, log, ask };
}

test("[HIS-64] an edit of a config keeps the values that are hidden", async (t) => {
  const { q, ask } = await setUp(t, WRITER, ["password"]);
  await q.config("db").set({ pool: 0, password: "sesame" });
  for (const [pool, changeTypes] of [false, true].entries()) {
    const value = { ...((await ask("config/get", { name: "db" }))["value"] as Body), pool };
    assert.equal((await ask("config/set", { name: "db", value, changeTypes }))["ok"], true);
    assert.deepEqual((await q.config("db").get()).value, { pool, password: "sesame" });
    assert.equal((await ask("config/set", { name: "copy", value }))["code"], "INVALID");
  }
});

test("[CFG-11] a rollback that removes a field needs changeTypes", async (t) => {
  const { q, ask } = await setUp(t, WRITER);
  const { revision } = await ask("config/set", { name: "a", value: { max: 1 } });
  await q.config("a").set({ max: 2, region: "eu" });
  const { code, remedy } = await ask("config/rollback", { name: "a", revision });
  assert.equal(code, "INVALID");
  assert.match(String(remedy), /changeTypes/);
  await ask("config/rollback", { name: "a", revision, changeTypes: true });
  assert.deepEqual((await q.config("a").get()).value, { max: 1 });
});

test("[TOP-7] a read refuses a position that the topic has not reached", async (t) => {
  const { q, ask } = await setUp(t, WRITER);
  for (const payload of [1, 2]) await q.topic("a").publish(payload);
  const next = { name: "a", from: (await ask("topic/read", { name: "a" }))["nextPosition"] };
  assert.deepEqual(await ask("topic/read", next), { ok: true, events: [], nextPosition: 2 });
  await q.topic("a").delete();
  assert.equal((await ask("topic/read", next))["code"], "INVALID");
  await q.topic("a").publish(3);
  assert.equal((await ask("topic/read", next))["code"], "INVALID");
});

test("[PRO-16] at its quota, a tenant can use its stored records, but not add others", async (t) => {
  const { q, ask } = await setUp(t);
  const acme = q.namespace("acme");
  const once = { keepMs: 60_000, onUnknown: "hold" } as const;
  const room = { admit: "1/min", inside: 1 } as const;
  await acme.once("a", once).run("old", () => 7, { payload: 1 });
  await acme.waitingRoom("a", room).enter("old");
  await acme.counter("old").add(5);
  await acme.config("large").set("x".repeat(TENANT.quotaBytes));
  for (const id of ["old", "new"])
    for (const [path, body] of Object.entries({
      "once/begin": { name: "a", key: id, payload: 1, ...once },
      "waiting-room/enter": { name: "a", visitor: id, ...room },
      "counter/add": { name: id, by: -1 },
    }))
      assert.equal((await ask(path, body))["code"], id === "old" ? undefined : "QUOTA", path);
  assert.equal((await ask("guard/admit", { name: "a", token: 1, holder: "ann" }))["ok"], true);
  assert.equal((await ask("latch/countDown", { name: "a", count: 2 }))["ok"], true);
});

test("[PRO-5] resolve is not described as idempotent, because a late rerun allows another attempt", () => {
  const resolve = calls.find(({ kind, name }) => kind === "once" && name === "resolve");
  assert.equal(resolve?.method.access, "write");
  assert.equal(resolve?.method.idempotent, undefined);
});

test("an election refuses slowMs, because its candidates may wait for ever", async (t) => {
  const { ask } = await setUp(t, WRITER);
  const lease = { name: "a", ttlMs: 1_000, slowMs: 50 };
  assert.equal((await ask("election/lease", lease))["code"], "INVALID");
  assert.equal((await ask("lock/lease", lease))["ok"], true);
});

test("a topic that is created with an empty retention keeps its events for ever", async (t) => {
  const { ask } = await setUp(t, WRITER);
  const { policy } = await ask("topic/create", { name: "a", partitions: 1, retention: {} });
  assert.deepEqual((policy as Body | undefined)?.["retention"], {});
});

test("[PRO-13] a user's value that looks like the explanation of a limit is not masked", async (t) => {
  const { q, ask } = await setUp(t, WRITER, ["email"]);
  const value = { kind: "limit", limited: [{ key: "sku-1" }] };
  await q.config("a").set(value);
  assert.deepEqual((await ask("config/get", { name: "a" }))["value"], value);
  assert.deepEqual(((await ask("config?name=a"))["object"] as Body)["value"], value);
  const limit = q.limit("a", { rate: "1/h", onOutage: "closed" });
  await limit.allow("sesame");
  assert.match(JSON.stringify(await ask("limit?name=a")), /"key":\["\[redacted\] /);
});

test("[PRO-16] a call that looks for its record counts what others store meanwhile", async (t) => {
  const acme = (await setUp(t)).q.namespace("acme");
  const ledger = new Ledger(acme.commitment);
  const { quotaBytes } = TENANT;
  const store = (name: string) => acme.config(name).set("x".repeat(0.8 * quotaBytes));
  const growth = (): number => 0.8 * quotaBytes;
  await store("first");
  const isStored = async (): Promise<boolean> => {
    await ledger.run(growth, "reserve", quotaBytes, () => store("other"));
    return true;
  };
  const late = ledger.run(growth, "quota", quotaBytes, () => store("late"), isStored);
  await assert.rejects(late, { code: "QUOTA" });
  assert.notEqual((await acme.config("other").get()).revision, 0);
});

test("[PRO-5] a worker that sends a key with each claim stays within its quota", async (t) => {
  const { ask, clock } = await setUp(t);
  const add = (key?: string): Promise<Body> => ask("counter/add", { name: "a", by: 1 }, key);
  const first = await add("k");
  for (let at = 0; at < 120; at++) {
    assert.equal((await ask("queue/claim", { name: "a" }, `${at}`))["code"], undefined);
    await clock.advance(20_000);
  }
  assert.deepEqual(await add("k"), first);
  assert.equal((await add())["value"], 2);
});

for (const [path, input, keptMs] of [
  ["queue/claim", {}, 120_000],
  ["queue/claim", { claimMs: 600_000 }, 600_000],
  ["lock/lease", { ttlMs: 600_000 }, 600_000],
] as const)
  test(`[PRO-5] the key of ${path} ends after ${keptMs} ms`, async (t) => {
    const { ask, clock } = await setUp(t);
    await ask("queue/add", { name: "a" });
    const claim = (): Promise<Body> => ask(path, { name: "a", ...input }, "k");
    const first = await claim();
    await clock.advance(keptMs - 1_000);
    assert.deepEqual(await claim(), first);
    await clock.advance(2_000);
    assert.notDeepEqual(await claim(), first);
  });

test("[PRO-5] the key of a claim whose result was lost refuses a repetition, and then ends", async (t) => {
  const { q, clock } = await setUp(t);
  const claim = (call: () => Promise<object>) => runOnce(q, "k", 1, call, 10_000);
  const lost = fail("TIMEOUT", { object: "a", what: "", remedy: "" });
  await assert.rejects(
    claim(() => Promise.reject(lost)),
    lost,
  );
  for (let at = 0; at < 2; at++)
    await assert.rejects(
      claim(() => Promise.resolve({})),
      { code: "CALLER_UNKNOWN" },
    );
  await clock.advance(121_000);
  assert.deepEqual(await claim(() => Promise.resolve({})), {});
});

test("[PRO-5] only claims and leases have brief keys, and OpenAPI says so", () => {
  const { paths } = openApiDocument() as { paths: Record<string, { post?: Body }> };
  const names = Object.keys(paths);
  assert.deepEqual(
    names.filter((path) => /2 minutes/.test(String(paths[path]?.post?.["description"]))),
    names.filter((path) =>
      /\/(lease|extendLease|(queue|outbox|once)\/(claim|begin|extend))$/.test(path),
    ),
  );
});

test("[PRO-16] the status shows what a tenant stores, and a full tenant is logged once", async (t) => {
  let quotaBytes = 100;
  const { q, ask, log } = await setUp(t, () => ({ ...TENANT, quotaBytes }));
  for (let at = 0; at < 6; at++) await q.namespace("acme").queue("a").add("x".repeat(10_000));
  // The count for a small quota stops early, and must not serve a larger one.
  await ask("status?usage=true");
  quotaBytes = 50_000;
  for (let at = 0; at < 2; at++)
    assert.equal((await ask("queue/add", { name: "a" }))["code"], "QUOTA");
  assert.equal(log.filter((line) => /acme.*quota of 50000/.test(line)).length, 1);
  const tenant = (await ask("status?usage=true"))["tenant"] as Body;
  assert.equal(tenant["quotaBytes"], quotaBytes);
  assert.ok(Number(tenant["usedBytes"]) > 60_000);
});

test("[PRO-9] a mistake in authorize goes to the log, and the caller gets a definite 503", async (t) => {
  for (const [authorize, logged] of [
    [() => ({ ...TENANT, quotaBytes: "1000" }), /quotaBytes/],
    [() => ({ ...TENANT, namespace: 42 }), /namespace must be text/],
    [() => ({ access: "admin" }), /access/],
    [() => Promise.reject(new Error("jwt expired")), /jwt expired/],
    [() => Promise.reject(fail("TIMEOUT", { object: "db:1", what: "", remedy: "" })), /db:1/],
  ] as const) {
    const { ask, log } = await setUp(t, authorize as Authorize);
    const problem = await ask("objects");
    assert.deepEqual([problem["status"], problem["outcome"]], [503, "definite"]);
    assert.doesNotMatch(JSON.stringify(problem), logged);
    assert.match(log.join(), logged);
  }
});

test("[PRO-24] a tenant learns the code of a backend's error, but not its address", async (t) => {
  const { q, ask, log } = await setUp(t);
  const { keyspace } = q.commitment;
  const what = "connect ECONNREFUSED db.internal:5432";
  for (const code of [
    "TIMEOUT",
    "UNAVAILABLE",
    "MOVED",
    "UNAUTHENTICATED",
    "QUOTA",
    "BUG",
  ] as const) {
    const error = fail(code, { object: what, what, remedy: what, details: { what } });
    const { mock } = t.mock.method(keyspace, "call", () => Promise.reject(error));
    const problem = await ask("status");
    mock.restore();
    assert.deepEqual([problem["code"], problem["outcome"]], [code, error.outcome]);
    assert.doesNotMatch(JSON.stringify(problem), /internal|:5432/);
  }
  assert.equal(log.filter((line) => line.includes(what)).length, 1);
});

test("[PRO-22] the deadlines of a deleted namespace store nothing, and end", async (t) => {
  const { q, ask, clock } = await setUp(t);
  for (const [path, body] of Object.entries({
    "schedule/addTo": { queue: "a", everyMs: 1_000 },
    "queue/add": { delayMs: 9_000 },
    "queue/claim": {},
    "lock/lease": { ttlMs: 9_000 },
  })) {
    assert.equal((await ask(path, { name: "a", ...body }, path))["ok"], true);
    await clock.advance(1_500);
  }
  await q.commitment.keyspace.call({
    kind: "deleteRange",
    key: utf8("ns/acme/"),
    end: utf8("ns/acme0"),
  });
  await clock.advance(2 * 86_400_000);
  const { kvs } = await q.commitment.keyspace.call({
    kind: "range",
    key: utf8("a"),
    end: utf8("z"),
  });
  assert.deepEqual(
    kvs.filter(({ key }) => key.includes("acme")),
    [],
  );
});

const ENTRY = { ...TENANT, token: "t".repeat(16) };

function tokenFile(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-tokens-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const [path, log] = [join(directory, "tokens"), [] as string[]];
  writeFileSync(path, "[]");
  const authorize = authorizeByFile(path, (line) => log.push(line));
  const headers = { authorization: `Bearer ${ENTRY.token}` };
  const loadWith = (...others: object[]): unknown => {
    writeFileSync(path, JSON.stringify([ENTRY, ...others]));
    return authorize(new Request("http://localhost", { headers }));
  };
  return { log, authorize, loadWith };
}

test("[PRO-25] an invalid token file asks for a retry, and the log names the entry and the recovery", (t) => {
  const { log, loadWith } = tokenFile(t);
  const refused = { code: "UNAVAILABLE", outcome: "definite", retry: "backoff" };
  assert.throws(() => loadWith({ ...ENTRY, namespace: "shop", token: "short" }), refused);
  assert.match(log.pop() ?? "", /entry 2 \(namespace shop\): token: /);
  assert.throws(() => loadWith(ENTRY), refused);
  assert.match(log.pop() ?? "", /entry 2 .* same token as entry 1/);
  assert.deepEqual(loadWith(), { ...TENANT, user: "token 1" });
  assert.match(log.join(), /valid again/);
});

test("[PRO-25] a token reaches all namespaces only if its entry says so", (t) => {
  const { log, authorize, loadWith } = tokenFile(t);
  const entry = { token: "a".repeat(16), access: "read" };
  for (const forgotten of [entry, { ...entry, keyspace: true }]) {
    assert.throws(() => loadWith(forgotten), { code: "UNAVAILABLE" });
    assert.match(log.pop() ?? "", /entry 2: namespace: .*"\*"/);
  }
  assert.throws(() => loadWith({ ...entry, namespace: "*", quotaBytes: 1_000 }));
  loadWith({ ...entry, namespace: "*" });
  const headers = { authorization: `Bearer ${entry.token}` };
  const permission = authorize(new Request("http://localhost", { headers }));
  assert.deepEqual(permission, { access: "read", user: "token 2" });
});
