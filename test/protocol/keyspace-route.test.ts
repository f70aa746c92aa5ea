/** Tests that the keyspace route confines its callers, over a connection that may do everything. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { openHttp } from "../../src/backends/http/http.ts";
import { type Bytes, utf8 } from "../../src/base/bytes.ts";
import type { HttpPost } from "../../src/base/ports/http.ts";
import {
  DEADLINE_END,
  DEADLINE_PREFIX,
  deadlineKey,
  FIRE_DEADLINE,
  parseDeadline,
} from "../../src/contract/deadline.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { Procedure } from "../../src/contract/procedure.ts";
import { OPEN_END, type Request as Call, type TxnOperation } from "../../src/contract/requests.ts";
import { hostClock } from "../../src/host/clock.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { allProcedures } from "../../src/mechanisms/procedures.ts";
import type { Grant } from "../../src/protocol/access.ts";
import { type HandlerOptions, protocolHandler } from "../../src/protocol/handler.ts";
import { Load } from "../../src/protocol/load.ts";
import { connect, Quorate } from "../../src/sdk/index.ts";
import { Primitives } from "../../src/sdk/quorate.ts";
import { encodeBody } from "../../src/wire/http/messages.ts";
import { byToken } from "../backends/http/gateway.ts";
import { failsWith } from "../../src/conformance/keyspace/fixture.ts";
import { SimClock } from "../support/sim-clock.ts";
import { serverWithUsers } from "./secured.ts";

const EVERYTHING = { key: OPEN_END, end: OPEN_END };
const put = (key: string, lease?: bigint) =>
  ({ kind: "put", key: utf8(key), value: utf8("value"), lease }) as const;
const txn = (...success: readonly TxnOperation[]) =>
  ({ kind: "txn", compare: [], success, failure: [] }) as const;
const keysOf = async (keyspace: Keyspace): Promise<readonly string[]> =>
  (await keyspace.call({ kind: "range", ...EVERYTHING })).kvs.map(({ key }) => key);

async function setUp(t: TestContext, options: Partial<HandlerOptions> = {}, clock = hostClock) {
  const store = await connect("memory:");
  const clients: Quorate[] = [];
  t.after(async () => {
    for (const each of [...clients, store]) await each.close();
  });
  const on = { commitment: { ...store.commitment, clock } };
  const handler = protocolHandler(on, { authorize: byToken, ...options });
  const send = (
    token: string,
    body: string,
    signal: AbortSignal | null = null,
  ): Promise<Response> => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const init = { method: "POST", headers, body, signal };
    return handler.fetch(new Request("http://localhost/v1/keyspace", init));
  };
  const as = async (token: string): Promise<Quorate> => {
    const post: HttpPost = async (json, signal) => {
      const { status, headers, body } = await send(token, json, signal);
      const text = (body ?? assert.fail()).pipeThrough(new TextDecoderStream());
      return { status, type: headers.get("content-type") ?? "", body: text };
    };
    const ports = { post, clock: hostClock, entropy: hostEntropy };
    const keyspace = await openHttp({ ...ports, label: "http://test", callsMax: 64 });
    const q = new Quorate(keyspace, { identity: store.commitment.identity, sessionTtlMs: 60_000 });
    clients.push(q);
    return q;
  };
  return { store, root: store.commitment.keyspace, as, send };
}

test("[HTB-10] ranges, compares, nested transactions and watches end at the namespace", async (t) => {
  const { root, as } = await setUp(t);
  const { keyspace } = (await as("write.b")).commitment;
  const outside = ["a", "ns/a/x", "ns/b", "ns/b0", "ns/bb/x", "ns/c/x", "z"];
  const watch = keyspace.watch({ ...EVERYTHING, prevKv: true });
  await watch.ready;
  await root.call(txn(...outside.map((key) => put(key))));
  const compare = [
    { ...EVERYTHING, result: "equal", target: { kind: "version", value: 0 } },
  ] as const;
  const nested = await keyspace.call(txn({ ...txn(put("z")), compare }));
  assert.ok(nested.responses[0]?.kind === "txn" && nested.responses[0].succeeded);
  assert.deepEqual(await keysOf(keyspace), ["z"]);
  for (const end of [OPEN_END, "\xff\xff" as Bytes]) {
    const counted = await keyspace.call({ kind: "range", key: OPEN_END, end, countOnly: true });
    assert.equal(counted.count, 1);
  }
  const never = [{ ...compare[0], result: "less" }] as const;
  const failure = [txn({ kind: "deleteRange", ...EVERYTHING, prevKv: true })];
  const deleted = await keyspace.call({ ...txn(), compare: never, failure });
  assert.deepEqual(
    JSON.stringify(deleted, (_, v: unknown) => (typeof v === "bigint" ? 0 : v)).match(
      /"key":"[^"]*"/g,
    ),
    ['"key":"z"'],
  );
  assert.deepEqual(await keysOf(root), outside);
  const seen: unknown[] = [];
  for await (const { events } of watch) {
    seen.push(...events.map(({ kind, kv, prevKv }) => [kind, kv.key, prevKv?.key]));
    if (seen.length >= 2) break;
  }
  assert.deepEqual(seen, [
    ["put", "z", undefined],
    ["delete", "z", "z"],
  ]);
});

test("[HTB-10] procedures and their deadlines stay in the namespace, away from the deadline index", async (t) => {
  const { store, root, as } = await setUp(t);
  const q = await as("write.a");
  assert.ok((await q.namespace("b").lock("l").lease({ ttlMs: 60_000 })).ok);
  assert.equal((await store.namespace("a").namespace("b").lock("l").explain()).holders.length, 1);
  await q.commitment.keyspace.call(put(deadlineKey(0, "forged")));
  await q.commitment.keyspace.call({
    kind: "deleteRange",
    key: DEADLINE_PREFIX,
    end: DEADLINE_END,
  });
  const { kvs } = await root.call({ kind: "range", ...EVERYTHING });
  const outside = kvs.filter(({ key }) => !key.startsWith("ns/a/ns/b/"));
  assert.deepEqual(
    outside.map(({ key, value }) => parseDeadline(key, value).prefix),
    ["ns/a/ns/b/"],
  );
});

/** Returns the calls with which a lock, several locks and a barrier attach keys to `lease`. */
async function joinsOf({ commitment }: Quorate, lease: bigint) {
  const joins: [Procedure<unknown, unknown>, object][] = [];
  const run: Keyspace["run"] = (procedure, args, options) => {
    if (Object.hasOwn(args as object, "lease"))
      joins.push([procedure, { ...args, lease: String(lease) }]);
    return commitment.keyspace.run(procedure, args, options);
  };
  const q = new Primitives({ ...commitment, keyspace: { ...commitment.keyspace, run } });
  await q.lock("a").tryRun(() => {});
  await q.locks(["a", "b"]).tryRun(() => {});
  await q.barrier("a", { parties: 1 }).arrive();
  assert.equal(joins.length, 3);
  return joins;
}

test("[HTB-11] a lease of another namespace, or of the handler itself, seems not to exist", async (t) => {
  const { store, root, as } = await setUp(t);
  const [thief, victim] = [await as("write.a"), await as("write.b")];
  const { keyspace } = thief.commitment;
  // The handler's own session has a key in the thief's namespace. The victim's has none yet.
  await store.namespace("a").lock("shared").acquire();
  for (const owner of [store, victim]) {
    const { lease: id } = await owner.commitment.session();
    const before = await root.call({ kind: "leaseTimeToLive", id, keys: true });
    const marker = `lease/${BigInt.asUintN(64, id).toString(16)}/owner`;
    await keyspace.call(put(marker));
    await failsWith(keyspace.call(put(marker, id)), "LEASE_NOT_FOUND");
    await failsWith(keyspace.call({ ...txn(), failure: [txn(put("a", id))] }), "LEASE_NOT_FOUND");
    await failsWith(keyspace.call({ kind: "leaseRevoke", id }), "LEASE_NOT_FOUND");
    assert.equal((await keyspace.call({ kind: "leaseKeepAlive", id })).ttlMs, 0);
    const asked = await keyspace.call({ kind: "leaseTimeToLive", id, keys: true });
    assert.deepEqual([asked.ttlMs, asked.keys], [-1, []]);
    for (const [procedure, args] of await joinsOf(store, id))
      await failsWith(keyspace.run(procedure, args), "LEASE_NOT_FOUND");
    const after = await root.call({ kind: "leaseTimeToLive", id, keys: true });
    assert.deepEqual([after.ttlMs > 0, after.keys], [true, before.keys]);
  }
});

test("[HTB-12] [MOVE-10] the route refuses what concerns the whole store, and hides its status", async (t) => {
  const { keyspace } = (await (await setUp(t)).as("write.a")).commitment;
  const refused: readonly Call[] = [
    { kind: "compact", revision: 1 },
    { kind: "alarm", action: "get" },
    { kind: "hash" },
    { kind: "leases" },
    { kind: "leaseGrant", id: 7n, ttlMs: 60_000 },
    { kind: "callerOpen", id: 7n },
    { kind: "callerClose", id: 7n },
    { kind: "auth", order: { kind: "disable" } },
    { kind: "authShow", of: "users" },
    { kind: "move", step: { kind: "show" } },
    { kind: "move", step: { kind: "close", id: "m", other: "x" } },
  ];
  for (const request of refused) await failsWith(keyspace.call(request), "PERMISSION_DENIED");
  const ofDeadlines = allProcedures.filter(({ isDeadline }) => isDeadline).map(({ name }) => name);
  for (const procedure of [FIRE_DEADLINE, "constructor", ...ofDeadlines])
    await failsWith(
      keyspace.call({ kind: "run", procedure, args: utf8("{}") }),
      "PROCEDURE_UNKNOWN",
    );
  await keyspace.call(put("a"));
  const status = Object.entries(await keyspace.call({ kind: "status" }));
  const shown = status.filter(([, value]) => !["", "0"].includes(String(value)));
  assert.deepEqual(
    shown.map(([name]) => name),
    ["revision", "time", "tokenBase"],
  );
});

test("[HTB-13] a read-only caller explains, gets and lists, and changes nothing", async (t) => {
  const { root, as } = await setUp(t);
  const [writer, reader] = [await as("write.a"), await as("read.a")];
  const held = await writer.lock("l").acquire();
  const job = await writer.queue("q").add({ n: 1 });
  await writer.counter("c").add(3);
  const { revision } = await root.call({ kind: "status" });

  assert.equal((await reader.lock("l").explain()).holders[0]?.token, held.token);
  assert.deepEqual(await reader.queue("q").get(job.id), await writer.queue("q").get(job.id));
  assert.equal((await reader.queue("q").list({ state: "ready" }).next()).value?.id, job.id);
  assert.deepEqual(
    (await reader.explain("q")).map(({ kind }) => kind),
    ["queue"],
  );
  const names: string[] = [];
  for await (const { name } of reader.list()) names.push(name);
  assert.deepEqual(names.sort(), ["c", "l", "q"]);

  const { keyspace } = reader.commitment;
  const { lease: id } = await writer.commitment.session();
  for (const change of [
    () => reader.counter("c").add(1),
    () => reader.queue("q").cancel(job.id),
    () => reader.lock("free").lease({ ttlMs: 1_000 }),
    () => reader.lock("free").tryAcquire(),
    () => keyspace.call({ ...txn(), failure: [txn(put("a"))] }),
    () => keyspace.call({ kind: "deleteRange", ...EVERYTHING }),
    () => keyspace.call({ kind: "leaseKeepAlive", id }),
    () => keyspace.call({ kind: "leaseRevoke", id }),
  ])
    await failsWith(change(), "PERMISSION_DENIED");
  assert.equal((await root.call({ kind: "status" })).revision, revision);
});

test("[HTB-13] a handler that redacts refuses a caller who may only read", async (t) => {
  const { as } = await setUp(t, { redact: ["card"] });
  await failsWith(as("read.a"), "PERMISSION_DENIED");
  await as("write.a");
});

test("[HTB-15] malformed requests and oversized responses are refused", async (t) => {
  const { root, as, send } = await setUp(t);
  const hello = encodeBody({ kind: "hello" });
  for (const body of [
    "null",
    hello.replace(/\d+/, "999"),
    hello.replace("==", "AA"),
    hello.replace("AA", "!!"),
  ])
    assert.equal((await send("write.a", body)).status, 400, body);
  const { keyspace } = (await as("write.a")).commitment;
  const procedure = allProcedures[0]?.name ?? "";
  await failsWith(keyspace.call({ kind: "run", procedure, args: utf8("{") }), "INVALID");
  for (let at = 0; at < 9; at++)
    await root.call({ ...put(`ns/a/large${at}`), value: "x".repeat(1 << 20) as Bytes });
  const reads = Array.from({ length: 4 }, () => ({ kind: "range", ...EVERYTHING }) as const);
  await failsWith(keyspace.call(txn(...reads)), "TOO_LARGE");
  await failsWith(keyspace.call(txn(put("a"), ...reads)), "TOO_LARGE", "indefinite");
});

test("[HTB-15] a transaction that repeats its reads does not run", async (t) => {
  const { root, as } = await setUp(t);
  const { keyspace } = (await as("write.a")).commitment;
  const reads = ["a", "b", "c", "d", "e"].map(
    (key) => ({ kind: "range", key: utf8(key) }) as const,
  );
  await keyspace.call(txn(...reads));
  const all = txn({ kind: "range", ...EVERYTHING });
  await failsWith(keyspace.call(txn(put("a"), all, ...reads)), "TOO_LARGE");
  assert.deepEqual(await keysOf(root), []);
});

/** Counts `count` streams of a service until the test ends. */
function openStreams(
  t: TestContext,
  grant: Pick<Grant, "commitment" | "user">,
  count: number,
): Load[] {
  const loads = Array.from({ length: count }, () => new Load(grant as Grant));
  for (const load of loads) load.beginStream();
  t.after(() => loads.forEach((load) => load.end()));
  return loads;
}

test("[HTB-15] watches and event streams share a limit for each granted namespace", async (t) => {
  const { store } = await setUp(t);
  const warnings: string[] = [];
  const commitment = {
    ...store.commitment,
    logger: { warn: (line: string) => void warnings.push(line) },
  };
  const handler = protocolHandler({ commitment }, { authorize: byToken });
  const ask = async (token: string, path: string, init?: RequestInit): Promise<string> => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const { body } = await handler.fetch(
      new Request(`http://localhost/v1/${path}`, { ...init, headers }),
    );
    const reader = (body ?? assert.fail()).getReader();
    t.after(() => reader.cancel());
    return new TextDecoder().decode((await reader.read()).value);
  };
  const events = "events?kind=counter&name=c";
  const others = openStreams(t, { commitment: store.namespace("a").commitment }, 4_095);
  await ask("read.a", "keyspace", {
    method: "POST",
    body: encodeBody({ kind: "watch", request: EVERYTHING }),
  });
  assert.match(await ask("read.a", events), /OVERLOADED/);
  assert.match(await ask("read.a", `${events}&namespace=inner`), /OVERLOADED/);
  assert.equal(warnings.length, 1);
  assert.match(await ask("read.b", events), /event: state/);
  assert.match(await ask("read.b", events + "&namespace=n".repeat(9)), /INVALID/);
  others[0]?.end();
  const head = { method: "HEAD", headers: { authorization: "Bearer read.a" } };
  const { status } = await handler.fetch(new Request(`http://localhost/v1/${events}`, head));
  assert.equal(status, 200, "HEAD takes the free place, and must return it");
  assert.match(await ask("read.a", events), /event: state/);
  assert.match(await ask("read.a", events), /OVERLOADED/);
  openStreams(t, { commitment: store.namespace("c").commitment }, 4_095);
  assert.match(await ask("read.d", events), /its bound of 8192 .*this server/);
});

test("[HTB-15] all tokens of a server's user share one limit of watches", async (t) => {
  await using secured = await serverWithUsers();
  const { q, writer, reader } = secured;
  openStreams(t, { commitment: q.commitment, user: "writer" }, 4_096);
  const events = "events?kind=counter&name=c";
  assert.match(await (await writer.fetch(events)).text(), /OVERLOADED/);
  const allowed = await reader.fetch(events);
  assert.equal(allowed.status, 200);
  await allowed.body?.cancel();
});

test("[HTB-15] a watch that nobody reads ends after five minutes", async (t) => {
  const clock = new SimClock();
  const { root, send } = await setUp(t, {}, clock);
  const watchers = async (): Promise<number> => (await root.call({ kind: "status" })).watchers;
  const { body } = await send("read.a", encodeBody({ kind: "watch", request: EVERYTHING }));
  const reader = (body ?? assert.fail()).getReader();
  await reader.read();
  assert.equal(await watchers(), 1);
  while (clock.step(300_000));
  assert.equal(await watchers(), 0);
  assert.equal((await reader.read()).done, true);
});
