/** A store is restarted, restored or replaced while its clients keep running. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readdirSync } from "node:fs";
import { cp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import pg from "pg";
import { twoPhase } from "../../../src/mechanisms/agreement/two-phase/two-phase.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { etcdctlMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { quorate } from "../../backends/postgres/fixture.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { Scene } from "../../backends/redis/scene.ts";
import { leaveWaiting } from "../../support/shorthands.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { gate, MemoryParticipant, overdue } from "../agreement/two-phase/participant.ts";
import { PROFILES } from "../profiles.ts";
import { eventually, inTime } from "./scenario.ts";

// The tests share one event loop, so none may block it with a synchronous copy or deletion.
const run = promisify(execFile);
const LONG_SESSION = { sessionTtlMs: 600_000 };

interface Backup {
  readonly url: string;
  readonly save: () => Promise<unknown>;
  readonly restore: () => Promise<unknown>;
}

function directoryOf(scene: Scene): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-restore-"));
  return scene.atEnd(directory, () => rm(directory, { recursive: true, force: true }));
}

/** A holder and a topic's worker go through a restore. New events arrive before they return. */
async function assertNoticed(scene: Scene, { url, save, restore }: Backup): Promise<void> {
  const proxy = scene.atEnd(await TcpProxy.start(url), (each) => each.close());
  const [q, seen] = [await scene.client(proxy.url, LONG_SESSION), [] as unknown[]];
  const topicOf = (each: Quorate) => each.topic("orders", { partitions: 1 });
  topicOf(q).work(({ payload }) => void seen.push(payload), { group: "billing" });
  await topicOf(q).publish("first");
  await eventually("the position", async () => (await topicOf(q).explain()).groups[0]?.lag === 0);
  await save();
  await topicOf(q).publishMany([{ payload: "lost1" }, { payload: "lost2" }]);
  const held = await q.lock("a").acquire();
  await eventually("the lost events", () => seen.length === 3);
  proxy.set("away");
  await restore();
  const other = await scene.client(url);
  for (const payload of ["new1", "new2", "new3"]) await topicOf(other).publish(payload);
  assert.ok((await other.lock("a").acquire()).token > held.token);
  proxy.set("up");
  await eventually("the new events", () => seen.includes("new3") && held.signal.aborted);
  assert.deepEqual(seen, ["first", "lost1", "lost2", "new1", "new2", "new3"]);
  assert.equal(scene.warnings.filter((line) => /has lost ack/.test(line)).length, 1);
}

/** Starts a worker and a member of every primitive, and expects each `done` to reject. */
async function assertDoneRejects(q: Quorate, replace: () => Promise<unknown>): Promise<void> {
  const { signal } = new AbortController();
  const settings = { name: "it", claimMs: 600_000 };
  const starting = Object.entries(PROFILES).map(async ([kind, { subject, owner }]) => {
    const own = q.namespace(kind) as Quorate;
    if (subject?.hasTimeout === true) {
      const done = subject.work(own, settings, () => {}, { signal });
      await eventually(kind, () => subject.isReady(own, settings));
      return [{ kind, done }];
    }
    if (owner === undefined) return [];
    const member = owner.join(own, () => {}, { signal, onError() {} });
    await owner.feed?.(own);
    await eventually(kind, async () => (await member.outcome(own)) === "served");
    return [{ kind, done: member.done }];
  });
  const workers = (await Promise.all(starting)).flat();
  for (const { done } of workers) leaveWaiting(done);
  await replace();
  const expected = {
    code: "DAMAGED",
    message: /is not the store that this client has connected to/,
  };
  for (const { kind, done } of workers) await assert.rejects(inTime(kind, done), expected, kind);
  await assert.rejects(q.kv.put("a", "1"), { ...expected, outcome: "definite" });
}

async function postgresOf(scene: Scene): ReturnType<typeof startPostgres> {
  return scene.atEnd(await startPostgres(), (server) => server.stop());
}

function sceneTest(
  title: string,
  skip: string | false,
  body: (scene: Scene) => Promise<void>,
): void {
  test(title, { skip }, (t: TestContext) => body(new Scene(t)));
}

describe("a store that changes under its clients", { concurrency: true, timeout: 240_000 }, () => {
  for (const scheme of ["quorate:", "http:"])
    sceneTest(
      `[EPO-1] [EPO-5] clients of ${scheme} notice a restored snapshot of a server`,
      false,
      async (scene) => {
        const directory = directoryOf(scene);
        const [file, restored] = [join(directory, "backup"), join(directory, "restored")];
        let server = await startServer({ listen: "127.0.0.1:0", dataDir: join(directory, "data") });
        scene.atEnd(0, () => server.close());
        const { url } = server;
        await assertNoticed(scene, {
          url: url.replace("quorate:", scheme),
          save: () => quorate("snapshot", "save", file, "--url", url),
          restore: async () => {
            await quorate("snapshot", "restore", file, "--data-dir", restored);
            await server.close();
            server = await startServer({ listen: new URL(url).host, dataDir: restored });
          },
        });
      },
    );

  sceneTest(
    "[EPO-1] [PG-7] clients notice restored files of PostgreSQL",
    postgresMissing,
    async (scene) => {
      const server = await postgresOf(scene);
      const { url, data } = server;
      await assertNoticed(scene, {
        url,
        save: () => server.restart(() => run("cp", ["-a", data, `${data}.copy`])),
        restore: () =>
          server.restart(() =>
            rm(data, { recursive: true }).then(() => rename(`${data}.copy`, data)),
          ),
      });
    },
  );

  sceneTest(
    "[EPO-1] [ETCD-12] after a restore of etcd, doctor fails until the tokens are raised",
    etcdctlMissing,
    async (scene) => {
      const [parent, backup] = [directoryOf(scene), directoryOf(scene)];
      const etcd = scene.atEnd(await startEtcd(undefined, parent), (each) => each.stop());
      const url = `etcd://${etcd.endpoint}`;
      const env = { ...process.env, ETCDCTL_API: "3", ETCDCTL_ENDPOINTS: etcd.endpoint };
      const etcdctl = (...args: string[]) => run("etcdctl", args, { cwd: backup, env });
      const doctor = async () => (await quorate("doctor", "--url", url)).code;
      await assertNoticed(scene, {
        url,
        save: async () => {
          const q = await scene.client(url);
          for (let at = 0; at < 20; at++) await q.kv.put("a", String(at));
          assert.equal(await doctor(), undefined);
          await etcdctl("snapshot", "save", "file");
          await q.close();
        },
        restore: async () => {
          await etcd.kill();
          await etcdctl("snapshot", "restore", "file", "--data-dir", "restored");
          const data = join(parent, readdirSync(parent)[0] ?? "");
          await rm(data, { recursive: true });
          await cp(join(backup, "restored"), data, { recursive: true });
          await etcd.restart();
          assert.equal(await doctor(), 1);
          assert.equal((await quorate("raise-tokens", "--url", url)).code, undefined);
          assert.equal(await doctor(), undefined);
        },
      });
    },
  );

  sceneTest(
    "[EPO-1] restarts of PostgreSQL that lose nothing end no hold, watch or position",
    postgresMissing,
    async (scene) => {
      const server = await postgresOf(scene);
      const q = await scene.client(server.url, LONG_SESSION);
      const held = await q.lock("a").acquire();
      const watch = q.commitment.keyspace.watch({ key: "w" as never });
      await watch.ready;
      await q.topic("t").publish(1);
      const events = q.topic("t").read({ group: "g", partition: 0, token: 1 });
      const { value: event } = await events.next();
      for (const value of ["1", "2"]) {
        await server.restart();
        await q.kv.put("w", value, { timeoutMs: 60_000 });
      }
      for await (const batch of watch) if (batch.events.at(-1)?.kv.value === "2") break;
      assert.deepEqual(await event?.ack(), { ok: true, duplicate: false });
      held.assertHeld();
      assert.equal((await q.lock("a").explain()).holders[0]?.token, held.token);
      assert.deepEqual(
        scene.warnings.filter((line) => /lost/.test(line)),
        [],
      );
      await events.return();
    },
  );

  sceneTest(
    "[TPC-7] recovery goes on after restarts of PostgreSQL",
    postgresMissing,
    async (scene) => {
      const server = await postgresOf(scene);
      const [q, paused, call] = [
        await scene.client(server.url),
        gate("prepare"),
        { timeoutMs: 120_000 },
      ];
      const options = {
        participants: { east: Object.assign(new MemoryParticipant(), { after: paused.hook }) },
      };
      const running = twoPhase(overdue(q), "bank", options).run({ east: "debit" }, call);
      await paused.reached;
      for (const value of ["1", "2"]) {
        await server.restart();
        await q.kv.put("w", value, call);
      }
      assert.deepEqual(await q.twoPhase("bank", options).recover(), { committed: 0, aborted: 1 });
      paused.open();
      await assert.rejects(running, { outcome: "definite" });
    },
  );

  sceneTest(
    "[EPO-1] ifPosition holds after a restart that loses nothing",
    redisMissing,
    async (scene) => {
      const server = await scene.server();
      const document = (await scene.client(server.url)).document("a");
      await document.append(Uint8Array.of(1));
      await server.kill();
      const appending = document.append(Uint8Array.of(2), { ifPosition: 1, timeoutMs: 60_000 });
      await server.restart();
      assert.deepEqual(await appending, { ok: true, position: 2, generation: 1 });
    },
  );

  sceneTest(
    "[EPO-1] clients notice a server that runs on an old copy of its files",
    false,
    async (scene) => {
      const directory = directoryOf(scene);
      const [dataDir, copy] = [join(directory, "data"), join(directory, "copy")];
      let server = await startServer({ listen: "127.0.0.1:0", dataDir });
      scene.atEnd(0, () => server.close());
      const [q, listen] = [await scene.client(server.url, LONG_SESSION), new URL(server.url).host];
      const kept = await q.lock("kept").acquire();
      await server.close();
      await run("cp", ["-a", dataDir, copy]);
      server = await startServer({ listen, dataDir });
      await q.kv.get("a", { timeoutMs: 60_000 });
      kept.assertHeld();
      const lost = await q.lock("lost").acquire();
      await server.close();
      server = await startServer({ listen, dataDir: copy });
      await Promise.all(["a", "b"].map((key) => q.kv.get(key, { timeoutMs: 60_000 })));
      assert.throws(() => lost.assertHeld(), { code: "LOST" });
      assert.equal(scene.warnings.filter((line) => /has lost ack/.test(line)).length, 1);
    },
  );

  sceneTest(
    "[EPO-9] done rejects when most endpoints have another cluster",
    false,
    async (scene) => {
      const start = async () =>
        scene.atEnd(await startServer({ listen: "127.0.0.1:0" }), (each) => each.close());
      const [old, restored] = [await start(), await start()];
      const proxies = await Promise.all([1, 2, 3].map(() => TcpProxy.start(old.url)));
      for (const proxy of proxies) scene.atEnd(proxy, (each) => each.close());
      const replace = (count: number): void => {
        for (const proxy of proxies.slice(-count)) proxy.port = Number(new URL(restored.url).port);
        for (const proxy of proxies) {
          proxy.set("away");
          proxy.set("up");
        }
      };
      const hosts = proxies.map(({ url }) => new URL(url).host);
      const q = await scene.client(`quorate://${hosts.join()}`, LONG_SESSION);
      await q.kv.put("kept", "1");
      replace(2);
      assert.equal((await q.kv.get("kept", { timeoutMs: 60_000 }))?.value, "1");
      await assertDoneRejects(q, async () => (await old.close(), replace(2)));
    },
  );

  sceneTest("[EPO-9] done rejects when Redis has a new store", redisMissing, async (scene) => {
    const server = await scene.server();
    await assertDoneRejects(await scene.client(server.url, LONG_SESSION), async () => {
      await server.command("FLUSHALL");
      await scene.client(server.url);
    });
  });

  sceneTest(
    "[EPO-9] done rejects when the schema is created again",
    postgresMissing,
    async (scene) => {
      const { url } = await postgresOf(scene);
      const pool = scene.atEnd(new pg.Pool({ connectionString: url }), (each) => each.end());
      await assertDoneRejects(await scene.client(url, LONG_SESSION), async () => {
        // The drop can deadlock with a statement of the client.
        const drop = () => pool.query("drop schema quorate cascade").then(Boolean, () => false);
        await eventually("the drop", drop);
        await (await connect(url)).close();
      });
    },
  );
});
