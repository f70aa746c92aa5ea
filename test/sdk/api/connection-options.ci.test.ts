/** Gives each option of a connection to each backend. It must have its effect, or be refused. */
import assert from "node:assert/strict";
import { after, before, describe, mock, test } from "node:test";
import { Redis } from "ioredis";
import pg from "pg";
import { GLOBAL_FLAGS } from "../../../src/cli/global-flags.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { add } from "../../../src/mechanisms/aggregation/counter/procedures.ts";
import type { Backend } from "../../../src/sdk/backend.ts";
import { etcd } from "../../../src/sdk/etcd.ts";
import {
  connect,
  type ConnectOptions,
  type Quorate,
  QuorateError,
} from "../../../src/sdk/index.ts";
import { storageBackend } from "../../../src/sdk/own-backend.ts";
import { postgres } from "../../../src/sdk/postgres.ts";
import { redis } from "../../../src/sdk/redis/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { Shell } from "../../cli/shell.ts";
import { memoryStorage } from "../../support/memory-storage.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";

const shell = new Shell();
const endings: (() => unknown)[] = [() => shell.close()];
/** The address of each server, behind a proxy that adds to `sent`. */
const at = { server: "", postgres: "", redis: "" };
let sent = "";

const URLS = {
  memory: () => "memory:",
  file: () => `file:${shell.directory}/data`,
  quorate: () => `quorate://${at.server}`,
  http: () => `http://${at.server}`,
  etcd: () => `etcd://${at.server}`,
  postgres: () => at.postgres,
  redis: () => at.redis,
};
const BACKENDS = {
  ...URLS,
  "etcd()": () => etcd({ endpoints: [at.server] }),
  "postgres({ url })": () => postgres({ url: at.postgres }),
  "postgres({ pool })": () => postgres({ pool: new pg.Pool({ connectionString: at.postgres }) }),
  "redis({ url })": () => redis({ url: at.redis }),
  "redis({ client })": () => redis({ client: new Redis(at.redis, { lazyConnect: true }) }),
  "storageBackend()": () => storageBackend(memoryStorage()),
};

type Open = (options: ConnectOptions) => Promise<Quorate>;
interface Row {
  /** The backends that use the option. All others must refuse it. */
  readonly usedBy: RegExp;
  /** Connects with the option, and fails unless it has its effect. */
  readonly probe: (open: Open) => Promise<unknown>;
}

const ALL = /./;
const TLS = /^(quorate|etcd|redis|redis\(\{ url \}\))$/;
const LOGIN = { user: "ann", password: "s3cret" };
/** The password as it is, or in a Basic header. */
const HAS_LOGIN = /s3cret|YW5uOnMzY3JldA/;

function shows(options: ConnectOptions, check: (q: Quorate) => unknown): Row["probe"] {
  return async (open) => {
    await using q = await open(options);
    await check(q);
  };
}

function throws(options: ConnectOptions, pattern: RegExp): Row["probe"] {
  return async (open) => {
    const error = await open(options).then(
      (q) => q.close(),
      (thrown: unknown) => thrown,
    );
    if (!pattern.test(String(error))) throw error ?? new Error("the option was ignored");
  };
}

function sends(options: ConnectOptions, pattern: RegExp): Row["probe"] {
  return async (open) => {
    const stop = new AbortController();
    let ended: { error: unknown } | undefined;
    sent = "";
    const opening = open({ ...options, signal: stop.signal })
      // A login may leave only with the first call.
      .then((q) => q.kv.get("a", { signal: stop.signal }).finally(() => q.close()))
      .then(() => undefined)
      .catch((error: unknown) => error)
      .then((error) => (ended = { error }));
    await until(
      () => ended !== undefined || pattern.test(sent),
      () => `${pattern}`,
    );
    stop.abort();
    const { error } = await opening;
    // After a refusal, any match comes from the late bytes of an earlier connection.
    if (QuorateError.is(error, "CONFIG") || QuorateError.is(error, "INVALID")) throw error;
    if (!pattern.test(sent)) throw ended?.error ?? new Error("the option was ignored");
  };
}

function atLeast(aspect: keyof NonNullable<ConnectOptions["atLeast"]>, level: string): Row {
  const probe: Row["probe"] = async (open) => {
    const q = await open({ atLeast: { [aspect]: level } }).catch((error: unknown) => {
      if (!QuorateError.is(error, "GUARANTEE")) throw error;
    });
    await q?.close();
    assert.equal(q?.commitment.keyspace.guarantee[aspect] ?? level, level);
  };
  return { usedBy: ALL, probe };
}

const ROWS: Readonly<Record<string, Row>> = {
  service: {
    usedBy: ALL,
    probe: shows({ service: "billing" }, async (q) => {
      await using _held = await q.lock("service").acquire();
      assert.equal((await q.lock("service").explain()).holders[0]?.service, "billing");
    }),
  },
  sessionTtlMs: {
    usedBy: ALL,
    probe: shows({ sessionTtlMs: 77_000 }, async (q) => {
      await using _held = await q.lock("ttl").acquire();
      const { keyspace } = q.commitment;
      const range = { kind: "range", key: utf8("lock/ttl/"), end: utf8("lock/ttl0") } as const;
      const id = (await keyspace.call(range)).kvs[0]?.lease ?? 0n;
      assert.equal((await keyspace.call({ kind: "leaseTimeToLive", id })).grantedTtlMs, 77_000);
    }),
  },
  "atLeast.consistency": atLeast("consistency", "linearizable"),
  "atLeast.durability": atLeast("durability", "majority"),
  "atLeast.time": atLeast("time", "backend"),
  "atLeast.fencing": atLeast("fencing", "monotonic"),
  "atLeast.watch": atLeast("watch", "resumable"),
  strict: {
    usedBy: /^(memory|file)$/,
    probe: shows({ strict: true }, async (q) => {
      const { mock: spy } = mock.method(add, "run");
      for (let n = 0; n < 200; n++) await q.counter("n").add(1);
      assert.ok(spy.callCount() > 200);
      spy.restore();
    }),
  },
  signal: { usedBy: ALL, probe: throws({ signal: AbortSignal.abort() }, /ABORTED/) },
  accept: {
    usedBy: ALL,
    probe: shows({ accept: "best-effort" }, (q) =>
      assert.equal(q.commitment.accept, "best-effort"),
    ),
  },
  "credentials.user": {
    usedBy: /^(quorate|http|redis.*)$/,
    probe: sends({ credentials: { user: "s3cret", password: "p" } }, /s3cret|czNjcmV0/),
  },
  "credentials.password": {
    usedBy: /^(quorate|http|redis.*)$/,
    probe: sends({ credentials: LOGIN }, HAS_LOGIN),
  },
  // A request of the previous row may still arrive, so this one has another password.
  credentials: {
    usedBy: /^redis/,
    probe: sends({ credentials: () => ({ ...LOGIN, password: "fr3sh" }) }, /fr3sh|YW5uOmZyM3No/),
  },
  token: { usedBy: /^http$/, probe: sends({ token: "s3cret" }, /Bearer s3cret/) },
  logger: {
    usedBy: ALL,
    probe: async (open) => {
      const lines: string[] = [];
      await using q = await open({ logger: { warn: (line) => void lines.push(line) } });
      await q.kv.put("o/logged/k", "unreadable");
      await q.once("logged", { keepMs: 1, onUnknown: "rerun" }).list().next();
      assert.match(lines.join(), /cannot read/);
    },
  },
  tracer: {
    usedBy: ALL,
    probe: async (open) => {
      const send = mock.fn((_to: unknown, work: () => unknown) => work());
      await using q = await open({ tracer: { traceparent: () => undefined, send } as never });
      await q.queue("traced").add(1);
      assert.equal(send.mock.callCount(), 1);
    },
  },
  // A handshake of TLS begins with these bytes.
  tls: { usedBy: TLS, probe: sends({ tls: {} }, new RegExp(String.fromCodePoint(22, 3))) },
  "tls.ca": { usedBy: TLS, probe: throws({ tls: { ca: "ca.pem" } }, /ENOENT.*ca\.pem/) },
  "tls.cert": {
    usedBy: TLS,
    probe: throws({ tls: { cert: "cert.pem", key: "-----BEGIN " } }, /ENOENT.*cert\.pem/),
  },
  "tls.key": {
    usedBy: TLS,
    probe: throws({ tls: { cert: "-----BEGIN ", key: "key.pem" } }, /ENOENT.*key\.pem/),
  },
  "tls.serverName": {
    usedBy: /^(quorate|redis|redis\(\{ url \}\))$/,
    probe: sends({ tls: { serverName: "elsewhere" } }, /elsewhere/),
  },
  closeOn: {
    usedBy: ALL,
    probe: shows({ closeOn: ["SIGUSR2"] }, () => assert.equal(process.listenerCount("SIGUSR2"), 1)),
  },
};

/** Returns the names that the error for an unknown option lists. */
function namesIn(refuse: () => unknown): string[] {
  let names: string[] = [];
  assert.throws(refuse, (error: unknown) => {
    assert.ok(QuorateError.is(error, "INVALID"), String(error));
    names = /^Use (.*)\.$/.exec(error.failure.remedy)?.[1]?.split(", ") ?? [];
    return true;
  });
  return names;
}

describe(
  "the options of a connection",
  { skip: postgresMissing || redisMissing, timeout: 240_000 },
  () => {
    before(async () => {
      const behindProxy = async (url: string): Promise<string> => {
        const proxy = await TcpProxy.start(url);
        proxy.onSent = (text) => void (sent += text);
        endings.push(() => proxy.close());
        return proxy.url;
      };
      const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
      const [database, cache] = await Promise.all([startPostgres(), startRedis()]);
      endings.push(() => Promise.all([server.close(), database.stop(), cache.stop()]));
      // The server loads the protocol at its first request, which takes long on a busy machine.
      await (await fetch(`${server.url.replace("quorate:", "http:")}/v1`)).text();
      at.server = new URL(await behindProxy(server.url)).host;
      [at.postgres, at.redis] = [await behindProxy(database.url), await behindProxy(cache.url)];
    });
    after(async () => {
      for (const end of endings.toReversed()) await end();
    });

    test("[API-26] each option has a row in this table, at any depth", () => {
      const given = (options: object) => () => connect.lazy("memory:", options);
      const nested = { tls: {}, atLeast: {}, credentials: LOGIN };
      const names = namesIn(given({ unknown: 1 })).flatMap((name) => {
        const valid = nested[name as keyof typeof nested] as object | undefined;
        if (valid === undefined) return [name];
        return namesIn(given({ [name]: { ...valid, unknown: 1 } })).map(
          (each) => `${name}.${each}`,
        );
      });
      assert.deepEqual([...names, "tls", "credentials"].toSorted(), Object.keys(ROWS).toSorted());
    });

    for (const [backend, targetOf] of Object.entries<() => string | Backend>(BACKENDS))
      test(`[API-26] ${backend} uses or refuses each option, also with connect.lazy`, async () => {
        const eager: Open = (options) => connect(targetOf(), options);
        const lazy: Open = async (options) => {
          const q = connect.lazy(targetOf(), options);
          return await q
            .ready()
            .catch((error: unknown) => q.close().then(() => Promise.reject(error)));
        };
        for (const [name, { usedBy, probe }] of Object.entries(ROWS))
          for (const open of [eager, lazy]) {
            const outcome = await probe(open).then(() => "used", String);
            const refusal = `^QuorateError: (CONFIG|INVALID) \\(definite\\).*${name.split(".")[0]}`;
            const wanted = usedBy.test(backend) ? /^used$/ : new RegExp(refusal, "s");
            assert.match(outcome, wanted, `${name}, ${open.name}: ${outcome}`);
          }
      });

    test("[API-26] the CLI uses or refuses each of its connection flags", async () => {
      const FLAGS = {
        "--cacert no.pem": TLS,
        "--cert no.pem --key no.pem": TLS,
        "--user ann:s3cret": /^(quorate|http|redis)$/,
      };
      const listed = `--url -o, --timeout-ms ${Object.keys(FLAGS).join(" ")}`.split(" ");
      for (const { usage } of GLOBAL_FLAGS)
        assert.ok(listed.includes(usage.split(" ")[0] ?? ""), usage);
      const refuses = async (line: string): Promise<void> =>
        assert.match(
          (await shell.run(`quorate ${line}`)).stderr,
          /^CONFIG.*cannot use the option/,
          line,
        );
      for (const [flags, usedBy] of Object.entries(FLAGS))
        for (const [backend, urlOf] of Object.entries(URLS).slice(1)) {
          const line = `put a 1 --url ${urlOf()} ${flags}`;
          sent = "";
          if (!usedBy.test(backend)) await refuses(line);
          else
            assert.match(
              (await shell.run(`quorate ${line}`)).stderr + sent,
              usedBy === TLS ? /ENOENT/ : HAS_LOGIN,
              line,
            );
        }
      await refuses(`postgres doctor --url ${at.postgres} --cacert no.pem`);
      await refuses(`migrate --from ${at.postgres} --to file:moved --user ann:s3cret`);
      await refuses(`export moved.export --url ${at.postgres} --cacert no.pem`);
      await refuses(`conformance ${URLS.http()} --cacert no.pem`);
    });
  },
);

describe("options that would be ignored", () => {
  const refusals = async (...all: readonly (readonly [() => unknown, RegExp])[]): Promise<void> => {
    for (const [action, pattern] of all)
      await assert.rejects(
        async () => await action(),
        (error: Error) => {
          assert.match(error.message, /^(CONFIG|INVALID) \(definite\)/);
          assert.match(error.message, pattern);
          assert.doesNotMatch(error.message, /s3cret/);
          return true;
        },
        String(action),
      );
  };

  test("[API-26] every scheme refuses a parameter that it does not know", async () => {
    const urls = [
      "memory:",
      "file:data",
      ...[
        "quorate",
        "quorates",
        "etcd",
        "http",
        "https",
        "postgres",
        "postgresql",
        "redis",
        "rediss",
      ].flatMap((scheme) => [`${scheme}://127.0.0.1:1`, `${scheme}://127.0.0.1:1/`]),
    ];
    for (const url of urls) await refusals([() => connect(`${url}?tls=s3cret`), /url/]);
    await refusals(
      [() => connect("quorate://127.0.0.1:1/shop"), /has a path/],
      [() => connect("etcd://127.0.0.1:1/shop"), /has a path/],
      [
        () => connect("postgres://127.0.0.1:1/db?search_path=shop"),
        /Remove the parameter search_path.*quorate_schema/,
      ],
      [() => connect("postgres://127.0.0.1:1/db?sslmode=require&sslmode=disable"), /repeated/],
      [() => connect("postgres://ann:1?s3cret=x@127.0.0.1:1/db"), /parameter/],
      [() => connect("redis://127.0.0.1:1?sentinelPassword=s3cret"), /without sentinel/],
    );
    const pool = new pg.Pool({ connectionString: "postgres://h/db?quorate_schema=shop" });
    assert.match(postgres({ pool }).label, /quorate_schema=shop/);
  });

  test("[API-26] nested options are checked, and no secret is quoted", async () => {
    const given = (options: object) => () => connect("quorate://127.0.0.1:1", options);
    await refusals(
      [given({ tls: { rejectUnauthorized: false } }), /no option tls\.rejectUnauthorized/],
      [given({ tls: { key: "-----BEGIN s3cret" } }), /only one of cert and key/],
      [given({ tls: { serverName: "10.0.0.1" } }), /serverName is an address/],
      [given({ tls: "s3cret" }), /tls is invalid/],
      [given({ credentials: "ann:s3cret" }), /credentials is invalid/],
      [given({ logger: { info: () => {} } }), /method warn/],
      [() => etcd({ tls: { serverName: "a" } as never }), /no option serverName/],
      [() => etcd({ tls: "s3cret" as never }), /tls/],
      [() => etcd({ tls: { key: "s3cret" } }), /only one of cert and key/],
      [() => etcd({ credentials: LOGIN } as never), /no option credentials/],
      [() => postgres({ url: "postgres://h/db", tls: {} } as never), /no option tls/],
      [() => redis({ url: "redis://h", tls: {} } as never), /no option tls/],
    );
  });

  test("[API-5] [API-26] a later call of connect.lazy cannot add or change an option", async () => {
    const url = "quorate://127.0.0.1:2";
    const optionsOf = () => ({ service: "web", logger: { warn: () => {} } });
    await using q = connect.lazy(url, optionsOf());
    assert.equal(connect.lazy(url, optionsOf()), q);
    await refusals(
      [() => connect.lazy(url, { service: "other" }), /option service differs/],
      [() => connect.lazy(url, { atLeast: { durability: "majority" } }), /option atLeast differs/],
    );
    await using secure = connect.lazy(url, { tls: { ca: "ca.pem" } });
    await using plain = connect.lazy(etcd());
    await using other = connect.lazy(etcd({ tls: {} }));
    assert.equal(new Set([q, secure, plain, other]).size, 4);
  });
});
