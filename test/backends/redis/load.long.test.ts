/** Tests the Redis backend with large and contended work, a long outage, and no work. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { workOff } from "../../store/capacity/fillers.ts";
import { isFull } from "../../support/effort.ts";
import { until } from "../../support/until.ts";
import { checkContention } from "../postgres/checks.ts";
import type { RedisProcess } from "./redis-process.ts";
import { ACCEPT } from "./scene.ts";
import { onRedis, proxyFor } from "./store.ts";

/** Lua can pass about 8,000 values to one command. `--effort 6` gives the larger size. */
const MANY = isFull ? 20_000 : 9_000;
const VOLATILE = ['save ""', "slowlog-max-len 10000"];
const many = Array.from({ length: MANY }, (_, at) => at);
const PATIENT = { timeoutMs: 120_000 };

/** A busy machine makes any script slow, so the time is only reported. */
async function reportSlowest(t: TestContext, server: RedisProcess): Promise<void> {
  const entries = (await server.command("SLOWLOG", "GET", -1)) as readonly (readonly number[])[];
  const slowestUs = Math.max(10_000, ...entries.map((entry) => entry[2] ?? 0));
  t.diagnostic(`no script took more than ${Math.ceil(slowestUs / 1_000)} ms`);
}

// These run one at a time. Each keeps the event loop so busy that another could not connect.
onRedis(
  "Redis with large work",
  (test) => {
    test(`[RED-5] ${MANY} jobs that are due in the same millisecond are all handled`, async (scene, t) => {
      const server = await scene.server(VOLATILE);
      const queue = (await scene.client(server.url, ACCEPT)).queue<number>("jobs");
      const due = { at: new Date(Date.now() + 8_000), ...PATIENT };
      await Promise.all(many.map((at) => queue.add(at, due)));
      await workOff(MANY, (handler, options) =>
        queue.work(handler, { ...options, concurrency: 500 }),
      );
      await reportSlowest(t, server);
    });

    test(`[RED-5] a session with ${MANY} locks expires, and no revision frees more than 1,000`, async (scene, t) => {
      const server = await scene.server(VOLATILE);
      const proxy = await proxyFor(scene, server);
      const holder = await scene.client(proxy.url, { ...ACCEPT, sessionTtlMs: 10_000 });
      for (let from = 0; from < MANY; from += 1_000)
        await Promise.all(
          many.slice(from, from + 1_000).map((at) => holder.lock(["a", at]).acquire()),
        );
      const q = await scene.client(server.url, ACCEPT);
      const watch = q.commitment.keyspace.watch({
        key: utf8("lock/"),
        end: utf8("lock0"),
        without: "put",
      });
      await watch.ready;
      proxy.set("away");
      const freed = new Map<number, number>();
      let count = 0;
      for await (const { events } of watch) {
        for (const { kv } of events)
          freed.set(kv.modRevision, (freed.get(kv.modRevision) ?? 0) + 1);
        if ((count += events.length) >= MANY) break;
      }
      assert.equal(Math.max(...freed.values()), 1_000);
      assert.ok((await q.lock(["a", MANY - 1]).tryRun(() => {})).ok);
      await reportSlowest(t, server);
    });
  },
  1,
);

onRedis(
  "Redis under load",
  (test) => {
    test("[RED-12] 64 callers in 8 processes contend for one lock, rate limit or queue without errors", async (scene) => {
      await checkContention((await scene.server()).url, 600);
    });

    test("[RED-13] a client that holds and awaits nothing becomes silent", async (scene) => {
      const proxy = await proxyFor(scene, await scene.server());
      const q = await scene.client(proxy.url);
      await q.lock("a").run(() => {});
      let sentAt = performance.now();
      proxy.onSent = () => void (sentAt = performance.now());
      const isSilent = (): boolean => performance.now() - sentAt > 6_000;
      await until(isSilent, () => "the client keeps sending");
      await q.lock("a").run(() => {});
    });

    test("[KS-16] in an outage of 20 s, a busy client tries to connect at most 40 times", async (scene) => {
      const proxy = await proxyFor(scene, await scene.server());
      const q = await scene.client(proxy.url, { sessionTtlMs: 60_000 });
      q.queue("emails").work(() => {});
      await q.lock("kept").acquire();
      [proxy.onSent, proxy.attempts] = [() => "before", 0];
      const impatient = { timeoutMs: 100 };
      for (const end = performance.now() + 20_000; performance.now() < end;)
        await Promise.allSettled([q.kv.put("k", "v", impatient), q.kv.get("k", impatient)]);
      assert.ok(proxy.attempts <= 40, `${proxy.attempts} attempts`);
      proxy.onSent = () => {};
      await Promise.all([q.kv.put("k", "v"), q.kv.get("k")]);
      const own = scene.warnings.filter((line) => line.startsWith("redis://"));
      assert.match(own.join("\n"), /^.* is unavailable.*\n.* is available again after 2\d s$/);
    });
  },
  3,
);
