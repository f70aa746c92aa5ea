/** Probes, suspicion, Lifeguard and blocked event loops, on the state machine in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../src/base/assert.ts";
import type { Rules } from "../../../src/mesh/swim/rules.ts";
import {
  countFalseDeaths,
  measureIdle,
  measureSpread,
  PLAIN,
} from "../../support/swim/experiments.ts";
import { Network } from "../../support/swim/network.ts";

/** Starts a mesh, and records its changes as `observer: subject state`. */
function start(members: number, seed = 1, rules: Partial<Rules> = {}) {
  const net = new Network(seed, rules);
  const [first, second] = net.form(members);
  const changes: string[] = [];
  net.onOutput = ({ name }, output) =>
    changes.push(...output.changes.map((each) => `${name}: ${each.name} ${each.state}`));
  return { net, changes, first: must(first, "a member"), second: must(second, "a member") };
}

test("[SWIM-4] an idle member sends two small probe packets a second and no gossip, in any mesh", () => {
  for (const members of [10, 40]) {
    const { probes, gossip, sync } = measureIdle(members, 30);
    assert.ok(Math.abs(probes.packets - 2) < 0.01 && probes.bytes < 150 && sync.bytes < 5);
    assert.equal(gossip.packets, 0);
  }
});

test("[SWIM-4] a member probes each other member once in a pass", () => {
  const { net, first } = start(8);
  const counts = new Map<string, number>();
  net.onOutput = (process, { sends }) => {
    for (const { to, packet } of process === first ? sends : [])
      if (packet.message.kind === "ping") counts.set(to, (counts.get(to) ?? 0) + 1);
  };
  net.run(140_000);
  assert.ok(counts.size === 7 && [...counts.values()].every((count) => Math.abs(count - 20) <= 1));
});

test("[SWIM-5] a broken link between two members causes no suspicion", () => {
  const { net, first, second, changes } = start(5);
  net.isCut = (from, { to }) => from === first.address && to === second.address;
  net.run(60_000);
  assert.deepEqual(changes, []);
});

test("[SWIM-5] without datagrams nobody is suspected, and gossip goes over streams", () => {
  const { net, first, changes } = start(5);
  net.isCut = (_, { isReliable }) => !isReliable;
  net.run(20_000);
  assert.deepEqual(changes, []);
  let delivered = 0;
  net.onOutput = (_, { broadcasts }) => (delivered += broadcasts.length);
  net.act(first, (swim) => swim.broadcast(net.nowMs, Uint8Array.of(1)));
  net.run(1_000);
  assert.equal(delivered, 4);
});

test("[SWIM-6] among 20 members, a join and a broadcast reach all within 0.5 s, and a death within 10 s", () => {
  for (const seed of [1, 2]) {
    const { join, broadcast, death } = measureSpread(20, seed);
    assert.ok(join < 500 && broadcast < 500 && death > 5_200 && death < 10_000);
  }
});

test("[SWIM-7] a suspicion lasts 24 s alone, and 4 s once two other members confirm it", () => {
  const lengths = [["a"], ["a", "a"], ["a", "b"], ["a", "b", "c"]].map((accusers) => {
    const { net, first, second } = start(6);
    // Nobody else hears of the suspicion, and this member's own probes cannot confirm it.
    net.onOutput = (process, { sends }) => {
      for (const [at, send] of process === first ? sends.entries() : [])
        sends[at] = { ...send, packet: { ...send.packet, reports: [] } };
    };
    net.isCut = (_, { packet }) => packet.message.kind === "digest";
    for (const accuser of accusers)
      net.gossip(first, [{ ...second.swim.me, state: "suspect", accusers: [accuser] }]);
    return net.until(() => !first.view.includes(second.name), 60_000);
  });
  assert.deepEqual(lengths, [24_000, 24_000, 11_381, 4_000]);
});

test("[SWIM-7] a member that gets no answers probes less often, and recovers", () => {
  const { net, first, second } = start(10);
  net.split([first]);
  net.run(20_000);
  assert.deepEqual([first.swim.stats().slowdown, second.swim.stats().slowdown], [8, 1]);
  net.heal();
  net.run(90_000);
  assert.equal(first.swim.stats().slowdown, 1);
});

test("[SWIM-7] a ping tells a suspect of the suspicion, even after the gossip about it has ended", () => {
  for (const tellsSuspect of [true, false]) {
    const { net, first, second } = start(2, 1, { tellsSuspect });
    net.isCut = (_, { packet }) => packet.message.kind !== "ack" && packet.reports.length > 0;
    net.gossip(first, [{ ...second.swim.me, state: "suspect", accusers: ["other"] }]);
    net.run(450);
    net.isCut = (from, { packet }) => from === second.address && packet.message.kind === "ping";
    net.run(1_100);
    assert.equal(second.swim.stats().refutations, tellsSuspect ? 1 : 0);
  }
});

test("[SWIM-7] starved members remove 50 times fewer healthy ones with Lifeguard", () => {
  const setting = { members: 10, starved: 1, forMs: 16_384, pauseMs: 64 };
  const plain = countFalseDeaths(setting, PLAIN, 1).anywhere;
  const lifeguard = countFalseDeaths(setting, { doubtsDeaths: false }, 1).anywhere;
  assert.ok(plain >= 50 * Math.max(1, lifeguard), `${plain} and ${lifeguard}`);
});

for (const members of [2, 6])
  test(`[SWIM-8] one of ${members} members that blocks for 2 s, at any instant, accuses nobody and stays in every view`, () => {
    const { net, first, changes } = start(members);
    for (let offsetMs = 0; offsetMs < 1_000; offsetMs += 50) {
      // Begin right after a ping, whose ack then waits in the socket.
      const dueMs = first.swim.nextTickMs;
      net.until(() => first.swim.nextTickMs !== dueMs, 10_000);
      net.run(offsetMs);
      first.blockedUntilMs = net.nowMs + 2_000;
      net.run(6_000);
    }
    assert.ok(changes.some((each) => each.endsWith("m0 suspect")));
    assert.deepEqual(
      changes.filter((each) => !/m0 (suspect|alive)$/.test(each)),
      [],
    );
  });

test("[SWIM-8] a member that blocks for a minute declares no suspect dead when it wakes, and returns", () => {
  const { net, first, second, changes } = start(3);
  net.gossip(first, [{ ...second.swim.me, state: "suspect", accusers: ["other"] }]);
  first.blockedUntilMs = net.nowMs + 60_000;
  net.run(70_000);
  assert.ok(changes.includes("m1: m0 dead"));
  assert.ok(!changes.some((each) => /^m0: .* dead/.test(each)));
  assert.ok(net.running.every(({ view }) => view.length === 3));
});

test("[SWIM-8] a member whose every timer is late still detects a death", () => {
  const { net, first, second } = start(2);
  second.isKilled = true;
  for (let block = 0; block < 300 && first.view.length > 1; block++) {
    first.blockedUntilMs = first.swim.nextTickMs + 300;
    net.run(first.blockedUntilMs - net.nowMs);
  }
  assert.deepEqual(first.view, ["m0"]);
});

test("[SWIM-8] a clock with fractions of a millisecond never needs the same tick twice", () => {
  const net = new Network(1);
  net.run(0.1 + 1 / 3);
  const { swim } = net.start("alone", ["seed:1"]);
  for (let tick = 0; tick < 1_000; tick++) {
    const dueMs = swim.nextTickMs;
    swim.tick(dueMs);
    assert.ok(swim.nextTickMs > dueMs);
  }
});
