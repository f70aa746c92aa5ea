/** Attacks members from the network: reads, repeats, redirects, changes and invents their traffic. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Prng, prng } from "../../../src/base/prng.ts";
import { hostCipher } from "../../../src/host/mesh-cipher.ts";
import { Packets } from "../../../src/mesh/net/packets.ts";
import { Wire } from "../../../src/mesh/net/wire.ts";
import type { Mesh } from "../../../src/sdk/mesh.ts";
import { virtualNetwork } from "../../../src/testing/index.ts";
import { EFFORT_FACTOR, isFull, SEED } from "../../support/effort.ts";
import { collect, ending, group, key, names, Tap, within } from "./fixture.ts";

/** A mesh with a history of joins, tags, requests, broadcasts, a leave and a death, all on tap. */
async function tapped(keys: readonly Uint8Array[] | undefined) {
  const net = virtualNetwork({ seed: SEED });
  const tap = new Tap(net);
  const options = (host: string) => ({
    keys,
    transport: tap.transport(host),
    tags: { of: "secret" },
  });
  const [a, b, c, d, e] = await group(net, ["a", "b", "c", "d", "e"], options);
  const members = [a, b, c];
  const runs: unknown[] = [];
  for (const m of members) m.handle("secret", (payload) => runs.push(payload));
  for (const m of [...members, d, e]) {
    m.setTags({ of: `secret ${m.me.name}` });
    m.broadcast("secret", "secret");
    await net.clock.runUntil(m.request("b", "secret", "secret"));
  }
  await net.clock.runUntil(d.leave());
  net.kill("e");
  await within(net, 60_000, () => members.every((m) => names(m) === "abc"));
  await net.clock.advance(2_000);
  return { net, tap, a, b, members, runs, options };
}

test("[MESH-13] with a key, the traffic shows no tag, topic or payload", async () => {
  for (const keys of [undefined, [key(1)]]) {
    const { tap } = await tapped(keys);
    for (const traffic of [
      tap.packets.map(({ bytes }) => bytes),
      tap.streams.flatMap(({ writes }) => writes),
    ])
      assert.equal(Buffer.concat(traffic).includes("secret"), keys === undefined);
  }
});

test("[MESH-13] members with other keys, or with none, stay apart and say why", async () => {
  const net = virtualNetwork();
  const log: string[] = [];
  const a = await net.start("web", "a", {
    keys: [key(1)],
    logger: { warn: (line) => log.push(line) },
  });
  const others = [await net.start("web", "b", { keys: [key(2)] }), await net.start("web", "c")];
  await net.clock.advance(10_000);
  assert.deepEqual([a, ...others].map(names), ["a", "b", "c"]);
  for (const m of others) assert.match(m.explain().summary, /a:7946 does not use the same key/);
  assert.match(log[0] ?? "", /refuses messages without one of this member's keys/);
  assert.throws(() => others[1]?.setKeys([key(1)]), { code: "INVALID" });
});

test("[MESH-14] a packet is refused the second time, by its sender, by a third member and after a restart", async () => {
  const { net, tap, a, b, members, options } = await tapped([key(1)]);
  await net.clock.advance(20_000);
  const packets = tap.packets.filter(({ from, to }) => from === "a" && to === "b");
  const drops = (m: Mesh, reason: "replayed" | "otherMember"): number => {
    const before = m.explain().dropped[reason];
    for (const { bytes } of packets) tap.sendPacket(m.me.name, bytes);
    return m.explain().dropped[reason] - before;
  };
  assert.ok(packets.length > 40);
  assert.equal(drops(b, "replayed"), packets.length);
  for (const m of members) if (m !== b) assert.equal(drops(m, "otherMember"), packets.length);
  net.kill("b");
  const again = await net.start("web", "b", options("b"));
  assert.equal(drops(again, "otherMember"), packets.length);
  // The recipient's id is readable, but authenticated.
  const [old, id] = [b.me.startId, a.me.startId];
  const reflected = Buffer.from(packets[0]?.bytes ?? [])
    .toString("latin1")
    .replace(String.fromCharCode(old.length) + old, String.fromCharCode(id.length) + id);
  tap.sendPacket("a", Buffer.from(reflected, "latin1"));
  assert.equal(a.explain().dropped.forged, 1);
});

test("[MESH-14] the window accepts what a list of all accepted packets would, unless it is 32 behind", () => {
  const random = prng(SEED);
  const packetsOf = (id: string) => new Packets(new Wire("web", [key(1)], hostCipher, random), id);
  const [sender, receiver] = [packetsOf("a"), packetsOf("b")];
  const sent = Array.from({ length: 1_100 }, () => sender.wrap("b", Uint8Array.of(0)));
  const accepted: number[] = [];
  for (let step = 0; step < 2_000; step++) {
    const at = (step >> 1) + random.below(100);
    const isNew = !accepted.includes(at) && accepted.filter((other) => other > at).length <= 32;
    assert.equal(receiver.unwrap(sent[at] ?? assert.fail()) !== "replayed", isNew, `step ${step}`);
    if (isNew) accepted.push(at);
  }
});

test("[MESH-14] no key and nonce encrypt twice, across restarts and rotations", () => {
  const used = new Set<string>();
  const seal: typeof hostCipher.seal = (derived, counter, ...rest) => {
    used.add(`${Buffer.from(derived).toString("hex")} ${counter}`);
    return hostCipher.seal(derived, counter, ...rest);
  };
  const random = prng(SEED);
  for (let start = 0; start < 3; start++) {
    const wire = new Wire("web", [key(1)], { ...hostCipher, seal }, random);
    const packets = new Packets(wire, "a");
    for (const fill of [1, 2, 1]) {
      wire.setKeys([key(fill)]);
      for (const to of ["b", "c"]) packets.wrap(to, Uint8Array.of(0));
    }
  }
  assert.equal(used.size, 18);
});

test("[MESH-15] a recorded connection runs nothing again, and a repeated or missing frame ends a live one", async () => {
  const { net, tap, a, b, runs } = await tapped([key(1)]);
  const recorded = tap.streams.filter(({ writes }) => writes.length > 1);
  for (const { writes } of recorded) assert.ok(tap.connect("b", writes).isClosed);
  await net.clock.advance(10);
  assert.deepEqual([runs.length, b.explain().dropped.forged], [5, recorded.length]);
  const ask = (id: string) => ending(a.request("b", "secret", id));
  for (const attack of [(bytes: Uint8Array) => [bytes, bytes], () => []]) {
    await net.clock.runUntil(ask("opens the connection"));
    const once = (bytes: Uint8Array) => ((tap.rewrite = (each) => [each]), attack(bytes));
    tap.rewrite = once;
    const endings = await net.clock.runUntil(Promise.all([ask("attacked"), ask("next")]));
    assert.equal(endings[1], "UNAVAILABLE indefinite connection-lost");
  }
  assert.deepEqual(
    runs.filter((id) => id === "attacked" || id === "next"),
    ["attacked"],
  );
});

test("[MESH-16] a rotation in three steps fails no request and changes no view, and ends the old key", async () => {
  const net = virtualNetwork({ delayMs: (random) => 20 * random() });
  const members = await group(net, ["a", "b", "c"], { keys: [key(1)] });
  await net.clock.advance(1_000);
  const views = members.map((m) => m.view());
  for (const m of members) m.handle("wait", () => net.clock.sleep(600).then(() => "done"));
  const calls: Promise<unknown>[] = [];
  for (const keys of [[key(1), key(2)], [key(2), key(1)], [key(2)]]) {
    for (const changing of [...members, undefined]) {
      for (const m of members)
        for (const to of members) calls.push(ending(m.request(to.me, "wait", 1)));
      await net.clock.advance(100);
      changing?.setKeys(keys);
      await net.clock.advance(300);
    }
  }
  assert.deepEqual(new Set(await net.clock.runUntil(Promise.all(calls))), new Set(["done"]));
  assert.deepEqual(
    members.map((m) => m.view()),
    views,
  );
  assert.equal((await net.start("web", "d", { keys: [key(1)] })).joined.ok, false);
});

test("[MESH-16] a member whose key is removed loses its open connections too", async () => {
  const net = virtualNetwork();
  const [a, b] = await group(net, ["a", "b"], { keys: [key(1)] });
  a.handle("echo", (payload) => payload);
  assert.equal(await net.clock.runUntil(b.request("a", "echo", 1)), 1);
  a.setKeys([key(2)]);
  assert.match(String(await net.clock.runUntil(ending(b.request("a", "echo", 2)))), /^UNAVAILABLE/);
});

test("[MESH-18] strangers that send nothing, or too much, are cut off and keep no member out", async () => {
  const net = virtualNetwork();
  const tap = new Tap(net);
  const a = await net.start("web", "a", { keys: [key(1)], transport: tap.transport("a") });
  assert.ok(tap.connect("a", [Uint8Array.of(0, 0x10, 0, 0), new Uint8Array(3_000)]).isClosed);
  const silent = Array.from({ length: 2_000 }, () => tap.connect("a", []));
  assert.equal(a.explain().connections, 512);
  assert.ok((await net.start("web", "b", { keys: [key(1)] })).joined.ok);
  await net.clock.advance(7_000);
  assert.ok(silent.every(({ isClosed }) => isClosed));
});

/** Returns `bytes` unchanged, cut, with changed bytes, with the end of `other`, or random bytes. */
function mutate(random: Prng, bytes: Uint8Array, other: Uint8Array): Uint8Array {
  const noise = (length: number) => Uint8Array.from({ length }, () => random.below(256));
  const head = bytes.subarray(0, random.below(bytes.length));
  const changed = Uint8Array.from(bytes);
  for (let count = random.below(3); count >= 0; count--)
    changed[random.below(bytes.length)] = random.pick([0, 0x7f, 0xff, random.below(256)]);
  return random.pick([
    () => bytes,
    () => head,
    () => changed,
    () => changed,
    () => Buffer.concat([head, other.subarray(head.length)]),
    () => Buffer.concat([head, noise(random.below(100))]),
    () => noise(random.below(200)),
  ])();
}

/** The long tier sends 20,000. From `--effort 6` on, that number is multiplied by the effort. */
const PACKETS = EFFORT_FACTOR < 5 ? 1_500 : 20_000 * (isFull ? EFFORT_FACTOR : 1);

for (const keys of [[key(1)], undefined])
  test(`[MESH-18] random, cut, replayed and forged packets and streams ${keys ? "change nothing, with a key" : "stop no member, without a key"}`, async (t) => {
    const { net, tap, members, runs } = await tapped(keys);
    const random = prng(SEED);
    const views = members.map((m) => m.view());
    const heard = members.map((m) => collect(m.broadcasts("secret")));
    const packets = tap.packets.filter(({ to }) => "abc".includes(to));
    const streams = tap.streams.map(({ writes }) => [...writes]);
    for (let count = 0; count < PACKETS; count++) {
      const { to, bytes } = random.pick(packets);
      const anybody = random.pick(["a", "b", "c"]);
      tap.sendPacket(
        random.chance(4, 5) ? to : anybody,
        mutate(random, bytes, random.pick(packets).bytes),
      );
      if (count % 10 === 0) {
        const writes = random.pick(streams);
        const victim = random.below(writes.length);
        const chunks = writes.map((each, at) =>
          at === victim ? mutate(random, each, random.pick(writes)) : each,
        );
        const connection = tap.connect(anybody, chunks);
        await Promise.resolve();
        connection.hangUp();
      }
      if (count % 200 === 0) await net.clock.advance(20);
    }
    await net.clock.advance(5_000);
    t.diagnostic(
      `${PACKETS} packets; the first member dropped ${JSON.stringify(members[0]?.explain().dropped)}`,
    );
    for (const m of members) assert.equal(m.signal.aborted, false);
    if (keys === undefined) {
      // Changed packets may have invented members, and accused real ones.
      await net.clock.advance(60_000);
    } else {
      assert.deepEqual([members.map((m) => m.view()), heard.flat(), runs.length], [views, [], 5]);
      for (const m of members)
        assert.ok(Object.values(m.explain().dropped).every((count) => count > 0));
    }
    for (const m of members)
      for (const to of members) await net.clock.runUntil(m.request(to.me, "secret", 1));
  });
