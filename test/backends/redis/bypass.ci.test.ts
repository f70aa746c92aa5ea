/** The calls that bypass the executor, on a real Redis. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { NEVER } from "../../../src/backends/executor/role.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import { ALWAYS, connectWith } from "../postgres/executor-mode.ts";
import { redisMissing } from "./redis-process.ts";
import { Scene } from "./scene.ts";
import { proxyFor } from "./store.ts";

/** Returns a client that posts, and the proxies of that client and of its executor. */
async function start(t: TestContext) {
  const scene = new Scene(t);
  const server = await scene.server();
  const [ofExecutor, ofCaller] = [await proxyFor(scene, server), await proxyFor(scene, server)];
  const executor = scene.atEnd(await connectWith(ALWAYS, ofExecutor.url), (each) => each.close());
  const q = scene.atEnd(await connectWith(NEVER, ofCaller.url), (each) => each.close());
  const posts: string[] = [];
  ofCaller.onSent = (text) => void (text.includes('"op":"post"') && posts.push(text));
  while (posts.length === 0) for (const each of [executor, q]) await each.counter("first").add(1);
  const once = q.once("a", { keepMs: 600_000, onUnknown: "rerun" });
  return { q, once, posts, ofExecutor, ofCaller };
}

describe("bypassing the executor on Redis", { skip: redisMissing }, () => {
  test("[RED-40] `once` and a free lock are not posted, and a post beside them counts once", async (t) => {
    const { q, once, posts, ofExecutor } = await start(t);
    ofExecutor.set("hung");
    const adding = q.counter("a").add(1);
    assert.ok((await q.lock("a").run(() => once.run("key", () => 1))).ok);
    ofExecutor.set("up");
    await adding;
    assert.doesNotMatch(posts.join(), /suppression|selection/);
    assert.equal(await q.counter("a").get(), 1);
  });

  test("[RED-2] [RED-40] posts and the rounds beside them count once, although replies are cut off", async (t) => {
    const { q, once, ofCaller } = await start(t);
    ofCaller.onSent = (text) =>
      /"op":"post".*counter/s.test(text) && ofCaller.cuts < 3 ? "after" : undefined;
    for (let run = 0; run < 5; run++)
      await Promise.all([q.counter("a").add(1), once.run(`key${run}`, () => 1)]);
    assert.equal(await q.counter("a").get(), 5);
  });

  test("[RED-40] notices and the history agree on the revisions after unused ones", async (t) => {
    const { q, once } = await start(t);
    const { keyspace } = q.commitment;
    const { revision } = await keyspace.call({ kind: "status" });
    const all = { key: "a" as Bytes, end: "l" as Bytes, startRevision: revision + 1 };
    const revisionsOf = async (keysOnly: boolean): Promise<number[]> => {
      const found: number[] = [];
      for await (const { events } of keyspace.watch({ ...all, keysOnly }))
        if (found.push(...events.map(({ kv }) => kv.modRevision)) >= 10) break;
      return found.slice(0, 10);
    };
    const noticed = revisionsOf(true);
    for (let run = 0; run < 10; run++) {
      // The longer series exceeds the executor's headroom.
      for (let at = 0; at < (run === 5 ? 20 : 1); at++) await once.run(`${run} ${at}`, () => 1);
      await q.counter("a").add(1);
    }
    assert.deepEqual(await noticed, await revisionsOf(false));
  });
});
