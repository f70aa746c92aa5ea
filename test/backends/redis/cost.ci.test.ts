/** What several clients on one Redis do not pay for. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { Backend } from "../../../src/sdk/backend.ts";
import { redisBackend } from "../../../src/sdk/redis/backend.ts";
import { redisMissing } from "./redis-process.ts";
import { Scene } from "./scene.ts";
import { proxyFor } from "./store.ts";

/** The deadline poller reads about twice a second, so its requests would mix with those of a test. */
function withoutDeadlinePoller(url: string): Backend {
  const backend = redisBackend({ url });
  const open: Backend["open"] = async (...args) => {
    const keyspace = await backend.open(...args);
    await keyspace.setPolling?.(true);
    return keyspace;
  };
  return { ...backend, foreign: false, open };
}

describe("the cost of several clients on Redis", { skip: redisMissing }, () => {
  test("[RED-20] a client that takes only free locks skips the changes of others, and still finds a lock taken", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server();
    const proxy = await proxyFor(scene, server);
    const q = await scene.client(withoutDeadlinePoller(proxy.url));
    const other = await scene.client(server.url);
    let sent: string[] = [];
    proxy.onSent = (text) => void (text.includes('"op":"round"') && sent.push(text));
    for (let run = 0; run < 10; run++) {
      sent = [];
      await other.lock("other").run(() => {});
      const held = await q.lock("own").acquire();
      await other.lock("other").run(() => {});
      await held.release();
    }
    const skips = sent.map((text) => text.includes('"skipsChanges":true'));
    assert.deepEqual(skips, [true, true]);
    const taken = await other.lock("own").acquire();
    assert.equal((await q.lock("own").tryAcquire()).ok, false);
    await taken.release();
    assert.ok((await q.lock("own").run(({ token }) => token)) > taken.token);
  });

  test("[RED-20] many free locks at once take one request to join and one to leave, and fetch no keys", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server();
    const proxy = await proxyFor(scene, server);
    const q = await scene.client(withoutDeadlinePoller(proxy.url));
    const other = await scene.client(server.url);
    const tryAll = () =>
      Promise.all(Array.from({ length: 20 }, (_, at) => q.lock(["own", at]).tryAcquire()));
    let sent = "";
    proxy.onSent = (text) => void (sent += text);
    for (let run = 0; run < 10; run++) {
      sent = "";
      await other.lock("other").run(() => {});
      const holds = await tryAll();
      await other.lock("other").run(() => {});
      await Promise.all(holds.filter((each) => each.ok).map((each) => each.release()));
    }
    assert.deepEqual(sent.match(/"scans":../g), ['"scans":[]', '"scans":[]']);
    await other.lock(["own", 7]).acquire();
    assert.deepEqual(
      (await tryAll()).flatMap(({ ok }, at) => (ok ? [] : at)),
      [7],
    );
  });

  test("[RED-20] a client that runs new `once` keys skips the changes of others, and still finds a duplicate", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server();
    const proxy = await proxyFor(scene, server);
    const open = async (url: string) =>
      (await scene.client(withoutDeadlinePoller(url))).once("a", {
        keepMs: 600_000,
        onUnknown: "rerun",
      });
    const [once, other] = [await open(proxy.url), await open(server.url)];
    let sent: string[] = [];
    proxy.onSent = (text) => void (text.includes('"o/a/own') && sent.push(text));
    for (let run = 0; run < 12; run++) {
      sent = [];
      await other.run(`other${run}`, () => "other");
      await once.run(`own${run}`, () => "own");
    }
    const skips = sent.map((text) => text.includes('"skipsChanges":true'));
    assert.deepEqual(skips, [true, true]);
    const duplicate = await once.run("other11", () => "own");
    assert.deepEqual(duplicate, { ok: true, value: "other", duplicate: true });
  });

  test("[RED-21] posts stay out of the log, and their answers are in it", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server();
    const proxy = await proxyFor(scene, server);
    let posts = 0;
    proxy.onSent = (text) => void (posts += Number(text.includes('"op":"post"')));
    const callers = Array.from({ length: 3 }, async () => {
      const counter = (await scene.client(proxy.url)).counter("a");
      const isDone = (): boolean => posts >= 10;
      while (!isDone()) await counter.add(1, { timeoutMs: 60_000 });
    });
    await Promise.all(callers);
    const [, dir] = (await server.command("CONFIG", "GET", "dir")) as unknown[];
    const logs = join(String(dir), "appendonlydir");
    const log = readdirSync(logs)
      .map((name) => readFileSync(join(logs, name), "latin1"))
      .join("");
    assert.doesNotMatch(log, /HSET\r\n\S+\r\n\S+:posts\r/);
    assert.match(log, /HDEL\r\n\S+\r\n\S+:posts\r/);
  });
});
