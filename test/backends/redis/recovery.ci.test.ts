/**
 * Tests what happens when Redis comes back with older data, another clock or no data. A restart from
 * an earlier snapshot stands for a failover that loses writes.
 */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { CLOCK_BEHIND_MS_MAX } from "../../../src/backends/redis/lua/script.ts";
import { KEY_NAMES } from "../../../src/backends/redis/lua/state.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { ACCEPT, refusal } from "./scene.ts";
import { APP_USER, asApp, onRedis, openShifted, PREFIX, put, shiftClock } from "./store.ts";

const SNAPSHOTS_ONLY = ['save ""', "enable-debug-command yes", APP_USER];
const APP = { username: "app", password: "secret" };
const [A, LOCKS] = [utf8("a"), { key: utf8("lock/"), end: utf8("lock0") }];

/** Reads the events of a watch until it ends, or has `count` of them. */
async function follow(watch: ReturnType<Keyspace["watch"]>, count = Infinity): Promise<string[]> {
  const values: string[] = [];
  for await (const { events } of watch)
    if (values.push(...events.map(({ kv }) => kv.value)) >= count) break;
  return values;
}

onRedis("a Redis that has changed", (test) => {
  test("[OUT-STDERR] without a logger, lost writes go to standard error", async (scene) => {
    const server = await scene.server(SNAPSHOTS_ONLY);
    await using q = await connect(server.url, ACCEPT);
    await server.command("SAVE");
    await q.kv.put("a", "lost");
    const warn = mock.method(console, "warn", () => {});
    await server.restart();
    await q.kv.put("a", "new").finally(() => warn.mock.restore());
    const lines = warn.mock.calls.map((call) => String(call.arguments[0]));
    assert.equal(lines.filter((line) => /has lost acknowledged writes/.test(line)).length, 1);
  });

  for (const hasInfo of [true, false]) {
    const user = hasInfo ? "with INFO" : "without INFO";

    test(`[RED-9] [RED-10] lost revisions are not reused, and watches and mirrors notice the loss (${user})`, async (scene) => {
      const server = await scene.server(SNAPSHOTS_ONLY);
      const url = hasInfo ? server.url : asApp(server);
      const q = await scene.client(url, ACCEPT);
      const { keyspace } = q.commitment;
      await q.counter("n").add(1);
      const kept = await put(keyspace, "a", "kept");
      await server.command("SAVE");
      const first = await put(keyspace, "a", "lost");
      await q.counter("n").add(10);
      const watch = keyspace.watch({ key: A });
      const lost = await watch.ready;
      await server.restart();
      // Another client writes more revisions than were lost.
      const other = (await scene.client(url, ACCEPT)).commitment.keyspace;
      for (let at = 0; at < 5; at++) assert.ok((await put(other, "a", "new")) > lost);
      await q.counter("n").add(100);
      assert.equal(await q.counter("n").get(), 101);
      await refusal("COMPACTED", () => follow(watch));
      await refusal("COMPACTED", () => other.call({ kind: "range", key: A, revision: first }));
      await refusal("COMPACTED", () => follow(other.watch({ key: A, startRevision: first + 1 })));
      const fromKept = keyspace.watch({ key: A, startRevision: kept, without: "delete" });
      assert.deepEqual((await follow(fromKept, 2)).slice(0, 2), ["kept", "new"]);
    });

    test(`[RED-17] each client that has seen a lost write logs the loss once (${user})`, async (scene) => {
      const server = await scene.server(SNAPSHOTS_ONLY);
      const url = hasInfo ? server.url : asApp(server);
      const clients = [await scene.client(url, ACCEPT), await scene.client(url, ACCEPT)];
      const linesAfterWrites = async (): Promise<number> => {
        for (const q of clients) await q.kv.put("a", "1");
        return scene.warnings.filter((line) => /has lost acknowledged writes/.test(line)).length;
      };
      await linesAfterWrites();
      await server.command("SAVE");
      await server.restart();
      assert.equal(await linesAfterWrites(), 0);
      await server.command("SAVE");
      await linesAfterWrites();
      await server.restart();
      assert.equal(await linesAfterWrites(), 2);
      await server.command("CLIENT", "KILL", "TYPE", "normal");
      assert.equal(await linesAfterWrites(), 2);
    });

    test(`[RED-8] a lease gets its whole TTL from a new server whose clock is ahead (${user})`, async (scene) => {
      const server = await scene.server(SNAPSHOTS_ONLY);
      const login = hasInfo ? {} : APP;
      const old = await openShifted(scene, server, login);
      const { id } = await old.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 });
      await put(old, "a", "", id);
      await old.close();
      await server.command("SAVE");
      await server.restart();
      await shiftClock(server, 3_600);
      const keyspace = await openShifted(scene, server, login);
      assert.ok((await keyspace.call({ kind: "leaseTimeToLive", id })).ttlMs > 500_000);
      // Further connections to the same server extend nothing.
      await shiftClock(server, 4_201);
      const later = await openShifted(scene, server, login);
      assert.equal((await later.call({ kind: "range", key: A })).count, 0);
    });
  }

  test("[RED-9] without INFO, each store of a server notices its restart", async (scene) => {
    const server = await scene.server([...SNAPSHOTS_ONLY, "user all on >s ~* &* +@all -info"]);
    const write = async (store: string): Promise<number> => {
      await using q = await scene.client(
        `${server.url.replace("//", "//all:s@")}?store=${store}`,
        ACCEPT,
      );
      return await put(q.commitment.keyspace, "a");
    };
    for (const store of ["a", "b"]) await write(store);
    await server.command("SAVE");
    const lost = await write("b");
    await server.restart();
    await write("a");
    assert.ok((await write("b")) > lost);
  });

  for (const behindS of [CLOCK_BEHIND_MS_MAX / 1_000 - 1, 3_600])
    test(`[RED-9] [RED-14] on a new server whose clock is ${behindS} s behind, tokens grow and leases end`, async (scene) => {
      const server = await scene.server(SNAPSHOTS_ONLY);
      const old = await openShifted(scene, server);
      await server.command("SAVE");
      let lost = 0;
      for (let at = 0; at < 20; at++) lost = await put(old, "a");
      await old.close();
      await server.restart();
      await shiftClock(server, -behindS);
      const keyspace = await openShifted(scene, server);
      const { id } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 1 });
      assert.ok((await put(keyspace, "a")) > lost);
      const hasEnded = async () => (await keyspace.call({ kind: "leaseTimeToLive", id })).ttlMs < 0;
      await until(hasEnded, () => "the time does not advance", 8_000);
    });

  test("[RED-9] tokens grow although a skip of revisions was lost, and the new clock is just within the bound", async (scene) => {
    const server = await scene.server(SNAPSHOTS_ONLY);
    await (await openShifted(scene, server, APP)).close();
    await server.command("SAVE");
    await shiftClock(server, 600);
    const old = await openShifted(scene, server, APP);
    const lost = await put(old, "a");
    assert.ok(lost > 500_000_000, "a client without INFO skips revisions when it connects");
    await old.close();
    await server.restart();
    await shiftClock(server, 600 - CLOCK_BEHIND_MS_MAX / 1_000 + 1);
    assert.ok((await put(await openShifted(scene, server, APP), "a")) > lost);
  });

  test("[RED-9] a client notices older data on a connection that has stayed open", async (scene) => {
    const server = await scene.server(SNAPSHOTS_ONLY);
    const keyspace = await openShifted(scene, server, APP);
    await server.command("SAVE");
    const lost = await put(keyspace, "a");
    await server.command("DEBUG", "RELOAD", "NOSAVE");
    assert.ok((await put(keyspace, "b")) > lost);
    assert.equal((await keyspace.call({ kind: "range", key: A })).count, 0);
  });

  test("[RED-11] after FLUSHALL, clients fail with DAMAGED, also when a new store has taken the place", async (scene) => {
    const server = await scene.server();
    const q = await scene.client(server.url);
    const { token } = await q.lock("a").acquire();
    const watch = q.commitment.keyspace.watch(LOCKS);
    await watch.ready;
    await server.command("FLUSHALL");
    await refusal("DAMAGED", () => q.counter("n").add(1));
    await refusal("DAMAGED", () => follow(watch));
    await refusal("DAMAGED", () => q.counter("n").add(2));
    assert.equal(await server.command("DBSIZE"), 0);
    const next = await scene.client(server.url);
    assert.ok((await next.lock("a").acquire()).token > token);
    await refusal("DAMAGED", () => q.kv.get("a"));
    await refusal("DAMAGED", () => q.kv.put("a", "1"));
  });

  test("[LIM-14] after the loss of a key, the onOutage policy applies, and the log names the cause", async (scene) => {
    const server = await scene.server();
    const q = await scene.client(server.url);
    const allow = (onOutage: "open" | "closed") =>
      q.limit("api", { rate: "9/h", onOutage }).allow("ann", { timeoutMs: 30_000 });
    assert.ok((await allow("closed")).ok);
    await server.command("DEL", `${PREFIX}meta`);
    const [open, closed] = [await allow("open"), await allow("closed")];
    assert.ok(open.ok && open.outage);
    assert.ok(!closed.ok && closed.reason === "outage");
    assert.match(scene.warnings.join("\n"), /onOutage "open" applies.*DAMAGED/);
  });

  test("[RED-11] after FLUSHALL, a holder and an idle worker report the cause", async (scene) => {
    const server = await scene.server();
    const q = await scene.client(server.url, { sessionTtlMs: 6_000 });
    const stop = scene.atEnd(new AbortController(), (each) => each.abort());
    const queue = q.queue("jobs");
    let hasRun = false;
    void queue.work(() => void (hasRun = true), stop);
    await queue.add(1);
    await until(
      () => hasRun,
      () => "the job",
    );
    const { signal } = await q.lock("a").acquire();
    await server.command("FLUSHALL");
    await until(
      () => signal.aborted && scene.warnings.some((line) => /a worker.*DAMAGED/.test(line)),
      () => scene.warnings.join("\n"),
    );
    assert.match(String(signal.reason), /LOST.*cannot be renewed.*has lost all of its keys/);
  });

  test("[RED-11] the loss of any key with data is detected, and the client goes on when it is back", async (scene) => {
    const server = await scene.server();
    const keyspace = await openShifted(scene, server);
    for (const name of KEY_NAMES.slice(0, KEY_NAMES.indexOf("posts"))) {
      await server.command("RENAME", PREFIX + name, "aside");
      await refusal("DAMAGED", () => put(keyspace, "a"));
      await refusal("DAMAGED", () => openShifted(scene, server));
      await server.command("RENAME", "aside", PREFIX + name);
      await put(keyspace, "a");
    }
  });
});
