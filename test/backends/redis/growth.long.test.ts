/** A Cluster gains a primary while jobs and a limit run on all its stores. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { must } from "../../../src/base/assert.ts";
import { jumpHash } from "../../../src/sdk/structures/index.ts";
import { isFull } from "../../support/effort.ts";
import { until } from "../../support/until.ts";
import type { RedisProcess } from "./redis-process.ts";
import { ACCEPT } from "./scene.ts";
import { onRedis } from "./store.ts";
import * as servers from "./topologies.ts";

/** `--effort 6` gives the larger size. */
const STORES = isFull ? 64 : 12;
/** The jobs before the Cluster grows, and again afterwards. */
const JOBS = 15 * STORES;
const PATIENT = { timeoutMs: 120_000 };
const LIMIT = { rate: "1/d", burst: 10_000, onOutage: "closed" } as const;

/** Each commit adds one entry to the history. */
async function commitsOf(node: RedisProcess): Promise<number> {
  const stats = String(await node.command("INFO", "commandstats"));
  return Number(/cmdstat_xadd:calls=(\d+)/.exec(stats)?.[1] ?? 0);
}

onRedis("a Cluster that grows", (test) => {
  test(`[RDG-18] ${STORES} stores spread from three primaries to four under load, and lose no job`, async (scene, t) => {
    const old = await servers.startCluster(3);
    const nodes = scene.atEnd([...old], (all) => Promise.all(all.map((node) => node.stop())));
    const [added, handled, tokens] = [[] as number[], [] as number[], [] as number[]];
    const open = async (at: number) => {
      const url = `${servers.urlOf(old)}?store=shop-${at}`;
      const [q, worker] = [await scene.client(url, ACCEPT), await scene.client(url, ACCEPT)];
      worker
        .queue<number>("jobs")
        .work(({ payload }) => void handled.push(payload), { concurrency: 8 });
      tokens.push(await q.lock("a").run(({ token }) => token));
      return { q, admitted: 0, unknown: 0 };
    };
    const stores: Awaited<ReturnType<typeof open>>[] = [];
    for (let at = 0; at < STORES; at++) stores.push(await open(at));

    const stop = scene.atEnd(new AbortController(), (each) => each.abort());
    const untilHandled = (count: number): Promise<unknown> =>
      until(
        () => handled.length >= count,
        () => `${handled.length} of ${count} jobs`,
      );
    let last = 0;
    const produce = async (): Promise<void> => {
      while (!stop.signal.aborted) {
        const job = ++last;
        const store = must(stores[jumpHash(String(job), STORES)], "a store");
        await store.q.queue("jobs").add(job, PATIENT);
        added.push(job);
        const { ok } = await store.q.limit("api", LIMIT).allow("all", PATIENT);
        store[ok ? "admitted" : "unknown"]++;
        // A backlog would only make the test longer.
        await untilHandled(added.length - STORES);
      }
    };
    const producing = Promise.all(Array.from({ length: 8 }, produce));
    await untilHandled(JOBS);

    const fourth = await servers.addNode(old);
    nodes.push(fourth);
    await servers.untilJoined(nodes);
    const rebalance = `--cluster rebalance 127.0.0.1:${fourth.port} --cluster-use-empty-masters`;
    await promisify(execFile)("redis-cli", rebalance.split(" "));
    for (const node of nodes) await node.command("CONFIG", "RESETSTAT");
    await untilHandled(added.length + JOBS);
    stop.abort();
    await producing;
    await untilHandled(added.length);

    const commits = await Promise.all(nodes.map(commitsOf));
    const sockets = (await Promise.all(nodes.map(servers.socketsOf))).flat();
    t.diagnostic(`${added.length} jobs, ${sockets.length} sockets, commits: ${commits.join(", ")}`);
    assert.deepEqual(
      handled.toSorted((a, b) => a - b),
      added.toSorted((a, b) => a - b),
    );
    assert.ok(Math.min(...commits) > Math.max(...commits) / 4, commits.join());
    for (const [at, { q, admitted, unknown }] of stores.entries()) {
      assert.ok((await q.lock("a").run(({ token }) => token)) > must(tokens[at], "a token"));
      const result = await q.limit("api", LIMIT).allow("all", PATIENT);
      assert.ok(result.ok);
      const counted = LIMIT.burst - result.remaining - 1;
      assert.ok(admitted <= counted && counted <= admitted + unknown, `${counted} for ${admitted}`);
    }
    assert.doesNotMatch(scene.warnings.join("\n"), /has lost/);
  });
});
