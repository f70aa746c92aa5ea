import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { QuorateError } from "../../src/base/errors.ts";
import { type Mesh, requestAll } from "../../src/sdk/mesh.ts";
import { policy, scatter } from "../../src/sdk/structures/index.ts";
import { virtualNetwork } from "../../src/testing/index.ts";

/** Starts the members a to e. Each responds with its name after `ms[name]`, and records aborts. */
async function start(ms: Readonly<Record<string, number>> = {}) {
  const network = virtualNetwork();
  const { clock } = network;
  const [asked, cancelled, members] = [[] as string[], [] as string[], [] as Mesh[]];
  for (const name of "abcde") {
    const m = await network.start("web", name, { tags: { zone: name < "c" ? "east" : "west" } });
    m.handle("name", async (_, { signal }) => {
      asked.push(name);
      signal.addEventListener("abort", () => cancelled.push(name));
      await clock.sleep(ms[name] ?? 0);
      return name;
    });
    members.push(m);
  }
  await clock.advance(3_000);
  return { network, clock, asked, cancelled, a: members[0] ?? assert.fail() };
}

test("[SCAT-9] a killed and a paused member are missing, until they have left the view", async () => {
  const { network, clock, a } = await start();
  network.kill("b");
  network.pause("d", 1_000);
  const ask = async () => {
    const { results, missing } = await clock.runUntil(requestAll(a, "name", 0, { timeoutMs: 500 }));
    assert.ok(results.every(({ part, value }) => part === value));
    assert.ok(missing.every(({ error }) => QuorateError.is(error)));
    return [results, missing].map((list) => list.map(({ part }) => part).join(""));
  };
  assert.deepEqual(await ask(), ["ace", "bd"]);
  await clock.advance(60_000);
  assert.deepEqual(await ask(), ["acde", ""]);
});

test("[SCAT-9] [SCAT-6] where selects the members, and a quorum cancels the other handlers", async () => {
  const { clock, asked, cancelled, a } = await start({ c: 100, d: 5_000, e: 200 });
  const { ok, results } = await clock.runUntil(
    requestAll(a, "name", 0, { where: ({ tags }) => tags["zone"] === "west", quorum: 2 }),
  );
  await clock.advance(50);
  assert.deepEqual(
    [ok, results.map(({ value }) => value), asked.toSorted(), cancelled],
    [true, ["c", "e"], ["c", "d", "e"], ["d"]],
  );
  const nobody = await clock.runUntil(requestAll(a, "name", 0, { where: () => false, quorum: 1 }));
  assert.equal(nobody.ok || nobody.why, "0 of 0 parts succeeded, but the quorum is 1");
});

test("[SCAT-2] a deadline may be longer than the default timeout of a request", async () => {
  const { clock, a } = await start({ b: 15_000 });
  assert.ok((await clock.runUntil(requestAll(a, "name", 0, { timeoutMs: 20_000 }))).ok);
});

test("[SCAT-4] [SCAT-5] on a mesh, a part gets past a member that has left and one that is cut off", async () => {
  const { network, clock, a } = await start();
  network.cut("b", "a");
  const replicas = ["gone", "b", "c"].map(
    (name) =>
      ({ signal }: { readonly signal: AbortSignal }) =>
        a.request(name, "name", 0, { signal }),
  );
  const hedged = policy({ clock, idempotent: true, hedge: { afterMs: 20 }, timeoutMs: 100 });
  const { results } = await clock.runUntil(scatter([replicas], { policy: hedged }));
  assert.deepEqual(results, [{ part: 0, value: "c" }]);
});

test("[SCAT-8] requestAll refuses invalid arguments, and a member that has left, before it asks", async () => {
  const { clock, asked, a } = await start();
  for (const call of [
    () => requestAll(a, "name", new Map()),
    () => requestAll(a, { name: "name", payload: z.number().min(1) }, 0),
    () => requestAll(a, "name", 0, { where: "west" as never }),
    () => requestAll(a, "name", 0, { tags: {} } as never),
    () => requestAll(Promise.resolve(a) as never, "name", 0),
  ])
    await assert.rejects(call, { code: "INVALID" });
  await clock.runUntil(a.leave());
  await assert.rejects(requestAll(a, "name", 0), { code: "CLOSED" });
  assert.deepEqual(asked, []);
});
