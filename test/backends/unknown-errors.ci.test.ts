/**
 * A pooler or a proxy lets a request through, loses its link to the server, and reports that with an
 * error of its own. These tests use only the public API.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { type Replacement, TcpProxy } from "../support/tcp-proxy.ts";
import { quorate } from "./postgres/fixture.ts";
import {
  postgresMissing,
  type PostgresProcess,
  startPostgres,
} from "./postgres/postgres-process.ts";
import { PostgresProxy } from "./postgres/proxy.ts";
import { DURABLE, redisMissing, type RedisProcess, startRedis } from "./redis/redis-process.ts";

const PATIENT = { timeoutMs: 60_000 };
/** A call needs at most this many requests that name its object. */
const REQUESTS_MAX = 3;

/** Each makes one call on the object `name`, and checks that it has taken effect exactly once. */
const CALLS: Readonly<Record<string, (q: Quorate, name: string) => Promise<void>>> = {
  put: async (q, name) => {
    assert.ok((await q.kv.put(name, "value", { ...PATIENT, ifRevision: 0 })).ok);
    assert.equal((await q.kv.get(name))?.value, "value");
  },
  job: async (q, name) => {
    await q.queue(name).add("charge", PATIENT);
    assert.equal((await q.queue(name).explain()).ready, 1);
  },
  counter: async (q, name) => {
    await q.counter(name).add(5, PATIENT);
    assert.equal(await q.counter(name).get(), 5);
  },
  lock: async (q, name) => {
    assert.ok((await q.lock(name).tryRun(() => {})).ok);
    assert.ok((await q.lock(name).tryRun(() => {})).ok);
  },
  once: async (q, name) => {
    let runs = 0;
    const once = q.once(name, { keepMs: 60_000, onUnknown: "hold" });
    assert.ok((await once.run("key", () => ++runs)).ok);
    assert.ok((await once.run("key", () => ++runs)).ok);
    assert.equal(runs, 1);
  },
};

let objects = 0;

/** Makes each call several times, and replaces the reply to another of its requests each time. */
async function checkCalls(proxy: TcpProxy, replacement: Replacement): Promise<void> {
  await using q = await connect(proxy.url);
  for (const [kind, call] of Object.entries(CALLS))
    for (let position = 1; position <= REQUESTS_MAX; position++) {
      const name = `${kind}-number-${objects++}`;
      let requests = 0;
      proxy.onSent = (text) =>
        text.includes(name) && ++requests === position ? replacement : undefined;
      await call(q, name);
      assert.ok(requests > 0, `no request names ${name}`);
    }
}

function errorResponse(severity: string, state: string): Buffer {
  const fields = Buffer.from(`S${severity}\0C${state}\0Mlink lost\0\0`);
  const head = Buffer.from("E\0\0\0\0");
  head.writeInt32BE(fields.length + 4, 1);
  return Buffer.concat([head, fields]);
}

function fatal(state: string, severity = "FATAL"): Replacement {
  return { reply: errorResponse(severity, state), endsConnection: true };
}

const READY_FOR_QUERY = Buffer.from("Z\0\0\0\x05I");

describe("the errors of a pooler", { skip: postgresMissing, timeout: 240_000 }, () => {
  let server: PostgresProcess;
  let proxy: PostgresProxy;
  before(async () => {
    server = await startPostgres();
    proxy = await PostgresProxy.start(server.url);
  });
  after(async () => {
    proxy.close();
    await server.stop();
  });

  const internalError = Buffer.concat([errorResponse("ERROR", "XX000"), READY_FOR_QUERY]);
  const replacements = {
    "FATAL XX000": fatal("XX000"),
    "FATAL with the code of a refused login": fatal("28000"),
    "a PANIC in another language": fatal("53100", "PANIK"),
    "ERROR XX000 on a connection that stays open": { reply: internalError, endsConnection: false },
  };
  for (const [name, replacement] of Object.entries(replacements))
    test(`[PG-40] after ${name}, a call succeeds and takes effect once`, () =>
      checkCalls(proxy, replacement));

  test("[PG-40] connect waits while a pooler refuses logins with XX000", async () => {
    let refusals = 0;
    proxy.onSent = (text) =>
      text.includes("user\0test") && ++refusals <= 2 ? fatal("XX000") : undefined;
    await using q = await connect(proxy.url);
    assert.equal(await q.kv.get("missing"), undefined);
  });

  test("[PG-40] a command that loses the reply to its change reports an indefinite error", async () => {
    proxy.onSent = (text) => (text.includes("create schema") ? fatal("XX000") : undefined);
    const url = `${proxy.url}?quorate_schema=fresh`;
    const { stderr } = await quorate("postgres", "init", "--url", url);
    assert.match(stderr, /indefinite/);
  });
});

describe("the errors of a proxy for Redis", { skip: redisMissing, timeout: 240_000 }, () => {
  let server: RedisProcess;
  let proxy: TcpProxy;
  before(async () => {
    server = await startRedis({ config: DURABLE });
    proxy = await TcpProxy.start(server.url);
  });
  after(async () => {
    proxy.close();
    await server.stop();
  });

  for (const message of ["upstream failure", "ERR Connection timed out"])
    test(`[RED-43] after "${message}", a call succeeds and takes effect once`, () =>
      checkCalls(proxy, { reply: Buffer.from(`-${message}\r\n`), endsConnection: false }));
});
