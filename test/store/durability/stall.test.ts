/** Tests the store during and after a disk stall. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import type { Failure } from "../../../src/base/errors.ts";
import type { Reply } from "../../../src/contract/requests.ts";
import type { Peers } from "../../../src/store/driver/peers.ts";
import type { Clock } from "../../../src/base/ports/clock.ts";
import { Cluster } from "../../../src/store/service/cluster/cluster.ts";
import { withForwarding } from "../../../src/store/service/cluster/forwarding.ts";
import { Forwarder } from "../../../src/store/service/peers/forwarder.ts";
import { Machine, put } from "./machine.ts";

/** Wraps `clock` so that it advances between any two reads, as a real clock does. */
function tickingClock(clock: Clock): Clock {
  let reads = 0;
  return {
    monotonicMs: () => clock.monotonicMs() + ++reads / 1e6,
    wallMs: () => clock.wallMs(),
    after: (delayMs, fire) => clock.after(delayMs, fire),
    soon: (fire) => clock.soon(fire),
  };
}

const noPeers: Peers = {
  send: () => {},
  attach: () => {},
  members: () => {},
  setSeedPeers: () => {},
  close: () => Promise.resolve(),
};

test("[REP-27] a single-member cluster keeps its leader during a disk stall, and runs the queued requests", async () => {
  const machine = new Machine();
  const clock = tickingClock(machine.clock);
  const own = { name: "m1", clientUrls: [], peerUrls: ["http://h:1"] };
  const driver = await machine.open({
    clock,
    cluster: {
      ...{ id: 1, name: "m1", clientUrls: [], clusterId: 9n, peers: noPeers },
      initial: [{ id: 1, ...own, learner: false, identity: "" }],
    },
  });
  let stopped: Failure | undefined;
  driver.onStopped((reason) => (stopped = reason));
  const forwarder: Forwarder = new Forwarder({
    ...{ dial: () => Promise.reject(new Error("nobody")), clock, entropy: prng(5) },
    self: { id: 1, identity: "1", cluster: "9", ...own },
    leader: () => cluster.leader(),
    runLocally: (forwarded, done) => {
      assert.ok(forwarded.kind === "request");
      driver.submit(forwarded.request, forwarded.caller, done, forwarded.identity);
    },
  });
  const cluster: Cluster = new Cluster({ driver, clock, entropy: prng(6), forwarder, own });
  const asClients = withForwarding(driver, forwarder);
  await machine.pass(2_000);
  assert.equal(driver.memberState().role, "leader");
  machine.disk.slowMs = 1_000;
  driver.submit(put("before"), undefined, () => {});
  await machine.pass(700);
  machine.disk.slowMs = 0;
  assert.equal(driver.memberState().leader, 1);
  let reply: Reply | undefined;
  asClients.submit(put("waits"), undefined, (received) => (reply = received));
  await machine.pass(5_000);
  assert.equal(stopped, undefined);
  assert.equal(reply?.ok, true);
});

test("[DRV-10] log entries stay within the size limit when idle clients expire during a long disk stall", async () => {
  const machine = new Machine();
  const driver = await machine.open({ segmentBytes: 16 << 20, callerIdleMs: 5_000 });
  let stopped: Failure | undefined;
  driver.onStopped((reason) => (stopped = reason));
  let opened = 0;
  for (let id = 1n; id <= 20_000n; id++)
    driver.submit(
      { kind: "callerOpen", id: id << 40n },
      undefined,
      ({ ok }) => (opened += ok ? 1 : 0),
    );
  await machine.pass(500);
  assert.equal(opened, 20_000);
  await machine.pass(4_000);
  machine.disk.slowMs = 30_000;
  driver.submit(put("k"), undefined, () => {});
  await machine.pass(31_000);
  machine.disk.slowMs = 0;
  await machine.pass(60_000);
  assert.equal(stopped, undefined);
});
