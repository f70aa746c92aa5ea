/** Tests a role that may only read: what it can do, and that it cannot harm the others. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import * as z from "zod";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { lockSql } from "../../../src/backends/postgres/commit-sql.ts";
import { channelOf } from "../../../src/backends/postgres/executor-sql.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { add } from "../../../src/mechanisms/aggregation/counter/procedures.ts";
import { apis } from "../../../src/mechanisms/apis.ts";
import { stateOf } from "../../../src/mechanisms/kit/methods/explanation.ts";
import type { Target } from "../../../src/mechanisms/kit/methods/method.ts";
import { protocolHandler } from "../../../src/protocol/index.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { until } from "../../support/until.ts";
import { ALWAYS } from "./executor-mode.ts";
import { type Fixture, onPostgres, servedClient } from "./fixture.ts";

const DENIED = { code: "PERMISSION_DENIED", outcome: "definite", message: /is read-only/ };
const WRITING_SQL = /\.(commit|commit_round|post|withdraw|resign)\(|"claim"|insert into|create /;

/** The two ways to be read-only. The second role has every privilege. */
const READERS = {
  "a role with only USAGE and SELECT": (schema: string, role: string) =>
    `grant select on all tables in schema ${schema} to ${role}`,
  "a role with default_transaction_read_only": (schema: string, role: string) =>
    `grant all on all tables in schema ${schema} to ${role};
    alter role ${role} set default_transaction_read_only = on`,
};
const [selectOnly] = Object.values(READERS);

/** Creates a role for an existing store. Returns its URL, which leads through the proxy. */
async function readerUrl({ pool, schema, proxy }: Fixture, grants = selectOnly): Promise<string> {
  const role = `${schema}_reader`;
  await pool.query(`create role ${role} login; grant usage on schema ${schema} to ${role};
    ${grants?.(schema, role)}`);
  return proxy.url.replace("test@", `${role}@`);
}

/** Connects a client that would become the executor if it could, and records what it sends and logs. */
async function observedClient(
  { client, proxy }: Fixture,
  url: string,
): Promise<{ reader: Quorate; sent: string[]; logged: string[] }> {
  const [sent, logged]: [string[], string[]] = [[], []];
  proxy.onSent = (text) => void sent.push(text);
  const logger = { warn: (line: string) => void logged.push(line) };
  return { reader: await client(url, { logger }, ALWAYS), sent, logged };
}

function choicesOf(schema: unknown): readonly unknown[] {
  if (schema instanceof z.ZodUnion) return schema.options.flatMap(choicesOf);
  if (schema instanceof z.ZodLiteral) return [...schema.values];
  return schema instanceof z.ZodEnum ? schema.options : [];
}

/** Gives each required field the first value that its schema accepts. Nothing waits. */
function inputFor({ shape }: z.ZodObject): Record<string, unknown> {
  const fields = Object.entries(shape as Record<string, z.ZodType>).map(([name, schema]) => {
    const values = [
      undefined,
      "1/d",
      "ann",
      2,
      1_000,
      ["ann"],
      ["YQ=="],
      [{ payload: 1 }],
      { ageMs: 1_000 },
      "2026-01-01T00:00:00Z",
      {},
    ];
    const parsed = (name === "waitMs" ? [0] : [...values, ...choicesOf(schema)]).map((v) =>
      schema.safeParse(v),
    );
    const found = parsed.find(({ success }) => success);
    assert.ok(found, `no value fits the field ${name}`);
    return [name, found.data] as const;
  });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}

function targetOf({ commitment }: Quorate, name: string, signal?: AbortSignal): Target {
  return { commitment, name, options: { signal } };
}

/** Returns `ok`, the reason of a refusal, or the code of an error. */
function outcomeOf(
  call: () => Promise<{ readonly ok: boolean; readonly reason?: string }>,
): Promise<string> {
  return call().then(
    ({ reason = "ok" }) => reason,
    (error: unknown) => (QuorateError.is(error) ? `${error.code} ${error.outcome}` : String(error)),
  );
}

async function listedBy(q: Quorate): Promise<readonly string[]> {
  const found = [];
  for await (const { kind, name } of q.list()) found.push(`${kind} ${name}`);
  return found;
}

const revisionOf = async (q: Quorate): Promise<number> =>
  (await q.commitment.keyspace.call({ kind: "status" })).revision;

/** Returns a client that posts to an executor, and a session of a reader for forging. */
async function callerAndForger(fixture: Fixture): Promise<{ caller: Quorate; forger: pg.Client }> {
  const [, caller] = await servedClient(fixture);
  const forger = new pg.Client(await readerUrl(fixture)).on("error", () => {});
  await forger.connect();
  return { caller, forger };
}

onPostgres("a read-only role of PostgreSQL", 2, (test) => {
  for (const [who, grants] of Object.entries(READERS))
    test(`[PG-25] ${who} reads every primitive as a writer does, and each write is refused`, async (fixture) => {
      const writer = await fixture.client(fixture.url, {}, ALWAYS);
      await Promise.all(Object.entries(SAMPLES).map(([kind, { write }]) => write(writer, kind)));
      const url = await readerUrl(fixture, grants);
      const { reader, sent, logged } = await observedClient(fixture, url);
      for (const { descriptor, explanation, methods, streams = {} } of apis) {
        const { name: kind } = descriptor;
        if (explanation !== undefined) {
          const [found, expected] = await Promise.all(
            [reader, writer].map(async (q) => (await q.explain(kind)).map(stateOf)),
          );
          assert.deepEqual(found, expected, kind);
          assert.notDeepEqual(found, [], `${kind} has no sample`);
        }
        for (const [name, method] of Object.entries(methods)) {
          const objectName = method.creates === true ? "new" : kind;
          const call = (q: Quorate): Promise<string> =>
            outcomeOf(
              async () => await method.call(targetOf(q, objectName), inputFor(method.input)),
            );
          const [outcome, what] = [await call(reader), `${kind} ${name}`];
          if (method.access === "read") assert.equal(outcome, await call(writer), what);
          // Any other write may find that it has nothing to change. Its input may also be invalid.
          else
            assert.match(outcome, /^(PERMISSION_DENIED definite|INVALID definite|[a-z-]+)$/, what);
          if (method.creates === true) assert.match(outcome, /definite$/, what);
        }
        const { watch } = streams;
        const stop = new AbortController();
        const changes = watch?.call(targetOf(reader, kind, stop.signal), inputFor(watch.input));
        const first = await changes?.[Symbol.asyncIterator]().next();
        assert.notEqual(first?.done, true, `${kind} watch`);
        stop.abort();
      }
      assert.deepEqual(await listedBy(reader), await listedBy(writer));
      assert.ok((await revisionOf(reader)) > 1);
      await assert.rejects(reader.kv.put("k", "v"), DENIED);
      await assert.rejects(reader.lock("lock").acquire(), DENIED);
      await assert.rejects(reader.limit("l", { rate: "1/s", onOutage: "open" }).allow("a"), DENIED);
      await assert.rejects(reader.queue("queue").add(1, { tx: fixture.pool as never }), DENIED);
      assert.deepEqual(
        sent.filter((text) => WRITING_SQL.test(text)),
        [],
      );
      assert.deepEqual(logged, []);
    });

  test("[PG-25] a refused write does not fail the reads in its batch, and a reader sees each change", async (fixture) => {
    const writer = await fixture.client();
    const reader = await fixture.client(await readerUrl(fixture));
    const changes = reader.counter("n").watch();
    assert.equal((await changes.next()).value?.value, 0);
    await writer.counter("n").add(1);
    assert.equal((await changes.next()).value?.value, 1);
    await changes.return();
    const orders = reader.saga("orders");
    const [missing] = await Promise.all([orders.get("a"), assert.rejects(orders.start(1), DENIED)]);
    assert.equal(missing, undefined);
  });

  test("[UTX-9] a reader sees a committed call, or says that no writer runs it", async (fixture) => {
    const writer = await fixture.client();
    const jobs = (await fixture.client(await readerUrl(fixture))).queue("jobs");
    const tx = await fixture.pool.connect();
    await tx.query("begin");
    await writer.queue("jobs").add("receipt", { id: "a", tx });
    await writer.close();
    await tx.query("commit").finally(() => tx.release());
    const stuck = { code: "TIMEOUT", outcome: "definite", message: /a client that may write/ };
    await assert.rejects(jobs.get("a", { timeoutMs: 1_000 }), stuck);
    const [job] = await Promise.all([jobs.get("a", { timeoutMs: 30_000 }), fixture.client()]);
    assert.equal(job?.payload, "receipt");
  });

  test("[PG-25] the protocol tells its callers that a reader's connection can only read", async (fixture) => {
    const writer = await fixture.client();
    const reader = await fixture.client(await readerUrl(fixture));
    const accessOf = async (q: Quorate): Promise<unknown> => {
      const handler = protocolHandler(q, { authorize: () => ({ access: "write" }) });
      const response = await handler.fetch(new Request("http://localhost/v1"));
      return ((await response.json()) as { readonly access: unknown }).access;
    };
    assert.deepEqual([await accessOf(writer), await accessOf(reader)], ["write", "read"]);
  });

  test("[PG-25] a reader leaves overdue work alone, without a busy loop, until it may write", async (fixture) => {
    const { client, pool, schema, url, count } = fixture;
    const writer = await client(url, {}, NEVER);
    await writer.queue("jobs").add("later", { delayMs: 600_000 });
    await writer.close();
    await pool.query(`insert into ${schema}.leases values (7, 1, 1);
      insert into ${schema}.staged (procedure, call) values ('unknown@1', '{}');
      insert into ${schema}.keys values ('due/0', '', 1, 1, 1, 0)`);
    const { reader, sent, logged } = await observedClient(fixture, await readerUrl(fixture));
    const revision = await revisionOf(reader);
    const beganAt = performance.now();
    assert.equal((await reader.queue("jobs").explain({ timeoutMs: 5_000 })).delayed, 1);
    // What must not happen needs time: each background loop runs at least once a second.
    await sleep(1_500);
    const perSecond = sent.length / ((performance.now() - beganAt) / 1_000);
    assert.ok(perSecond < 30, `${perSecond} messages a second`);
    assert.deepEqual([await revisionOf(reader), logged], [revision, []]);
    assert.equal(await count(`select count(*) from ${schema}.leases`), 1);

    await pool.query(`delete from ${schema}.staged;
      grant all on all tables in schema ${schema} to ${schema}_reader`);
    await until(
      async () => (await outcomeOf(() => reader.counter("n").add(1))) === "ok",
      () => "the client still refuses writes",
    );
    assert.equal(await count(`select count(*) from ${schema}.leases`), 0);
  });

  test("[PG-26] a reader's forged notice neither invents an event nor hides one", async (fixture) => {
    const { client, proxy, schema, url } = fixture;
    const [q, writer] = [await client(proxy.url), await client(url)];
    await writer.kv.put("k", "first");
    const watch = q.commitment.keyspace.watch({ key: utf8("k") });
    await watch.ready;
    await until(
      () => proxy.listeners === 1,
      () => "the client does not listen",
    );
    const forger = new pg.Client(await readerUrl(fixture));
    await forger.connect();
    const next = (await revisionOf(q)) + 1;
    const deleted = JSON.stringify([next, next + 9, [[1, "k", true]]]);
    await forger.query(`select pg_notify('quorate ' || id, $1) from ${schema}.meta`, [deleted]);
    await forger.end();
    await writer.kv.put("k", "second");
    const { value } = await watch[Symbol.asyncIterator]().next();
    assert.deepEqual([value?.events[0]?.kind, value?.events[0]?.kv.value], ["put", "second"]);
  });

  test("[PG-26] a reader's forged answer does not reach the caller", async (fixture) => {
    const { pool, schema } = fixture;
    const { caller, forger } = await callerAndForger(fixture);
    // The executor cannot answer while this session has the commit lock.
    const blocker = await pool.connect();
    await blocker.query(`begin; select ${lockSql(schema)}`);
    const adding = caller.counter("n").add(1);
    const answer = JSON.stringify([[1, JSON.stringify([{ result: { before: 0, value: 666 } }])]]);
    const forge = `select pg_notify('${channelOf("")}' || caller, 'answer ' || sequence || ' ' || $1) from ${schema}.posts`;
    await until(
      async () => (await forger.query(forge, [answer])).rowCount === 1,
      () => "there is no post",
    ).finally(async () => {
      await blocker.query("commit").finally(() => blocker.release());
      await forger.end();
    });
    assert.deepEqual(await adding, { ok: true, value: 1 });
  });

  test("[PG-26] a reader cannot replace the calls of a post", async (fixture) => {
    const { pool, schema, count } = fixture;
    const { caller, forger } = await callerAndForger(fixture);
    const callsOf = (name: string): string => {
      const step = { key: `counter/${name}/value`, by: 1, min: 0, max: 1_000 };
      return JSON.stringify([[add.name, "", JSON.stringify([step])]]);
    };
    // The reader announces each post with other calls. The pause lets the executor look less often.
    for (let sequence = 1; sequence <= 5; sequence++) {
      const post = [Date.now() + 60_000, 7, sequence];
      const announce = `select pg_notify('${channelOf("")}' || holder, $1) from ${schema}.executor`;
      const payload = `post 7 ${sequence} ${post[0]} ${callsOf("forged")}`;
      await sleep(100);
      await pool.query(`insert into ${schema}.posts values ($1, $2, $3, $4)`, [
        ...post,
        callsOf("real"),
      ]);
      await forger.query(announce, [payload]);
      await until(
        async () =>
          (await count(`select count(*) from ${schema}.replies where caller = 7`)) === sequence,
        () => "the executor does not answer",
      );
    }
    await forger.end();
    const values = await Promise.all(["real", "forged"].map((name) => caller.counter(name).get()));
    assert.deepEqual(values, [5, 0]);
  });
});
