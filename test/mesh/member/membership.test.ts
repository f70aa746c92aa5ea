/** Tests how members find, keep and lose each other, on a virtual network. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { PEERS } from "../../../src/mesh/peers.ts";
import { hashRing } from "../../../src/sdk/structures/index.ts";
import { mesh, type MeshOptions } from "../../../src/sdk/mesh.ts";
import { virtual, virtualNetwork } from "../../../src/testing/index.ts";
import { collect, ending, group, key, names, Tap, within } from "./fixture.ts";

test("[MESH-1] a first member starts alone and says why, and finds a seed that starts later", async () => {
  const net = virtualNetwork();
  const log: string[] = [];
  const logger = { warn: (line: string) => log.push(line) };
  const a = await net.start("web", "a", { seeds: ["a:7946", "b:7946"], logger });
  assert.ok(!a.joined.ok && a.joined.reason === "nobody-answered");
  assert.match(a.joined.why, /b:7946 cannot be reached.*ECONNREFUSED/);
  assert.deepEqual(log, [`mesh web: ${a.joined.why}`]);
  await net.clock.advance(120_000);
  const b = await net.start("web", "b", { seeds: [] });
  assert.equal(b.joined.ok || b.joined.reason, "no-seeds");
  await within(net, 5_000, () => a.joined.ok && b.joined.ok);
  const c = await net.start("web", "c", { seeds: ["a:7946"] });
  assert.equal(names(c), "abc", "mesh() returns with the view of a seed");
});

test("[MESH-1] a seed that is silent delays the start by 3 s", async () => {
  const net = virtualNetwork();
  await net.start("web", "a");
  net.cut("b", "a");
  const b = await net.start("web", "b");
  assert.deepEqual([net.clock.elapsedMs, b.joined.ok], [3_000, false]);
});

test("[MESH-2] two groups that started apart become one when their DNS name lists both", async () => {
  const net = virtualNetwork();
  const members = [];
  for (const hosts of [
    ["a", "b"],
    ["c", "d"],
  ]) {
    net.setDns(`web-${hosts[0]}`, hosts);
    for (const host of hosts)
      members.push(await net.start("web", host, { seeds: [`web-${hosts[0]}:7946`] }));
  }
  await net.clock.advance(10_000);
  assert.deepEqual(members.map(names), ["ab", "ab", "cd", "cd"]);
  net.setDns("web-a", ["a", "b", "d"]);
  await net.clock.advance(35_000);
  assert.deepEqual(new Set(members.map(names)), new Set(["abcd"]));
});

test("[MESH-2] a member that is left alone reads DNS again within 5 s", async () => {
  const net = virtualNetwork();
  const b = await net.start("web", "b");
  net.setDns("web", ["b"]);
  const a = await net.start("web", "a", { seeds: ["web:7946"] });
  await net.clock.advance(1_000);
  await net.clock.runUntil(b.leave());
  await net.start("web", "c", { seeds: [] });
  net.setDns("web", ["c"]);
  await within(net, 6_000, () => names(a) === "ac");
});

test("[MESH-2] members that start together meet in a registry, and then do not need it", async () => {
  await using store = await virtual();
  const net = virtualNetwork({ clock: store.clock });
  const registry = store.q.registry("web");
  const start = (name: string) => mesh("web", { name, registry, transport: net.transport(name) });
  const [a, b, c] = await net.clock.runUntil(Promise.all([start("a"), start("b"), start("c")]));
  await within(net, 2_000, () => [a, b, c].every((m) => names(m) === "abc"));
  await net.clock.runUntil(c.leave());
  assert.deepEqual(
    (await registry.view()).members.map((each) => each.address),
    ["a:7946", "b:7946"],
  );
  await store.close();
  await net.clock.advance(40_000);
  assert.deepEqual([a, b].map(names), ["ab", "ab"]);
  const d = await net.clock.runUntil(start("d"));
  assert.match(d.joined.ok ? "" : d.joined.why, /registry web failed: .*CLOSED/);
});

test("[MESH-3] views show joins, tags and leaves, and a slow reader skips to the latest", async () => {
  const net = virtualNetwork();
  const [a, b] = await group(net, ["a", "b"]);
  a[PEERS].onView(() => assert.fail("a listener that throws stops nothing"));
  const [views, slow] = [collect(a.views()), a.views()];
  await net.clock.settle();
  b.setTags({ zone: "x" });
  await net.clock.advance(1_000);
  await net.clock.runUntil(b.leave());
  const shown = views.map(({ members }) =>
    members.map((m) => m.name + (m.tags["zone"] ?? "")).join(),
  );
  assert.deepEqual(shown, ["a,b", "a,bx", "a"]);
  assert.ok(views.every((view, at) => view.version > (views[at - 1]?.version ?? 0)));
  assert.equal((await slow.next()).value, views.at(-1));
  const waiting = slow.next();
  await net.clock.runUntil(a.leave());
  assert.equal((await waiting).done, true);
});

test("[MESH-4] the owners of a key are those of hashRing, and only a dead member's keys move", async () => {
  const net = virtualNetwork();
  const [a, b] = await group(net, ["a", "b", "c"]);
  const keys = Array.from({ length: 200 }, (_, at) => `key ${at}`);
  const ring = hashRing(["a", "b", "c"]);
  for (const each of keys)
    assert.deepEqual(
      b.owners(each, 5).map((m) => m.name),
      ring.replicas(each, 3),
    );
  net.kill("c");
  await within(net, 20_000, () => names(a) === "ab");
  for (const each of keys)
    assert.equal(
      a.owner(each).name,
      ring.replicas(each, 2).find((name) => name !== "c"),
    );
});

for (const [title, conditions, options] of [
  [
    "with loss and duplicates",
    { loss: 0.1, duplicates: 0.3, delayMs: (u: () => number) => 80 * u() },
    {},
  ],
  ["where UDP is blocked", { udp: false }, {}],
  ["over TCP alone", { udp: false }, { transport: "tcp" }],
] as const)
  test(`[MESH-5] [MESH-6] ${title}, members stay, a broadcast arrives once, and a death is noticed`, async () => {
    const net = virtualNetwork(conditions);
    const [a, ...others] = await group(net, ["a", "b", "c", "d"], options);
    await net.clock.advance(30_000);
    const [views, heard] = [collect(a.views()), others.map((m) => collect(m.broadcasts("news")))];
    const own = collect(a.broadcasts("news"));
    a.broadcast("news", { at: new Date(0) });
    a.broadcast("other news", 1);
    await net.clock.advance(20_000);
    const expected = [{ payload: { at: "1970-01-01T00:00:00.000Z" }, from: "a" }];
    assert.deepEqual([own, ...heard], [[], expected, expected, expected]);
    assert.ok(views.every(({ members }) => members.length === 4));
    net.kill("d");
    await within(net, 30_000, () => names(a) === "abc");
  });

test("[MESH-6] a broadcast is checked by the sender and the receiver, and a slow reader loses the oldest", async () => {
  const net = virtualNetwork();
  const [a, b] = await group(net, ["a", "b"]);
  const Count = { name: "count", payload: z.number() };
  const slow = b.broadcasts(Count);
  assert.throws(() => a.broadcast(Count, "1" as never), { code: "INVALID" });
  assert.throws(() => a.broadcast("count", { n: 1n }), /payload\.n is a bigint/);
  assert.throws(() => a.broadcast("count", "x".repeat(1_024)), { code: "TOO_LARGE" });
  for (let n = 0; n < 1_100; n++) {
    a.broadcast("count", n === 1_099 ? "not a number" : n);
    if (n % 100 === 99) await net.clock.advance(2_000);
  }
  const heard = collect(slow);
  await net.clock.advance(100);
  assert.deepEqual([heard.length, b.explain().lostMessages], [1_023, 77]);
  assert.ok(heard.every(({ payload }) => typeof payload === "number"));
});

for (const [title, keys] of [
  ["without keys", undefined],
  ["with the same key", [key(1)]],
] as const)
  test(`[MESH-12] a member of another mesh on the address of a dead member stays apart, ${title}`, async () => {
    const net = virtualNetwork();
    const start = (meshName: string, host: string, name: string, seed: string) =>
      net.start(meshName, host, { name, keys, seeds: [`${seed}:7946`] });
    const first = [await start("a", "a1", "1", "a1"), await start("a", "a2", "2", "a1")];
    await start("a", "shared", "3", "a1");
    const second = [];
    for (const name of ["1", "2", "3"]) second.push(await start("b", `b${name}`, name, "b1"));
    await net.clock.advance(2_000);
    net.kill("shared");
    const heir = await start("b", "shared", "4", "b1");
    heir.handle("secret", () => assert.fail("a request has crossed"));
    const heard = collect(heir.broadcasts("secret"));
    for (const m of first) m.broadcast("secret", 1);
    const asked = first.map((m) => ending(m.request("3", "secret", 1)));
    await net.clock.advance(60_000);
    assert.deepEqual([...first, ...second, heir].map(names), [
      "12",
      "12",
      "1234",
      "1234",
      "1234",
      "1234",
    ]);
    assert.deepEqual(
      new Set(await Promise.all(asked)),
      new Set(["UNAVAILABLE definite unreachable"]),
    );
    assert.deepEqual(heard, []);
    assert.ok(heir.explain().dropped.otherMesh > 0);
  });

test("[MESH-12] a seed that belongs to another mesh is refused, and named", async () => {
  const net = virtualNetwork();
  const staging = await net.start("staging", "a");
  const production = await net.start("production", "b", { seeds: ["a:7946"] });
  await net.clock.advance(10_000);
  assert.deepEqual([staging, production].map(names), ["a", "b"]);
  assert.match(production.explain().summary, /a:7946 belongs to the mesh "staging"/);
});

for (const listen of ["c:8000", "c:7946"])
  test(`[MESH-7] a member that restarts at ${listen} outranks the delayed news of its death`, async () => {
    const net = virtualNetwork();
    const tap = new Tap(net);
    const [a, b, c] = await group(net, ["a", "b", "c"], (host) => ({
      transport: tap.transport(host),
    }));
    for (let count = 0; count < 100; count++) c.setTags({ count: String(count) });
    await net.clock.advance(1_000);
    net.kill("c");
    await within(net, 30_000, () => names(a) + names(b) === "abab");
    await net.clock.advance(1_000);
    const news = [...tap.packets];
    const again = await net.start("web", "c", { listen, tags: { count: "new" } });
    await net.clock.advance(1_000);
    const views = collect(a.views());
    // Without a key, a repeated packet reaches the protocol like a late one.
    for (const { to, bytes } of news) tap.sendPacket(to, bytes);
    await net.clock.advance(30_000);
    assert.equal(again.me.address, listen);
    for (const view of [...views, b.view(), again.view()])
      assert.deepEqual(view.members.slice(2), [again.me]);
  });

test("[MESH-7] of two live processes with one name, the earlier one ends with LOST", async () => {
  const net = virtualNetwork();
  const [a, b] = await group(net, ["a", "b"]);
  const loop = ending(
    (async () => {
      for await (const _ of b.views());
    })(),
  );
  await net.clock.advance(1_000);
  const twin = await net.start("web", "c", { name: "b" });
  await net.clock.advance(30_000);
  assert.equal(await loop, "LOST definite");
  assert.throws(() => b.broadcast("news", 1), { code: "LOST" });
  assert.deepEqual(a.view().members, [a.me, twin.me]);
  await b.leave();
});

test("[MESH-11] a monitor ignores short pauses and its own, and reports a cut that the view hides", async () => {
  const net = virtualNetwork();
  const [a] = await group(net, ["a", "b", "c"]);
  await using link = a.monitor("b");
  const states = collect(link.watch());
  await net.clock.advance(20_000);
  net.pause("b", 2_000);
  await net.clock.advance(10_000);
  net.pause("a", 5_500);
  await net.clock.advance(10_000);
  assert.equal(states.length, 1);
  net.cut("b", "a");
  await within(net, 8_000, () => !link.isAvailable);
  assert.ok(link.phi >= 8);
  assert.equal(names(a), "abc");
  net.heal();
  await within(net, 2_000, () => link.isAvailable);
  assert.deepEqual(
    states.map(({ isAvailable }) => isAvailable),
    [true, false, true],
  );
});

test("[MESH-20] the same seed gives the same run", async () => {
  const run = async (seed: number): Promise<string> => {
    const net = virtualNetwork({ seed, loss: 0.2, delayMs: (random) => 50 * random() });
    const members = await group(net, ["a", "b", "c"], { keys: [key(1)] });
    await net.clock.advance(5_000);
    return JSON.stringify(members.map((m) => m.explain()));
  };
  assert.equal(await run(1), await run(1));
  assert.notEqual(await run(1), await run(2));
});

test("[MESH-17] invalid options are refused before anything is opened, and no error shows a key", async () => {
  const transport = { listen: () => assert.fail("nothing may be opened") };
  const refused = (options: object, message: RegExp) =>
    assert.rejects(mesh("web", { transport, ...options } as MeshOptions), message);
  await refused({ seed: [] }, /INVALID .* has no option seed/);
  await refused({ seeds: "a:1" }, /INVALID .* seeds is/);
  await refused({ seeds: ["a"] }, /INVALID .* a seed is "a"/);
  await refused({ tags: { port: 80 } }, /INVALID .* the tag "port" is 80/);
  await refused({ tags: { a: "x".repeat(600) } }, /INVALID .* too large/);
  await refused({ keys: [] }, /INVALID .* keys is not a list/);
  await refused({ keys: [undefined] }, /INVALID .* keys\[0\]/);
  await refused({ keys: ["hunter2"] }, /^(?!.*hunter2).*INVALID .* keys\[0\]/);
  for (const address of ["0.0.0.0:7946", "[::]:0", "10.0.0.4:1", "127.0.0.1.example.com:1"])
    await refused({ listen: address }, /CONFIG .* has no keys/);
  await refused({ advertise: "10.0.0.4:1" }, /CONFIG .* has no keys/);
});
