/** Broadcasts, the codec, hostile packets and the bounds of every table. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../src/base/assert.ts";
import {
  DEAD_MAX,
  decodePacket,
  encodePacket,
  INCARNATION_MAX,
  MEMBERS_MAX,
  type Broadcast,
  type Packet,
  type Report,
} from "../../../src/mesh/swim/messages.ts";
import { rounds, SEED } from "../../support/effort.ts";
import { fc } from "../../support/properties.ts";
import { Network } from "../../support/swim/network.ts";

const STRANGER = { name: "x", startId: "x", address: "x:1", incarnation: 1 };

function reportAbout(name: string, more: Partial<Report> = {}): Report {
  const empty = { tags: {}, startedAtMs: 0, rivals: [], accusers: [] };
  return { ...STRANGER, name, startId: name.slice(-9), state: "alive", ...empty, ...more };
}

function gossipOf(reports: readonly Report[], broadcasts: readonly Broadcast[] = []): Packet {
  return { from: STRANGER, message: { kind: "gossip", broadcasts }, reports };
}

test("[SWIM-12] a burst of 200 broadcasts reaches 10 members almost completely and never twice, despite loss and duplicates", () => {
  const net = new Network(1);
  const first = must(net.form(10)[0], "a member");
  Object.assign(net, { lossPercent: 10, duplicatePercent: 20, delayMsMax: 50 });
  const delivered: string[] = [];
  net.onOutput = ({ name }, { broadcasts }) =>
    delivered.push(...broadcasts.map(({ from, payload }) => `${name} ${from} ${payload[0]}`));
  for (let at = 0; at < 200; at++)
    net.act(first, (swim) => swim.broadcast(net.nowMs, new Uint8Array(100).fill(at)));
  net.run(5_000);
  assert.ok(delivered.length >= 0.995 * 9 * 200);
  assert.equal(new Set(delivered).size, delivered.length);
});

test("[SWIM-12] a broadcast is delivered if and only if it is new and among the last 1,024 of its origin", async () => {
  const arrival = fc.record({
    startId: fc.constantFrom("a", "b"),
    sequence: fc.oneof(fc.nat(8), fc.integer({ min: 1_020, max: 1_032 }), fc.nat(3_000)),
  });
  const property = fc.property(fc.array(arrival, { maxLength: 40 }), (arrivals) => {
    const { swim } = new Network(1).start("m", []);
    const seen: typeof arrivals = [];
    for (const each of arrivals) {
      const before = seen.filter(({ startId }) => startId === each.startId);
      const isNew = before.every(
        ({ sequence }) => sequence !== each.sequence && sequence - each.sequence < 1_024,
      );
      seen.push(each);
      swim.receive(0, gossipOf([], [{ ...each, from: "x", payload: Uint8Array.of() }]), false);
      assert.equal(swim.ready().broadcasts.length, isNew ? 1 : 0);
    }
  });
  await fc.assert(property);
});

test("[SWIM-13] a packet is decoded only if it is whole and within the limits", () => {
  const tags = JSON.parse('{"__proto__":"é"}') as Report["tags"];
  const valid = gossipOf([reportAbout("ü".repeat(64), { tags, startId: "u" })]);
  const bytes = encodePacket(valid);
  assert.deepEqual(decodePacket(bytes), valid);
  for (const at of bytes.keys()) assert.equal(decodePacket(bytes.subarray(0, at)), undefined);
  assert.equal(decodePacket(Uint8Array.of(...bytes, 0)), undefined);
  const excesses: Partial<Report>[] = [
    { name: "" },
    { name: "ü".repeat(65) },
    { incarnation: INCARNATION_MAX + 1 },
    { tags: { key: "v".repeat(510) } },
    { accusers: ["a", "b", "c", "d"] },
  ];
  for (const excess of excesses)
    assert.equal(decodePacket(encodePacket(gossipOf([reportAbout("a", excess)]))), undefined);
});

test("[SWIM-13] damaged and replayed packets make no member throw or send an invalid packet", () => {
  const net = new Network(SEED);
  const { random } = net;
  const samples: Uint8Array[] = [];
  net.onOutput = (_, { sends }) => samples.push(...sends.map(({ packet }) => encodePacket(packet)));
  const seed = net.start("seed", []);
  const all = [seed, ...["a", "b", "c"].map((name) => net.start(name, [seed.address]))];
  net.run(1_000);
  net.act(seed, (swim) => swim.broadcast(net.nowMs, Uint8Array.of(1, 2, 3)));
  net.start("dies", [seed.address], { tags: { zone: "a" } }).isKilled = true;
  net.run(10_000);
  net.onOutput = () => {};
  for (const round of rounds({ count: 100_000, ms: 300 })) {
    const bytes = random.pick(samples).slice();
    for (let count = random.below(3); count > 0; count--)
      bytes[random.below(bytes.length)] = random.pick([0, 1, 127, 255, random.below(256)]);
    const packet = decodePacket(bytes);
    if (packet) net.act(random.pick(all), (swim) => swim.receive(net.nowMs, packet, false));
    if (round % 20 === 0) net.run(100);
  }
});

test("[SWIM-13] an accusation at the highest incarnation does not stop a member", () => {
  const net = new Network(1);
  const first = must(net.form(3)[0], "a member");
  net.gossip(first, [{ ...first.swim.me, incarnation: INCARNATION_MAX, state: "dead" }]);
  net.run(5_000);
  assert.ok(net.running.length === 3 && net.running.every(({ view }) => view.length === 3));
});

test("[SWIM-14] a flood fills no table or queue beyond its bound", () => {
  const { swim } = new Network(1).start("m", []);
  const many = (prefix: string, more: Partial<Report>): Report[] =>
    Array.from({ length: 2_500 }, (_, at) => reportAbout(`${prefix}${at}`, more));
  const origins = many("o", {}).map(({ name, startId }) => {
    return { from: name, startId, sequence: 1, payload: Uint8Array.of() };
  });
  swim.receive(0, gossipOf([...many("a", {}), ...many("d", { state: "dead" })], origins), false);
  assert.equal(swim.members().length, MEMBERS_MAX);
  assert.equal(many("d", {}).filter(({ name }) => swim.report(name)).length, DEAD_MAX);
  assert.equal(swim.stats().queued, MEMBERS_MAX + 1_024);
  swim.ready();
  const message = { kind: "ping-req", probe: 1, name: "unknown", startId: "unknown" } as const;
  for (let at = 0; at < 300; at++) swim.receive(0, { from: STRANGER, message, reports: [] }, false);
  while (swim.nextTickMs <= 400) swim.tick(swim.nextTickMs);
  assert.equal(
    swim.ready().sends.filter(({ packet }) => packet.message.kind === "nack").length,
    256,
  );
});
