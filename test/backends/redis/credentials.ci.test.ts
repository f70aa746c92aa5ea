/** Logs in to Redis with tokens that expire, which a function provides. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { Cluster } from "ioredis";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { redis } from "../../../src/sdk/redis/index.ts";
import { type Link, TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { SCRIPT, startRedis, type RedisProcess } from "./redis-process.ts";
import { ACCEPT, type Scene } from "./scene.ts";
import { onRedis, PREFIX } from "./store.ts";
import { PRIMARY_NAME, startCluster, untilReplies, VOLATILE } from "./topologies.ts";

const SECRET = /s3cret/;

/** Issues tokens, of which the servers accept only the latest. */
class Issuer {
  #serial = 0;
  readonly #servers: readonly RedisProcess[];

  constructor(servers: readonly RedisProcess[]) {
    this.#servers = servers;
  }

  readonly credentials = () => Promise.resolve({ user: "app", password: `s3cret${this.#serial}` });

  /** Closes the connections too, unless `closes` is false. */
  async expire(closes = true): Promise<void> {
    const rights = ["on", `~${PREFIX}*`, `&${PREFIX}*`, "+@all"];
    for (const server of this.#servers) {
      await server.command(
        "ACL",
        "SETUSER",
        "app",
        "resetpass",
        `>s3cret${this.#serial + 1}`,
        ...rights,
      );
      if (closes) await server.command("CLIENT", "KILL", "USER", "app");
    }
    this.#serial++;
  }
}

/** Answers the scripts on old connections with NOAUTH, as a provider may do after an expiry. */
class RefusingProxy extends TcpProxy {
  refusals = 0;
  #expired: readonly Link[] = [];

  expire(): void {
    this.#expired = [...this.links];
  }

  protected override inspect(link: Link, text: string): void {
    if (!this.#expired.includes(link) || !SCRIPT.test(text)) return;
    this.refusals++;
    link.server.destroy();
    link.swallows = true;
    link.client.write("-NOAUTH Authentication required.\r\n");
  }
}

/** Adds to a counter while tokens expire. Every call must count once. */
async function assertSurvives(
  scene: Scene,
  q: Quorate,
  expire: () => Promise<void>,
): Promise<void> {
  let [added, isOver] = [0, false];
  const add = async (): Promise<void> => {
    while (!isOver)
      await q
        .counter("n")
        .add(1, { timeoutMs: 60_000 })
        .then(() => added++);
  };
  const adding = Promise.all([add(), add(), add()]);
  for (let round = 0; round < 3; round++) {
    await expire();
    const target = added + 20;
    await Promise.race([
      adding,
      until(
        () => added >= target,
        () => "further calls",
      ),
    ]);
  }
  isOver = true;
  await adding;
  assert.equal(await q.counter("n").get(), added);
  assert.doesNotMatch(scene.warnings.join(), SECRET);
}

async function issuerFor(...servers: readonly RedisProcess[]): Promise<Issuer> {
  const issuer = new Issuer(servers);
  await issuer.expire();
  return issuer;
}

onRedis("credentials from a function", (test) => {
  test("[RDG-13] calls and the listener go on when the server closes expired connections", async (scene) => {
    const server = await scene.server(VOLATILE);
    const issuer = await issuerFor(server);
    const q = await scene.client(server.url, { ...ACCEPT, credentials: issuer.credentials });
    await assertSurvives(scene, q, () => issuer.expire());
    await untilReplies(
      server,
      /cmd=(ssubscribe|ping) user=app/,
      "CLIENT",
      "LIST",
      "TYPE",
      "pubsub",
    );
  });

  test("[RDG-13] calls go on when the server refuses the commands of expired connections", async (scene) => {
    const server = await scene.server(VOLATILE);
    const issuer = await issuerFor(server);
    const proxy = scene.atEnd(await RefusingProxy.start(server.url), (each) => each.close());
    const q = await scene.client(redis({ url: proxy.url }), {
      ...ACCEPT,
      credentials: issuer.credentials,
    });
    await assertSurvives(scene, q, () => issuer.expire(false).then(() => proxy.expire()));
    assert.ok(proxy.refusals >= 3);
  });

  test("[RDG-13] the primary behind a Sentinel gets the current token", async (scene) => {
    const server = await scene.server(VOLATILE);
    const config = [`sentinel monitor ${PRIMARY_NAME} 127.0.0.1 ${server.port} 1`];
    const sentinel = scene.adopt(await startRedis({ program: "redis-sentinel", config }));
    const issuer = await issuerFor(server);
    const url = `${sentinel.url}?sentinel=${PRIMARY_NAME}`;
    const q = await scene.client(url, { ...ACCEPT, credentials: issuer.credentials });
    await assertSurvives(scene, q, () => issuer.expire());
    await untilReplies(server, /user=app/, "CLIENT", "LIST");
  });

  test("[RDG-13] each node of a Cluster gets the current token, in place of the client's password", async (scene) => {
    const nodes = (await startCluster(1, 1)).map((node) => scene.adopt(node));
    const issuer = await issuerFor(...nodes);
    const seeds = [{ host: "127.0.0.1", port: nodes[1]?.port ?? 0 }];
    const redisOptions = { username: "app", password: "expired" };
    const client = new Cluster(seeds, { redisOptions, lazyConnect: true });
    const q = await scene.client(redis({ client }), { ...ACCEPT, credentials: issuer.credentials });
    await assertSurvives(scene, q, () => issuer.expire());
  });

  test("[RDG-13] a function that fails gives an error with the cause, and without a secret", async (scene) => {
    const { url } = await scene.server(VOLATILE);
    const cases: readonly (readonly [() => unknown, RegExp])[] = [
      [() => new Promise(() => {}), /function has not returned in time/],
      [() => Promise.reject(new RangeError("s3cret")), /function threw RangeError/],
      [() => JSON.parse("s3cret") as unknown, /function threw SyntaxError/],
      [() => "s3cret", /function has returned no user or no password/],
      [() => undefined, /function has returned no user or no password/],
      [() => ({ user: "app", password: "" }), /function has returned no user or no password/],
      [() => ({ user: "app", password: "s3cret" }), /WRONGPASS/],
    ];
    const checks = cases.map(([credentials, cause]) =>
      assert.rejects(connect(url, { credentials: credentials as never }), (error: Error) => {
        assert.match(error.message, /^UNAUTHENTICATED \(definite\)/);
        assert.match(error.message, cause);
        assert.doesNotMatch(
          error.message.includes("threw") ? error.message : inspect(error),
          SECRET,
        );
        return true;
      }),
    );
    await Promise.all(checks);
  });

  test("[RDG-13] while the function fails, calls name it, and they work again afterwards", async (scene) => {
    const server = await scene.server(VOLATILE);
    const issuer = await issuerFor(server);
    let isDown = false;
    const credentials = () => (isDown ? Promise.reject(new Error("s3cret")) : issuer.credentials());
    const q = await scene.client(server.url, { ...ACCEPT, credentials });
    isDown = true;
    await issuer.expire();
    let message = "";
    const fails = async (): Promise<boolean> => {
      message = await q.kv.get("a", { timeoutMs: 500 }).then(String, String);
      return /credentials function threw Error/.test(message);
    };
    await until(fails, () => message);
    assert.doesNotMatch(message + scene.warnings.join(), /s3cret|Check that Redis/);
    isDown = false;
    assert.ok((await q.counter("n").add(1, { timeoutMs: 60_000 })).ok);
  });

  test("[API-5] [RDG-13] each function has its own lazy connection", async () => {
    const of = (user: string) => () => ({ user, password: "p" });
    const [ann, bob] = [of("ann"), of("bob")];
    const lazy = (credentials: typeof ann) => connect.lazy("redis://127.0.0.1:1", { credentials });
    await using first = lazy(ann);
    await using second = lazy(bob);
    assert.notEqual(first, second);
    assert.equal(lazy(ann), first);
  });
});
