/** Counts the bytes that a client moves, because its renewals have to wait behind them. */
import assert from "node:assert/strict";
import { describe, mock, test as plainTest } from "node:test";
import { NEVER } from "../../src/backends/executor/role.ts";
import { connect, define, type Quorate } from "../../src/sdk/index.ts";
import { Shell } from "../cli/shell.ts";
import { type Link, TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
import { connectWith } from "./postgres/executor-mode.ts";
import { onPostgres } from "./postgres/fixture.ts";
import { onRedis } from "./redis/store.ts";

const BYTES = 600_000;
const [ASCII, CHINESE] = ["x".repeat(BYTES), "漢".repeat(BYTES / 3)];
const JOBS = define.queue<string>("jobs", { keepResultMs: 60_000 });

class CountingProxy extends TcpProxy {
  readonly #seen = new Set<Link>();

  protected override inspect(link: Link): void {
    this.#seen.add(link);
  }

  /** Fails if `work` moves more than `copies` large values. */
  async moves<R>(copies: number, work: () => Promise<R>): Promise<R> {
    const total = (): number =>
      [...this.#seen].reduce(
        (sum, { client, server }) => sum + client.bytesRead + server.bytesRead,
        0,
      );
    const before = total();
    const result = await work();
    const moved = (total() - before) / BYTES;
    assert.ok(moved <= copies, `${moved.toFixed(2)} copies`);
    return result;
  }
}

/** Only `q` uses the proxy. */
type Check = (q: Quorate, proxy: CountingProxy, other: Quorate) => Promise<void>;

const QUEUE_CHECKS: Record<string, Check> = {
  "the result of an ended job moves its payload at most once": async (q, proxy, other) => {
    await other.queue(JOBS).add(ASCII, { id: "a" });
    other.queue(JOBS).work(() => 7);
    await other.queue(JOBS).result("a");
    const result = await proxy.moves(1.2, () => q.queue(JOBS).result("a"));
    assert.deepEqual(result, { ok: true, value: 7 });
  },
  "[PG-34] a call for a small job does not move a large one": async (q, proxy, other) => {
    await other.queue(JOBS).add(ASCII);
    await other.queue(JOBS).add("small", { id: "b" });
    assert.equal((await proxy.moves(0.2, () => q.queue(JOBS).get("b")))?.payload, "small");
  },
  "[PG-34] a new client's first jobs do not move the queue's first payloads": async (
    q,
    proxy,
    other,
  ) => {
    for (let at = 0; at < 3; at++) await other.queue(JOBS).add(ASCII);
    await proxy.moves(0.2, () =>
      Promise.all(["a", "b", "c"].map((each) => q.queue(JOBS).add(each))),
    );
  },
  "a large job's result or cancellation reaches a caller that waits": async (q, _, other) => {
    for (const id of ["a", "b"]) await q.queue(JOBS).add(ASCII, { id });
    const results = Promise.all(["a", "b"].map((id) => q.queue(JOBS).result(id)));
    await q.queue(JOBS).get("b");
    await other.queue(JOBS).cancel("b");
    other.queue(JOBS).work(() => 7);
    assert.deepEqual(
      (await results).map((each) => (each.ok ? each.value : each.reason)),
      [7, "cancelled"],
    );
  },
  "waiting for a result does not read the payload again": async (q, proxy) => {
    await q.queue(JOBS).add(ASCII, { id: "a" });
    const result = await proxy.moves(0.2, () => q.queue(JOBS).result("a", { waitMs: 200 }));
    assert.equal(result.ok || result.reason, "timeout");
  },
  "waiting for a result does not replay the history since the job was added": async (q) => {
    await q.queue(JOBS).add(ASCII, { id: "a" });
    const put = await q.kv.put("later", "1");
    const { revision } = put.ok ? put : assert.fail();
    const watch = mock.method(q.commitment.keyspace, "watch");
    const result = q.queue(JOBS).result("a");
    const ofJob = () =>
      watch.mock.calls.map((call) => call.arguments[0]).find(({ key }) => key.includes("jobs/j"));
    await until(
      () => ofJob() !== undefined,
      () => "a watch of the job",
    );
    const start = ofJob()?.startRevision ?? 0;
    await q.queue(JOBS).cancel("a");
    await result;
    assert.ok(start > revision, `the watch starts at ${start}, before ${revision}`);
  },
  "explain moves the oldest job's payload at most once": async (q, proxy) => {
    await q.queue(JOBS).add(ASCII, { id: "a" });
    assert.equal((await proxy.moves(1.2, () => q.queue(JOBS).explain())).oldest?.id, "a");
  },
  "follow shows an edited payload, and does not move it with each state": async (
    q,
    proxy,
    other,
  ) => {
    await other.queue(JOBS).add(ASCII, { id: "a", delayMs: 600_000 });
    const states = q.queue(JOBS).follow("a");
    await states.next();
    await other.queue(JOBS).retry("a", { payload: `${ASCII}!` });
    assert.ok((await states.next()).value?.payload === `${ASCII}!`);
    const expectState = async (state: string): Promise<void> => {
      const { value } = await states.next();
      assert.deepEqual([value?.state, value?.payload === `${ASCII}!`], [state, true]);
    };
    await proxy.moves(0.2, async () => {
      for (let round = 0; round < 2; round++) {
        const { jobs } = await other.queue(JOBS).claim({ claimMs: 60_000 });
        await expectState("running");
        await other.queue(JOBS).release(jobs[0]?.claimId ?? "");
        await expectState("ready");
      }
    });
    await states.return();
  },
};

async function run(
  check: Check,
  url: string,
  client: (url: string) => Promise<Quorate>,
): Promise<void> {
  const proxy = await CountingProxy.start(url);
  try {
    await using q = await client(proxy.url);
    await using other = await client(url);
    await check(q, proxy, other);
  } finally {
    proxy.close();
  }
}

describe("traffic to a server", () => {
  for (const [title, check] of Object.entries(QUEUE_CHECKS))
    plainTest(title, async (t) => {
      const shell = new Shell();
      t.after(() => shell.close());
      await shell.serve("--data-dir ./served");
      await run(check, shell.environment["QUORATE_URL"] ?? "", connect);
    });
});

const checkText: Check = async (q, proxy, other) => {
  await proxy.moves(1.5, () => q.kv.put("text", CHINESE));
  assert.ok((await proxy.moves(1.5, () => q.kv.get("text")))?.value === CHINESE);
  await proxy.moves(1.5, () => q.queue(JOBS).add(CHINESE, { id: "a" }));
  assert.ok((await other.queue(JOBS).get("a"))?.payload === CHINESE);
};

onPostgres("traffic to PostgreSQL", 2, (test) => {
  const checks = { ...QUEUE_CHECKS, "[PG-33] text that is not ASCII grows by a third": checkText };
  for (const [title, check] of Object.entries(checks))
    test(title, ({ url, client }) => run(check, url, (to) => client(to, {}, NEVER)));
});

const checkReconnect: Check = async (q, proxy) => {
  await q.kv.put("a", "1");
  proxy.reset();
  await proxy.moves(0.03, () => q.kv.put("a", "2"));
};

const checkNeighbours: Check = async (q, proxy, other) => {
  const ids = Array.from({ length: 100 }, (_, at) => `job-${at}`);
  for (const id of ids) await other.queue(JOBS).add("x".repeat(40_000), { id });
  let fetches = 0;
  proxy.onSent = (text) => void (fetches += text.split('"op":"sync"').length - 1);
  await Promise.all(ids.map((id) => q.queue(JOBS).get(id, { timeoutMs: 60_000 })));
  assert.ok(fetches > 0 && fetches < 30, `${fetches} fetches`);
};

onRedis("traffic to Redis", (test) => {
  const checks = {
    ...QUEUE_CHECKS,
    "[RED-42] a reconnect sends no script": checkReconnect,
    "[PG-34] adjacent large values share fetches": checkNeighbours,
  };
  for (const [title, check] of Object.entries(checks))
    test(title, async (scene) =>
      run(check, (await scene.server()).url, (url) => connectWith(NEVER, url)),
    );
});
