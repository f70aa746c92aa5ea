/** What becomes of the writes of a member that leaves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { replicated, type Mesh } from "quorate/mesh";
import { virtual } from "quorate/testing";
import { PEERS } from "../../../src/mesh/peers.ts";
import { replicationOf } from "../../../src/mesh/replication.ts";
import { becomes, threeMembers } from "./members.ts";

const likes = (m: Mesh) => replicated.pnCounter(m, "likes");

/** Makes a write whose message is lost, so that only a comparison can bring it to another member. */
function writeUnsent(m: Mesh): void {
  likes(m).increment();
  replicationOf("test", m).objects.takeChanges();
}

/** Starts a leave that goes on answering for 2 s, as with a slow snapshot. */
function leaveSlowly(m: Mesh): void {
  m[PEERS].beforeLeave(() => new Promise(() => {}));
  void m.leave();
}

async function unconfirmedBy(leaving: ReturnType<Mesh["leave"]>): Promise<readonly string[]> {
  const left = await leaving;
  return left.ok ? [] : left.objects;
}

test("[REPL-8] a leave passes over members that are leaving too, or cannot be reached", async () => {
  const { network, clock, a, b, c, start } = await threeMembers({ seed: 2 });
  const leavers = [b, await start("d"), await start("e")];
  for (const host of ["f", "g"]) await start(host);
  await becomes(network, () => [a, c].map((m) => m.view().members.length), [7, 7]);
  network.partition(["a"], ["f", "g"]);
  network.partition(["c"], ["b", "d", "e"]);
  leavers.forEach(leaveSlowly);
  writeUnsent(a);
  const left = await clock.runUntil(a.leave());
  assert.deepEqual([likes(c).value, left], [1, { ok: true }]);
});

test("[REPL-8] a leave names the objects that no member that stays has confirmed", async () => {
  const { network, clock, a, b, c, warnings } = await threeMembers();
  network.partition(["a", "b"], ["c"]);
  leaveSlowly(b);
  likes(a).increment();
  assert.deepEqual(await clock.runUntil(unconfirmedBy(a.leave())), ["pnCounter likes"]);
  assert.deepEqual(await unconfirmedBy(a.leave()), ["pnCounter likes"]);
  assert.match(warnings.join("\n"), /may be lost: pnCounter likes/);
  assert.deepEqual(await clock.runUntil(c.leave()), { ok: true }, "c has no object");
});

test("[REPL-8] members that leave together do not wait for each other, and a snapshot counts", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { a, b, c } = await threeMembers({ clock });
  likes(a).increment();
  replicated.gCounter(a, "saved", { snapshots: q }).increment();
  const leaving = Promise.all([a, b, c].map((m) => unconfirmedBy(m.leave())));
  const [ofA] = await clock.runUntil(leaving, { withinMs: 1_000 });
  assert.deepEqual(ofA, ["pnCounter likes"]);
});

test("[REPL-8] a member that has lost its name reports its objects", async () => {
  const { network, a } = await threeMembers();
  await network.start("web", "later", { name: "a" });
  likes(a).increment();
  await becomes(network, () => a.signal.aborted, true);
  assert.deepEqual(await unconfirmedBy(a.leave()), ["pnCounter likes"]);
});

test("[REPL-7] sync() does not count a member that is leaving", async () => {
  const { clock, a, b } = await threeMembers();
  leaveSlowly(b);
  likes(a).increment();
  assert.deepEqual(await clock.runUntil(likes(a).sync()), { ok: true, members: 1 });
});

for (const isCutOff of [false, true])
  test(`[REPL-8] [MESH-19] a running handler can write during a leave, which ${isCutOff ? "reports the write if it is cut off" : "hands the write over"}`, async () => {
    const { network, clock, a, b } = await threeMembers();
    a.handle("like", async () => {
      await clock.sleep(1_000);
      if (isCutOff) network.partition(["a"], ["b", "c"]);
      likes(a).increment();
    });
    const request = a.request("a", "like");
    await clock.advance(10);
    const [, left] = await clock.runUntil(Promise.all([request, a.leave()]));
    assert.deepEqual([left.ok, likes(b).value], isCutOff ? [false, 0] : [true, 1]);
  });
