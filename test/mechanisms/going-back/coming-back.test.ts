/**
 * An outage outlasts a session. The backend then returns with all its leases, as after a restart, so
 * only the client can remove what it has given up.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { must } from "../../../src/base/assert.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../src/testing/index.ts";
import { leaveWaiting } from "../../support/shorthands.ts";
import { type FaultyConnection, faultyConnection } from "../faulty-connection.ts";
import { PROFILES } from "../profiles.ts";
import { callsOf } from "../registered.ts";

/** Half of the time that a lease has left when the backend returns. */
const SOON_MS = 5_000;

async function longOutage({ q, clock }: Virtual, faulty: FaultyConnection): Promise<void> {
  const { keyspace } = q.commitment;
  await clock.advance(100);
  faulty.refuse("UNAVAILABLE");
  faulty.endWatches("UNAVAILABLE");
  for (let step = 0; step < 3; step++) {
    await clock.advance(5_000);
    for (const id of (await keyspace.call({ kind: "leases" })).ids)
      await keyspace.call({ kind: "leaseKeepAlive", id });
  }
  faulty.heal();
}

const leasesOf = async ({ commitment }: Quorate): Promise<readonly bigint[]> =>
  (await commitment.keyspace.call({ kind: "leases" })).ids;

for (const [name, [block, wait]] of [...callsOf("waits"), ...callsOf("loops")])
  test(`[EPO-8] ${name} does not wait behind its own lost session`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    const unblock = await block(world.q);
    const waiting = wait(faulty.q, {});
    leaveWaiting(waiting);
    await longOutage(world, faulty);
    await world.clock.advance(2_500);
    const both = Promise.all([waiting, unblock()]);
    const [result] = await world.clock.runUntil(both, { withinMs: SOON_MS });
    assert.notEqual((result as { ok?: boolean }).ok, false);
  });

for (const [kind, { owner }] of Object.entries(PROFILES))
  if (owner !== undefined)
    for (const other of ["no other work", "other work of the session that goes on"])
      test(`[EPO-8] a member of ${kind} serves again soon, with ${other}`, async () => {
        await using world = await virtual();
        await using faulty = faultyConnection(world.q, { warn() {} });
        const options = { signal: new AbortController().signal, onError() {} };
        const member = owner.join(faulty.q, () => {}, options);
        if (other !== "no other work") await faulty.q.lock("kept").acquire();
        await longOutage(world, faulty);
        await owner.feed?.(world.q);
        await world.clock.advance(SOON_MS);
        assert.equal(await member.outcome(world.q), "served");
      });

test("[EPO-8] a leader leads again soon, but a lock stays held until its work has ended", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  let terms = 0;
  const lead = ({ signal }: { signal: AbortSignal }) => (
    terms++,
    once(signal, "abort").then(() => {})
  );
  void faulty.q.election("a").lead(lead, { signal: new AbortController().signal });
  const held = await faulty.q.lock("b").acquire();
  const lease = must((await leasesOf(world.q))[0], "a lease");
  await longOutage(world, faulty);
  await world.clock.advance(SOON_MS);
  assert.deepEqual([terms, held.signal.aborted], [2, true]);
  assert.equal((await world.q.lock("b").tryAcquire()).ok, false);
  await held.release();
  await world.clock.advance(2_500);
  assert.ok(!(await leasesOf(world.q)).includes(lease));
});

test("[EPO-8] an announcement of a lost session goes, and a registered member stays", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q, { warn() {} });
  await faulty.q.document("a").announce("ann", Uint8Array.of(1));
  await faulty.q.registry("r").join({ address: "a:1" });
  const before = await world.q.registry("r").view();
  await longOutage(world, faulty);
  await world.clock.advance(SOON_MS);
  const announcements = world.q.document("a").announcements();
  assert.equal((await announcements.next()).value?.size, 0);
  await announcements.return();
  assert.deepEqual((await world.q.registry("r").view()).members, before.members);
});

test("[EPO-8] a member that leaves during the outage is removed", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q, { warn() {} });
  const member = await faulty.q.registry("r").join({ address: "a:1" });
  faulty.refuse("UNAVAILABLE");
  await member.leave();
  await longOutage(world, faulty);
  await world.clock.advance(SOON_MS);
  assert.deepEqual((await world.q.registry("r").view()).members, []);
});
