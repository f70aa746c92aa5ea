/** Rate limits on Redis run in a script of their own, and take no revision. */
import assert from "node:assert/strict";
import { must } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { take } from "../../../src/mechanisms/aggregation/limit/procedures.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { startGateway } from "../../../src/server/gateway.ts";
import { Shell } from "../../cli/shell.ts";
import { until } from "../../support/until.ts";
import { ACCEPT, refusal, type Scene } from "./scene.ts";
import { onRedis, PREFIX, proxyFor } from "./store.ts";
import { VOLATILE } from "./topologies.ts";

const YEARLY = { rate: "1/365d", burst: 10_000, onOutage: "closed" } as const;
const BRIEF = { rate: "5/s", onOutage: "closed" } as const;
const PATIENT = { timeoutMs: 60_000 };

const times = <T>(length: number, call: (at: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, at) => call(at)));

async function keysOf(q: Quorate): Promise<readonly string[]> {
  const all = { kind: "range", key: utf8("\0"), end: utf8("\0") } as const;
  return (await q.commitment.keyspace.call(all)).kvs.map(({ key }) => key);
}

async function serve(scene: Scene, on: OnCommitment): Promise<string> {
  const gateway = await startGateway(on, { listen: "127.0.0.1:0", warn: () => {} });
  return scene.atEnd(gateway, () => gateway.close()).url;
}

onRedis("rate limits", (test) => {
  test("[RED-11] a limit counts again from zero each time Redis has lost its data", async (scene) => {
    const server = await scene.server();
    const clients = [await scene.client(server.url), await scene.client(server.url)];
    const limits = clients.map((q) => q.limit("login", { rate: "5/365d", onOutage: "open" }));
    for (let round = 0; round < 3; round++) {
      let admitted = 0;
      for (let call = 0; call < 20; call++)
        for (const limit of limits) admitted += Number((await limit.allow("ann", PATIENT)).ok);
      assert.equal(admitted, 5);
      await server.command("FLUSHALL");
      // A process remembers a refused key until its time.
      for (const [at, q] of clients.entries())
        limits[at] = q.limit(`login ${round}`, { rate: "5/365d", onOutage: "open" });
    }
    assert.match(scene.warnings.join(), /Rate limits count again from zero/);
    await refusal("DAMAGED", () => clients[0]?.queue("jobs").add(1));
  });

  test("[RED-30] a call takes one script and no revision, while another client has the commit lock", async (scene) => {
    const server = await scene.server();
    const proxy = await proxyFor(scene, server);
    const api = (await scene.client(proxy.url)).limit("api", YEARLY);
    await api.allow("ann", PATIENT);
    const head = await server.command("HGET", `${PREFIX}meta`, "head");
    await server.command("HSET", `${PREFIX}meta`, "lock", "other", "lockUntil", 1e15);
    const sent: string[] = [];
    // The executor syncs in the background. A call that needed it would wait for the lock.
    proxy.onSent = (text) => void sent.push(...(text.match(/(?<="op":")(?!read|sync)\w+/g) ?? []));
    assert.equal((await api.allow("ann", PATIENT)).remaining, 9_998);
    assert.deepEqual(
      [sent, await server.command("HGET", `${PREFIX}meta`, "head")],
      [["take"], head],
    );
  });

  test("[RED-2] each call counts once, although requests and replies are cut off", async (scene) => {
    const proxy = await proxyFor(scene, await scene.server(VOLATILE));
    const clients = await times(3, () => scene.client(proxy.url, ACCEPT));
    proxy.cutAtRandom(/"op":"take"/, 0.3);
    const left: number[] = [];
    const hasEnough = (): boolean => proxy.cuts >= 30;
    await times(12, async (at) => {
      const api = (clients[at % 3] as Quorate).namespace(`${at % 2}`).limit("api", YEARLY);
      while (!hasEnough()) {
        const { remaining } = await api.allow("ann", PATIENT);
        if (at % 2 === 0) left.push(remaining);
      }
    });
    assert.deepEqual(
      left.sort((a, b) => b - a),
      left.map((_, at) => 9_999 - at),
    );
  });

  test("[RED-31] expired entries leave no key and no counted byte", async (scene) => {
    const server = await scene.server(VOLATILE);
    const q = await scene.client(server.url, ACCEPT);
    const bytes = async () => Number(await server.command("HGET", `${PREFIX}meta`, "bytes"));
    await q.limit("kept", YEARLY).allow("ann", PATIENT);
    const before = await bytes();
    await times(1_000, (at) => q.limit("api", BRIEF).allow(`${at}`, PATIENT));
    await q.limit("kept", YEARLY).allow("bob", PATIENT);
    await q.limit("kept", YEARLY).reset("bob");
    const isSwept = async () =>
      (await keysOf(q)).length === 1 && (await server.command("ZCARD", `${PREFIX}sweeps`)) === 1;
    await until(isSwept, () => "the sweep");
    assert.deepEqual([await bytes(), before > 0], [before, true]);
  });

  test("[RED-15] a full Redis counts the keys that it knows", async (scene) => {
    const server = await scene.server(VOLATILE);
    const api = (await scene.client(server.url, ACCEPT)).limit("api", YEARLY);
    await api.allow("ann", PATIENT);
    await server.command("CONFIG", "SET", "maxmemory", 1);
    const [bob, ann] = await Promise.all([api.allow("bob", PATIENT), api.allow("ann", PATIENT)]);
    assert.deepEqual([bob.ok || bob.reason, ann.remaining], ["outage", 9_998]);
    await server.command("CONFIG", "SET", "maxmemory", 0);
    assert.equal((await api.allow("bob", PATIENT)).remaining, 9_999);
  });

  test("[RED-5] calls on a large entry are split into several scripts", async (scene) => {
    const q = await scene.client((await scene.server(VOLATILE)).url, ACCEPT);
    const log = q.limit("log", { rate: "1/h", algorithm: "sliding-log", onOutage: "closed" });
    const turns = await times(400, () => log.reserve("ann", { ...PATIENT, waitMs: Infinity }));
    const hours = turns.map((turn) => turn.ok && Math.round(turn.delayMs / 3_600_000));
    assert.deepEqual(hours, [...hours.keys()]);
    const policies = [
      { algorithm: "sliding-log", count: 1, periodMs: 3_600_000, burst: 1 },
    ] as const;
    const keys = Array.from({ length: 128 }, () => "l/log/g3600/ann");
    const step = { prefix: "l/log/", keys, policies, cost: 1, waitMs: 0 };
    const { keyspace } = q.commitment;
    assert.equal((await keyspace.run(take, [step])).result.length, 128, "equal refusals are cheap");
    const growing = { ...step, keys: Array(1_000).fill("l/log/g3600/new"), waitMs: 1e12 };
    await refusal("TOO_LARGE", () => keyspace.run(take, [growing]));
    assert.equal((await keysOf(q)).length, 1);
  });

  test("[RED-32] no procedure, watch or condition may name an entry", async (scene) => {
    const q = await scene.client((await scene.server()).url);
    await q.limit("api", YEARLY).allow("ann", PATIENT);
    const [{ keyspace }, key] = [q.commitment, utf8((await keysOf(q))[0] ?? "")];
    const run = (body: Parameters<typeof procedure>[1]) =>
      keyspace.run(procedure("a/b/c@1", body, String), null);
    const compare = [{ key, result: "equal", target: { kind: "mod", value: 1 } }] as const;
    for (const call of [
      () => run((tx) => tx.delete(key)),
      () => run((tx) => tx.range(utf8("l/"), utf8("l0"), {}).length),
      () => keyspace.watch({ key }).ready,
      () => keyspace.watch({ key: utf8("l/api/"), end: utf8("l/api0") }).ready,
      () => keyspace.call({ kind: "txn", compare, success: [], failure: [] }),
    ])
      await refusal("GUARANTEE", call);
  });

  test("[RED-32] a watch is refused if its range can hold an entry", async (scene) => {
    const q = await scene.client((await scene.server(VOLATILE)).url, ACCEPT);
    for (const { kv } of [q, q.namespace("t"), q.namespace("t").namespace("u")]) {
      const first = async (prefix: string) => {
        await kv.put(`${prefix}x`, "");
        for await (const change of kv.watch({ prefix }, { fromRevision: 0 })) return change;
        return undefined;
      };
      for (const prefix of ["", "l", "l/", "l/ap", "n", "ns/", "ns/a", "ns/a/", "ns/a/l/"])
        assert.match(await refusal("GUARANTEE", () => first(prefix)), /longer prefix/);
      for (const prefix of ["k", "l.", "l0", "lock/", "m", "ns.", "ns0", "ns/a/z", "z/l/"])
        assert.ok(await first(prefix));
    }
    const across = { key: utf8("ns/a/z"), end: utf8("ns/c") };
    await refusal("GUARANTEE", () => q.commitment.keyspace.watch(across).ready);
  });

  test("[RED-33] the protocol lists, explains, follows and resets a limit", async (scene) => {
    const q = await scene.client((await scene.server(VOLATILE)).url, ACCEPT);
    const url = await serve(scene, q);
    const api = q.namespace("t").limit("api", YEARLY);
    const send = (path: string, request?: RequestInit) =>
      fetch(`${url}/v1/${path}namespace=t`, request);
    await api.allow("ann", PATIENT);
    for (const path of ["objects?", "limit?", "limit?name=api&"])
      assert.match(await (await send(path)).text(), /"name":"api".*"keys":1\b/);
    const { body } = await send("events?kind=limit&name=api&");
    const events = must(body, "a stream").pipeThrough(new TextDecoderStream()).getReader();
    scene.atEnd(events, () => events.cancel());
    const untilKeys = async (keys: number): Promise<void> => {
      for (let seen = ""; !seen.includes(`"keys":${keys}`);)
        seen += must((await events.read()).value, "an event");
    };
    await untilKeys(1);
    await api.allow("bob", PATIENT);
    await untilKeys(2);
    const reset = await send("limit/reset?", {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ name: "api", key: "ann", rate: YEARLY.rate }),
    });
    assert.deepEqual(await reset.json(), { ok: true });
    await untilKeys(1);
    assert.equal((await api.allow("ann", PATIENT)).remaining, 9_999);
  });

  test("[RED-31] a name that is too long for a sweep is refused, as on other backends", async (scene) => {
    const q = await scene.client((await scene.server(VOLATILE)).url, ACCEPT);
    const long = "€".repeat(700);
    // The client of this handler does not know its namespace.
    const remote = await scene.client(await serve(scene, q.namespace(long)), ACCEPT);
    for (const [on, name] of [
      [q, long],
      [q, "x".repeat(20_000)],
      [q.namespace(long), "api"],
      [remote, "api"],
      [await scene.client("memory:"), long],
    ] as const) {
      const neighbour = q.limit("api", YEARLY).allow("ann", PATIENT);
      const call = () => on.limit(name, YEARLY).allow("ann", PATIENT);
      assert.match(await refusal("TOO_LARGE", call), /shorter name/);
      assert.ok((await neighbour).ok);
    }
    assert.equal((await keysOf(q)).length, 1);
  });

  test("[RED-31] a move keeps the counts, and each side sweeps the entries in its own way", async (scene) => {
    const shell = scene.atEnd(new Shell(), (each) => each.close());
    const [first, last] = [(await scene.server()).url, (await scene.server()).url];
    const file = `file:${shell.directory}/data`;
    const visit = async (url: string, remaining: number): Promise<void> => {
      const q = await scene.client(url);
      assert.equal(
        (await q.namespace("t").limit("kept", YEARLY).allow("ann", PATIENT)).remaining,
        remaining,
      );
      await until(
        async () => !(await keysOf(q)).join().includes("brief"),
        () => "the sweep",
      );
      for (const each of [q, q.namespace("t")])
        await each.limit("brief", { ...BRIEF, rate: "5/3s" }).allow("ann", PATIENT);
      await q.close();
    };
    const quorate = async (line: string): Promise<void> => {
      const { code, stdout, stderr } = await shell.run(`quorate ${line} --yes`);
      assert.equal(code, 0, stdout + stderr);
    };
    await visit(first, 9_999);
    const source = await scene.client(first);
    await source.limit(`brief${"€".repeat(680)}`, { ...BRIEF, rate: "1/5s" }).allow("ann", PATIENT);
    const old = source.namespace("t").limit("kept", YEARLY);
    await quorate(`export rows --url ${first}`);
    await refusal("MOVED", () => old.get("ann"));
    await quorate(`import rows --url ${file}`);
    await visit(file, 9_998);
    await quorate(`migrate --from ${file} --to ${last}`);
    await visit(last, 9_997);
  });
});
