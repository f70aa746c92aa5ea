/** What a newcomer to the mesh writes first: it works, or the error or the log says what is wrong. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import * as crdts from "../../src/sdk/structures/convergence.ts";
import { inspectMesh, presence, quorumStore, requestAll } from "../../src/sdk/mesh.ts";
import { scatter } from "../../src/sdk/structures/index.ts";
import { virtual, virtualNetwork } from "../../src/testing/index.ts";
import { collect, group, names, within } from "./member/fixture.ts";

async function twoMembers() {
  const backend = await virtual();
  const { q, clock } = backend;
  const close = (): Promise<void> => backend.close();
  const log: string[] = [];
  const logger = { warn: (line: string) => void log.push(line) };
  const [a, b] = await group(virtualNetwork({ clock }), ["a", "b"], { logger });
  return { a, b, clock, log, alone: { replicas: ["a"], storage: q }, [Symbol.asyncDispose]: close };
}

test("[CRDT-23] every CRDT appears as its value in JSON and in a log", () => {
  for (const [name, create] of Object.entries(crdts)) {
    if (!/^(op|or|.*Counter|.*Register|fugue)/.test(name)) continue;
    const crdt = name === "orMap" ? crdts.orMap("orSet") : (create as typeof crdts.orSet)();
    assert.equal(JSON.stringify(crdt), JSON.stringify(crdt.value), name);
    assert.equal(inspect(crdt), inspect({ value: crdt.value }), name);
  }
  const cart = crdts.orSet();
  cart.add("tea");
  assert.equal(JSON.stringify({ cart }), '{"cart":["tea"]}');
});

test("[MESH-22] the log tells of a death and a return, but not of a join or a leave", async () => {
  const net = virtualNetwork();
  const log: string[] = [];
  const a = await net.start("web", "a", { logger: { warn: (line) => void log.push(line) } });
  const [, c] = [await net.start("web", "b"), await net.start("web", "c")];
  await within(net, 20_000, () => names(a) === "abc");
  await net.clock.runUntil(c.leave());
  net.partition(["a"], ["b"]);
  await within(net, 60_000, () => names(a) === "a");
  net.heal();
  await within(net, 120_000, () => names(a) === "ab");
  assert.deepEqual(log, [
    "mesh web: has removed b, which stopped answering",
    "mesh web: sees b again",
  ]);
});

test("[MESH-22] a member that has logged that it is alone logs when that ends", async () => {
  const net = virtualNetwork();
  const log: string[] = [];
  const seeds = [(await net.start("web", "a")).me.address];
  net.partition(["a"], ["b"]);
  const b = await net.start("web", "b", { seeds, logger: { warn: (line) => void log.push(line) } });
  assert.match(log.join(), /is alone/);
  net.heal();
  await within(net, 120_000, () => names(b) === "ab");
  assert.deepEqual(log.slice(1), ["mesh web: is no longer alone"]);
});

test("a request and a broadcast need no payload", async () => {
  await using two = await twoMembers();
  const { a, b, clock } = two;
  for (const m of [a, b]) m.handle("ping", () => "pong");
  assert.equal(await clock.runUntil(b.request("a", "ping")), "pong");
  assert.equal((await clock.runUntil(requestAll(b, "ping"))).ok, true);
  const heard = collect(a.broadcasts("flush"));
  b.broadcast("flush");
  await clock.advance(2_000);
  assert.deepEqual(heard, [{ payload: undefined, from: "b" }]);
});

test("a wrong member or key is refused under the name of what was called", async () => {
  await using two = await twoMembers();
  const { a, b } = two;
  await assert.rejects(b.request(a as never, "ping"), { code: "INVALID", message: /m\.me/ });
  assert.throws(() => a.owner(undefined as never), /mesh web: the key is undefined/);
  assert.throws(() => a.owners("key", 0), /mesh web: count is 0/);
  assert.throws(() => presence(a, "lobby").get(42 as never), /presence lobby: the key is 42/);
});

test("a timeout names whole milliseconds, and a failed inspection names what to check", async () => {
  await using two = await twoMembers();
  const { a, b, clock } = two;
  a.handle("never", () => new Promise(() => {}));
  const asked = b.request("a", "never", null, { timeoutMs: 99.8 });
  await assert.rejects(clock.runUntil(asked), /within 100 ms/);
  await assert.rejects(inspectMesh("web", "127.0.0.1:1"), /Check the address, the name/);
});

test("the parts of a scatter may have different types", async () => {
  const { results } = await scatter({
    user: async () => ({ id: 7 }),
    orders: [({ signal }) => [signal.aborted]],
  });
  const facts = results.map((each) => (each.part === "user" ? each.value.id : each.value.length));
  assert.deepEqual(facts, [7, 1]);
});

test("merge may change its list, and its type is that of the store", async () => {
  await using two = await twoMembers();
  const { a, clock, alone } = two;
  const merge = (all: number[]): number => Math.max(...all.splice(0));
  const scores = await clock.runUntil(quorumStore(a, "scores", { ...alone, merge }));
  for (const score of [70, 90]) await clock.runUntil(scores.put("ada", score));
  const { value, values } = await clock.runUntil(scores.get("ada"));
  assert.deepEqual([value, values.length], [90, 2]);
  assert.equal(scores.explain().summary, "1 of 1 replica in view, 1 key, 0 hints");
  const takesText: string extends Parameters<typeof scores.put>[1] ? true : false = false;
  assert.equal(takesText, false);
});

test("an update keeps a CRDT that its function returns", async () => {
  await using two = await twoMembers();
  const { a, clock, alone } = two;
  const likes = await clock.runUntil(quorumStore(a, "likes", { ...alone, crdt: crdts.pnCounter }));
  await clock.runUntil(likes.update("post", (own) => own.increment(1)));
  await clock.runUntil(likes.update("post", () => crdts.pnCounter().increment(10)));
  assert.equal((await clock.runUntil(likes.get("post"))).value.value, 11);
});

test("a quorum store that is set up wrongly says how", async () => {
  await using two = await twoMembers();
  const { a, b, clock, alone, log } = two;
  for (const crdt of [crdts.opSet, crdts.orMap])
    await assert.rejects(quorumStore(a, "s", { ...alone, crdt: crdt as never }), /has merge\(\)/);

  const options = { ...alone, replicas: ["a", "b"] };
  const store = await clock.runUntil(quorumStore(a, "s", options));
  await assert.rejects(clock.runUntil(store.get("key")), /b: the member has not opened this store/);
  await assert.rejects(clock.runUntil(quorumStore(a, "s", options)), /s: is already open/);

  await clock.runUntil(quorumStore(b, "other", alone));
  assert.match(log.join(), /other has storage, but b is not one of its replicas/);
});
