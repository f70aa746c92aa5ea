import assert from "node:assert/strict";
import { test } from "node:test";
import { presence, type Mesh, type PresenceChange } from "quorate/mesh";
import { z } from "zod";
import { give, requestsToGive } from "../../../src/mesh/anti-entropy/reconcile.ts";
import { PEERS } from "../../../src/mesh/peers.ts";
import { replicationOf } from "../../../src/mesh/replication.ts";
import { EFFORT_FACTOR } from "../../support/effort.ts";
import { becomes, collect, sentBytes, threeMembers } from "./members.ts";

const room = (m: Mesh) => presence(m, ["room", 1]);
const online = (m: Mesh) =>
  [...room(m).list().values()].flat().map(({ key, member }) => `${key}@${member}`);
const textOf = (change: PresenceChange | "end") =>
  change === "end"
    ? change
    : [
        ...change.leaves.map(({ key, meta }) => `-${key} ${String(meta)}`),
        ...change.joins.map(({ key, meta }) => `+${key} ${String(meta)}`),
      ].join();

test("[PRES-1] [PRES-4] a key has an entry for each connection, and watch() reports each change", async () => {
  const { clock, a, b, c } = await threeMembers();
  const seen = collect(room(c).watch());
  const step = async <T>(result: T): Promise<T> => (await clock.advance(50), result);
  const phone = await step(room(a).track("ann", "phone"));
  const laptop = await step(room(b).track("ann", "laptop"));
  await step(presence(a, "another room").track("bob"));
  await step(phone.update("away"));
  assert.deepEqual(room(c).get("ann"), [
    { key: "ann", id: phone.id, meta: "away", member: "a" },
    { key: "ann", id: laptop.id, meta: "laptop", member: "b" },
  ]);
  await step(laptop[Symbol.dispose]());
  const tablet = await step(room(b).track("bob", "tablet"));
  // The new entry has the slot of the old one, whose handle must not reach it.
  assert.deepEqual(laptop.untrack(), { ok: true, duplicate: true });
  assert.equal(laptop.update("x").ok, false);
  assert.notEqual(tablet.id, laptop.id);
  await clock.runUntil(c.leave());
  const expected = [
    "",
    "+ann phone",
    "+ann laptop",
    "-ann phone,+ann away",
    "-ann laptop",
    "+bob tablet",
  ];
  assert.deepEqual(seen.map(textOf), [...expected, "end"]);
  assert.deepEqual(online(a), ["ann@a", "bob@b"]);
});

test("[PRES-4] [PRES-5] entries that came and went leave nothing for a slow watcher or in the table", async () => {
  const { clock, a, b } = await threeMembers();
  const stays = room(a).track("ann", 0);
  await clock.advance(50);
  const changes = room(b).watch();
  await changes.next();
  for (let at = 1; at <= 50; at++) {
    using _visitor = room(a).track(`visitor ${at}`);
    stays.update(at);
    await clock.advance(25);
  }
  await clock.advance(25);
  assert.equal(textOf((await changes.next()).value ?? "end"), "-ann 0,+ann 50");
  assert.equal(replicationOf("test", b).presence.tree.size, 2);
});

test("[PRES-2] entries go when their member leaves or dies", async () => {
  const { network, clock, a, b, c } = await threeMembers();
  for (const m of [a, b, c]) room(m).track("ann");
  await becomes(network, () => online(c), ["ann@a", "ann@b", "ann@c"]);
  await clock.runUntil(a.leave());
  await becomes(network, () => online(c), ["ann@b", "ann@c"], 1_000);
  assert.throws(() => room(a).track("bob"), { code: "CLOSED" });
  network.kill("b");
  await becomes(network, () => online(c), ["ann@c"], 15_000);
  assert.equal(replicationOf("test", c).presence.tree.size, 1);
});

for (const fault of ["partition", "pause"])
  test(`[PRES-2] the current entries return with a member that a ${fault} made seem dead`, async () => {
    const { network, clock, a, b } = await threeMembers();
    room(a).track("ann");
    const bob = room(a).track("bob");
    room(b).track("cyd");
    await clock.advance(50);
    if (fault === "pause") network.pause("a", 20_000);
    else network.partition(["a"], ["b", "c"]);
    await becomes(network, () => online(b), ["cyd@b"]);
    bob.untrack();
    await clock.advance(10_000);
    network.heal();
    const both = ["ann@a", "cyd@b"];
    await becomes(network, () => [online(a), online(b)], [both, both]);
  });

test("[PRES-3] late messages bring back neither an earlier start's entries nor a removed entry", async () => {
  const { network, clock, a, b, c, start } = await threeMembers();
  const recordOf = (m: Mesh) => {
    const table = replicationOf("test", m).presence;
    const entries = table.tree
      .list("")
      .map(({ key }) => ({ key, bytes: table.read(key) as Uint8Array }));
    return requestsToGive(entries);
  };
  room(a).track("ann");
  const bob = room(b).track("bob");
  await becomes(network, () => online(c), ["ann@a", "bob@b"]);
  const late = recordOf(c);
  bob.untrack();
  network.kill("a");
  const again = await start("a");
  room(again).track("dan");
  await becomes(network, () => [again, b, c].map(online), [["dan@a"], ["dan@a"], ["dan@a"]], 3_000);
  for (const to of ["a", "b", "c"])
    assert.equal(await clock.runUntil(give(c[PEERS], to, "quorate/presence", late)), "kept");
  assert.deepEqual([again, b, c].map(online), [["dan@a"], ["dan@a"], ["dan@a"]]);
});

test("[PRES-2] entries reach a member that their owner cannot reach", async () => {
  const { network, a, c } = await threeMembers();
  network.partition(["a"], ["c"]);
  room(a).track("ann");
  await becomes(network, () => online(c), ["ann@a"], 10_000);
});

test("[PRES-5] a new member gets a crowded room by sync(), and one change costs one entry", async (t) => {
  const size = Math.min(50_000, 1_000 * EFFORT_FACTOR);
  const { clock, a, b, c, start } = await threeMembers();
  const [ours, theirs] = [room(a), room(b)];
  for (let at = 0; at < size; at++) (at % 2 ? ours : theirs).track(`user/${at}`, { device: "web" });
  await clock.advance(500);
  const d = await start("d");
  assert.ok((await clock.runUntil(room(d).sync())).ok);
  assert.equal(room(d).explain().entries, size);
  t.diagnostic(`a new member received ${d.explain().receivedBytes} bytes for ${size} entries`);
  await clock.advance(3_000);
  const before = sentBytes(a, b, c, d);
  ours.track("ann");
  await clock.advance(50);
  assert.equal(room(d).get("ann").length, 1);
  assert.ok(sentBytes(a, b, c, d) - before < 2_000);
});

test("[PRES-6] invalid metadata is refused, and another release's is left out and reported", async () => {
  const { clock, a, b } = await threeMembers();
  const typed = presence(b, ["room", 1], { meta: z.object({ since: z.coerce.date() }) });
  const waiting = presence(b, "x", { meta: z.string().refine(async () => true) });
  for (const call of [
    () => typed.track("ann", {} as never),
    () => waiting.track("ann", "x"),
    () => room(a).track("ann", new Map()),
    () => room(a).track("ann", "x".repeat(5_000)),
    () => room(a).track(7 as never),
    () => room(a).track(""),
  ])
    assert.throws(call, { code: "INVALID" }, String(call));
  room(a).track("ann", { since: new Date(5) });
  room(a).track("bob", "an older form");
  await clock.advance(50);
  assert.deepEqual([...typed.list().keys()], ["ann"]);
  assert.deepEqual(typed.get("ann")[0]?.meta, { since: new Date(5) });
  assert.equal(typed.explain().trouble, "1 refused by the schema");
});
