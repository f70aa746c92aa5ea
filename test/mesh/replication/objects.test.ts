import assert from "node:assert/strict";
import { test } from "node:test";
import { presence, replicated, type Mesh } from "quorate/mesh";
import { prng } from "../../../src/base/prng.ts";
import { give, requestsToGive } from "../../../src/mesh/anti-entropy/reconcile.ts";
import { PEERS } from "../../../src/mesh/peers.ts";
import { replicationOf } from "../../../src/mesh/replication.ts";
import { EFFORT_FACTOR } from "../../support/effort.ts";
import { becomes, collect, sentBytes, threeMembers } from "./members.ts";

const likes = (m: Mesh) => replicated.pnCounter(m, "likes");
const users = (m: Mesh) => replicated.orMap(m, "users", "lwwRegister");

test("[REPL-1] [REPL-2] a write of each type is visible at once, and elsewhere after one delay", async () => {
  const { clock, a, b } = await threeMembers({ delayMs: 5 });
  const open = (m: Mesh) => ({
    views: replicated.gCounter(m, "views"),
    likes: likes(m),
    title: replicated.lwwRegister<string>(m, "title"),
    draft: replicated.mvRegister<string>(m, "draft"),
    tags: replicated.orSet<string>(m, "tags"),
    text: replicated.fugueSequence(m, "text"),
    carts: replicated.orMap<"orSet", string>(m, ["carts", 1], "orSet"),
    stock: replicated.orMap(m, "stock", "pnCounter"),
  });
  const values = (m: Mesh) => Object.values(open(m)).map(({ value }) => value);
  const ours = open(a);
  await clock.runUntil(ours.views.sync());
  const [cart, apples] = [ours.carts.at("ann"), ours.stock.at("apples")];
  ours.views.increment(2);
  ours.likes.decrement();
  ours.title.set("hello");
  ours.draft.set("one");
  for (const tag of ["x", "y"]) ours.tags.add(tag);
  ours.tags.delete("x");
  ours.text.insert(0, "a🚀c");
  ours.text.delete(0);
  cart.add("tea");
  apples.increment(3);
  const expected = [2, -1, "hello", ["one"], ["y"], ["🚀", "c"], { ann: ["tea"] }, { apples: 3 }];
  assert.deepEqual(values(a), expected);
  assert.deepEqual(
    [cart.has("tea"), apples.value, ours.tags.size, ours.text.text],
    [true, 3, 1, "🚀c"],
  );
  await clock.advance(6);
  assert.deepEqual(values(b), expected);
});

test("[REPL-2] writes in quick succession share their messages", async () => {
  const { clock, a, c } = await threeMembers();
  await clock.runUntil(likes(a).sync());
  const before = sentBytes(a);
  for (let ms = 0; ms < 100; ms++) {
    for (let at = 0; at < 20; at++) likes(a).increment();
    await clock.advance(1);
  }
  await clock.advance(25);
  assert.equal(likes(c).value, 2_000);
  assert.ok(sentBytes(a) - before < 3_000, `${sentBytes(a) - before} bytes`);
});

test("[REPL-3] a change passes through a member that never opened the object", async () => {
  const { network, a, c, start } = await threeMembers();
  network.partition(["a"], ["c"]);
  likes(a).increment();
  await becomes(network, () => likes(c).value, 1, 10_000);
  network.kill("a");
  network.kill("c");
  const d = await start("d");
  await becomes(network, () => likes(d).value, 1, 10_000);
});

test("[REPL-4] a restarted member adds to what its earlier start wrote, also before it has heard of it", async () => {
  const { network, clock, a, b, start } = await threeMembers();
  likes(a).increment(5);
  replicated.orSet(a, "tags").add("old");
  await clock.advance(100);
  network.kill("a");
  const again = await start("a");
  assert.equal(likes(again).value, 0);
  likes(again).increment();
  replicated.orSet(again, "tags").add("new");
  const values = (m: Mesh) => [likes(m).value, replicated.orSet(m, "tags").value];
  const expected = [6, ["new", "old"]];
  await becomes(network, () => [values(again), values(b)], [expected, expected]);
});

test("[REPL-5] a large map is repaired for about the cost of its differences", async (t) => {
  const size = Math.min(100_000, 2_000 * EFFORT_FACTOR);
  const changes = size / 1_000;
  const { network, clock, a, b, c } = await threeMembers();
  await clock.runUntil(c.leave());
  const random = prng(1);
  const anyKey = () => `user/${random.below(size)}`;
  for (let at = 0; at < size; at++) users(a).at(`user/${at}`).set({ plan: "free", visits: at });
  // Overwriting scatters the entries among the dots, which is the hard case.
  for (let at = 0; at < size; at++) users(a).at(anyKey()).set({ plan: "paid", visits: at });
  assert.ok((await clock.runUntil(users(a).sync())).ok);
  await clock.advance(1_000);

  // Taking the changes away loses them, without the traffic of a partition.
  for (let at = 0; at < changes; at += 2) {
    users(a).at(anyKey()).set({ plan: "team" });
    users(b).delete(anyKey());
  }
  for (const m of [a, b]) replicationOf("test", m).objects.takeChanges();
  const before = sentBytes(a, b);
  assert.notEqual(users(a).size, users(b).size);
  assert.ok((await network.clock.runUntil(users(b).sync())).ok);
  const [cost, { sizeBytes }] = [sentBytes(a, b) - before, users(a).explain()];
  t.diagnostic(`${changes} differences among ${size} keys: ${cost} of ${sizeBytes} bytes`);
  assert.equal(JSON.stringify(users(b).value), JSON.stringify(users(a).value));
  assert.ok(cost < sizeBytes / 50, `${cost} of ${sizeBytes} bytes`);
});

test("[REPL-7] sync() moves a map that is larger than a message, in either direction", async () => {
  const { clock, a, b, c, start } = await threeMembers();
  await clock.runUntil(Promise.all([b.leave(), c.leave()]));
  for (let at = 0; at < 25; at++) users(a).at(`k${at}`).set("x".repeat(200_000));
  await clock.advance(100);
  const d = await start("d");
  assert.deepEqual(await clock.runUntil(users(d).sync()), { ok: true, members: 1 });
  assert.equal(users(d).size, 25);
  await clock.runUntil(a.leave());
  const e = await start("e");
  assert.ok((await clock.runUntil(users(d).sync())).ok);
  assert.equal(users(e).size, 25);
});

test("[REPL-7] sync() is not content with another new member, and names whom it cannot reach", async () => {
  const { network, clock, a, b, c } = await threeMembers();
  network.partition(["a"], ["b", "c"]);
  likes(a).increment();
  const result = await clock.runUntil(likes(b).sync({ waitMs: 500 }));
  assert.deepEqual(result.ok || [result.reason, result.missing], ["timeout", ["a"]]);
  await assert.rejects(likes(c).sync({ signal: AbortSignal.abort() }), { code: "ABORTED" });
  network.heal();
  assert.deepEqual(await clock.runUntil(likes(b).sync()), { ok: true, members: 2 });
  assert.equal(likes(b).value, 1);
});

test("[REPL-7] sync() brings the other side's writes also if it makes a large set small", async () => {
  const { network, clock, a, b } = await threeMembers();
  const tags = (m: Mesh) => replicated.orSet(m, "tags");
  network.kill("c");
  await becomes(network, () => a.view().members.length, 2);
  for (let at = 0; at < 100; at++) tags(a).add(at);
  await clock.runUntil(tags(a).sync());
  await clock.advance(100);
  tags(a).clear();
  tags(b).add("new");
  for (const m of [a, b]) replicationOf("test", m).objects.takeChanges();
  assert.ok((await clock.runUntil(tags(a).sync())).ok);
  assert.deepEqual([tags(a).value, tags(b).value], [["new"], ["new"]]);
});

test("[REPL-8] a leave hands over unsent and lost changes, and refuses later ones", async () => {
  const { clock, a, b, c } = await threeMembers();
  replicated.gCounter(a, "lost").increment();
  replicationOf("test", a).objects.takeChanges();
  likes(a).increment();
  const leaving = a.leave();
  likes(a).increment();
  assert.deepEqual(await clock.runUntil(leaving), { ok: true });
  assert.throws(() => likes(a).increment(), { code: "CLOSED", outcome: "definite" });
  assert.deepEqual([likes(b).value, likes(c).value], [2, 2]);
  assert.ok([b, c].some((m) => replicated.gCounter(m, "lost").value === 1));
});

test("[REPL-9] two types under one name are reported, and neither loses data", async () => {
  const { network, a, b, c, warnings } = await threeMembers();
  const set = replicated.orSet(b, "likes");
  likes(a).increment();
  set.add("ann");
  await becomes(network, () => likes(a).explain().conflicts, ["orSet"]);
  assert.match(set.explain().trouble ?? "", /also used for pnCounter/);
  assert.ok(warnings.some((line) => line.includes("also used for")));
  assert.deepEqual([likes(c).value, replicated.orSet(c, "likes").value], [1, ["ann"]]);
  assert.throws(() => replicated.gCounter(c, "likes"), /INVALID.*already used for pnCounter/);
  users(a).at("ann").set(1);
  assert.throws(() => replicated.orMap(a, "users", "orSet"), /used for orMap\(lwwRegister\)/);
  set.destroy();
  await becomes(network, () => likes(a).explain().trouble, undefined);
});

test("[REPL-10] a destroyed object does not return with a member that was away", async () => {
  const { network, clock, a, b, c } = await threeMembers();
  likes(c).increment();
  await clock.advance(100);
  const seen = collect(likes(c).watch());
  network.partition(["a", "b"], ["c"]);
  assert.deepEqual(likes(a).destroy(), { ok: true, duplicate: false });
  await clock.advance(30_000);
  likes(c).increment();
  network.heal();
  const states = () => [a, b, c].map((m) => `${likes(m).explain().state} ${likes(m).value}`);
  await becomes(network, states, Array(3).fill("destroyed 0"));
  assert.throws(() => likes(c).increment(), { code: "KEY_NOT_FOUND" });
  assert.deepEqual(seen, [1, 2, "end"]);
});

test("[REPL-1] watch() starts with the value, skips what a slow reader missed, and ends on abort", async () => {
  const { clock, a, b } = await threeMembers();
  const stop = new AbortController();
  const values = likes(b).watch({ signal: stop.signal });
  assert.equal((await values.next()).value, 0);
  for (let at = 0; at < 3; at++) {
    likes(a).increment();
    await clock.advance(50);
  }
  const seen = collect(values);
  await clock.advance(50);
  likes(a).increment();
  likes(a).decrement();
  await clock.advance(50);
  stop.abort();
  await clock.settle();
  assert.deepEqual(seen, [3, "end"]);
});

test("[REPL-1] an invalid call is refused, and neither it nor a write without effect creates an object", async () => {
  const { a } = await threeMembers();
  const title = replicated.lwwRegister(a, "title");
  for (const call of [
    () => title.set(1n),
    () => title.set("x".repeat(300_000)),
    () => users(a).at("k".repeat(300_000)).set(1),
    () => likes(a).increment(0.5),
    () => replicated.orSet(a, "x".repeat(257)),
    () => replicated.orSet({} as never, "x"),
    () => replicated.orMap(a, "x", "gCounter" as never),
    () => replicated.orSet(a, "x", { snapshot: 1 } as never),
    () => replicated.orSet(a, "x", { snapshots: "file:" as never }),
  ])
    assert.throws(call, { code: "INVALID" }, String(call));
  likes(a).increment(0);
  users(a).delete("nobody");
  await assert.rejects(title.save(), { code: "INVALID" });
  assert.equal(replicationOf("test", a).objects.tree.size, 0);
});

test("[REPL-11] [PRES-6] damaged changes are counted, and change no object", async () => {
  const { clock, a, b, warnings } = await threeMembers();
  for (let at = 0; at < 100; at++) users(a).at(`k${at}`).set(at);
  likes(a).increment();
  await clock.runUntil(likes(b).sync());
  const { objects } = replicationOf("test", a);
  const keys = ["pnCounter likes", "orMap(lwwRegister) users", "orMap(orSet) users", "__proto__ x"];
  const samples = [...keys.slice(0, 2).map((key) => objects.read(key))];
  const random = prng(1);
  const entries = Array.from({ length: 500 }, () => {
    const bytes = random.pick(samples).slice();
    bytes[1 + random.below(bytes.length - 1)] = random.below(256);
    return { key: random.pick([...keys, "7 x y", "999999 x y"]), bytes };
  });
  for (const service of ["quorate/objects", "quorate/presence"])
    await clock.runUntil(give(a[PEERS], "b", service, requestsToGive(entries)));
  const digestOf = (m: Mesh) => replicationOf("test", m).objects.tree.summary("").digest;
  assert.equal(digestOf(b), digestOf(a));
  assert.match(likes(b).explain().trouble ?? "", /has refused \d+ changes/);
  assert.match(presence(b, "room").explain().trouble ?? "", /\d+ malformed changes/);
  assert.equal(warnings.filter((line) => line.includes("refused a change")).length, 1);
});

test("[REPL-3] objects and presence that do not change cost a member under 100 bytes a second", async () => {
  const perSecond = async (use: (m: Mesh) => void): Promise<number> => {
    const { clock, a, b, c } = await threeMembers();
    [a, b, c].forEach(use);
    await clock.advance(15_000);
    const before = sentBytes(a, b, c);
    await clock.advance(40_000);
    return (sentBytes(a, b, c) - before) / 3 / 40;
  };
  const used = await perSecond((m) => {
    for (let at = 0; at < 100; at++) replicated.gCounter(m, ["views", at]).increment();
    presence(m, "room").track("ann");
  });
  const extra = used - (await perSecond(() => {}));
  assert.ok(extra > 0 && extra < 100, `${extra} bytes a second`);
});
