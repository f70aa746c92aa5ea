/** Tests the registry under outages, pauses and damage, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { fail } from "../../../../src/base/errors.ts";
import type { Quorate, View } from "../../../../src/sdk/index.ts";
import { memberKey } from "../../../../src/mechanisms/membership/registry/procedures.ts";
import { registry } from "../../../../src/mechanisms/membership/registry/registry.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const TTL_MS = 10_000;
const addresses = (view: View | undefined): string | undefined =>
  view?.members.map(({ address }) => address).join();

/** Returns an array that receives the views of the registry `r`. */
function record(q: Quorate): View[] {
  const views: View[] = [];
  const follow = async (): Promise<void> => {
    for await (const view of q.registry("r").views()) views.push(view);
  };
  follow().catch(() => {});
  return views;
}

test("[REG-3] ten members that were cut off for ten TTLs are all back within 10 s, each once", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const instances = Array.from({ length: 10 }, () => faultyConnection(q));
  for (const [at, each] of instances.entries())
    await each.q.registry("r").join({ address: `${at}` });
  const views = record(q);
  await clock.settle();
  for (const each of instances) each.refuse("UNAVAILABLE");
  for (const each of instances) each.endWatches("UNAVAILABLE");
  await clock.advance(10 * TTL_MS);
  const during = views.at(-1) ?? assert.fail();
  assert.equal(addresses(during), "");
  for (const { refused } of instances) assert.ok(refused <= 120, `${refused} requests in 100 s`);
  for (const each of instances) each.heal();
  await clock.advance(10_000);
  assert.equal(addresses(views.at(-1)), "0,1,2,3,4,5,6,7,8,9");
  assert.ok(Number(views.at(-1)?.epoch) > during.epoch && during.epoch > Number(views[0]?.epoch));
  for (const each of instances) await each.q.close();
});

test("[REG-3] a member returns after a long pause of its own process, and a dead one does not", async () => {
  await using world = await virtual();
  const [paused, killed] = [await world.another("paused"), await world.another("killed")];
  await paused.q.registry("r").join({ address: "paused" });
  await killed.q.registry("r").join({ address: "killed" });
  paused.pause(3 * TTL_MS);
  killed.kill();
  await world.clock.advance(2 * TTL_MS);
  assert.equal(addresses(await world.q.registry("r").view()), "");
  await world.clock.advance(TTL_MS + 1_000);
  assert.equal(addresses(await world.q.registry("r").view()), "paused");
});

test("[REG-3] a member returns if its key is deleted while its session lives, but not after it has left", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const me = await q.registry("r").join({ address: "a" });
  await q.kv.delete("registry/r/v/m/a");
  await clock.settle();
  assert.equal(addresses(await q.registry("r").view()), "a");
  await me.leave();
  await clock.advance(3 * TTL_MS);
  assert.equal(addresses(await q.registry("r").view()), "");
  assert.equal((await me.update({ healthy: true })).ok, false);
});

test("[REG-3] a member moves to its new session without leaving the view, if the old one still exists", async () => {
  await using world = await virtual();
  const { q } = await world.another("member");
  await q.registry("r").join({ address: "a" });
  const views = record(world.q);
  (await q.commitment.session()).markExpired();
  await world.clock.advance(3 * TTL_MS);
  assert.deepEqual(new Set(views.map(addresses)), new Set(["a"]));
});

for (const outageMs of [1_000, 3 * TTL_MS])
  test(`[REG-5] an update during an outage of ${outageMs} ms is stored afterwards`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    const me = await faulty.q.registry("r").join({ address: "a", meta: 1 });
    await world.clock.settle();
    faulty.refuse("OVERLOADED");
    await assert.rejects(me.update({ meta: 2 }), { outcome: "indefinite" });
    await world.clock.advance(outageMs);
    assert.match(me.problem ?? "", /OVERLOADED/);
    faulty.heal();
    await world.clock.advance(3_000);
    assert.equal((await world.q.registry("r").view()).members[0]?.meta, 2);
    assert.equal(me.problem, undefined);
  });

test("[REG-5] a delayed write neither undoes a later update nor outlives the member", async () => {
  await using world = await virtual();
  const delayed: (() => Promise<unknown>)[] = [];
  let isDelaying = false;
  const slow = wrapped(world.q, (inner) => ({
    run: async (...call) => {
      if (!isDelaying) return await inner.run(...call);
      isDelaying = false;
      delayed.push(() => inner.run(...call));
      throw fail("TIMEOUT", { object: "test", what: "has no reply", remedy: "Wait." });
    },
  }));
  const me = await registry(slow, "r").join({ address: "a", meta: 1 });
  isDelaying = true;
  await assert.rejects(me.update({ meta: 2 }));
  await me.update({ meta: 3 });
  await delayed[0]?.();
  assert.equal((await world.q.registry("r").view()).members[0]?.meta, 3);
  await me.leave();
  await delayed[0]?.();
  await world.clock.advance(11_000);
  assert.equal(addresses(await world.q.registry("r").view()), "");
});

test("[REG-6] the time limit of join applies to its first check", async () => {
  await using world = await virtual();
  const registry = world.q.registry("r");
  const joining = registry.join({
    address: "a",
    check: () => new Promise(() => {}),
    timeoutMs: 50,
  });
  const refused = assert.rejects(joining, { code: "TIMEOUT", outcome: "definite" });
  await world.clock.runUntil(refused);
  assert.deepEqual([world.clock.elapsedMs, (await registry.view()).epoch], [50, 0]);
});

test("[REG-6] a check that fails, throws or hangs makes the member unhealthy until it passes", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let outcome = (): unknown => false;
  const me = await q
    .registry("r")
    .join({ address: "a", check: () => outcome(), checkEveryMs: 1_000 });
  assert.equal(addresses(await q.registry("r").view()), "");
  for (const [next, problem] of [
    [() => Promise.reject(new Error("no database")), /no database/],
    [() => new Promise(() => {}), /did not end within 1000 ms/],
  ] as const) {
    outcome = () => {};
    await clock.advance(2_500);
    const healthy = await q.registry("r").view();
    await clock.advance(2_500);
    assert.deepEqual([addresses(healthy), await q.registry("r").view()], ["a", healthy]);
    outcome = next;
    await clock.advance(2_500);
    assert.equal(addresses(await q.registry("r").view()), "");
    assert.match(me.problem ?? "", problem);
  }
  await me.update({ healthy: false });
  outcome = () => true;
  await clock.advance(5_000);
  assert.equal(addresses(await q.registry("r").view()), "");
});

test("[REG-9] closing the connection removes a member before its running callbacks have ended", async () => {
  await using world = await virtual();
  const { q } = await world.another("member");
  await q.registry("r").join({ address: "a" });
  const running = q.lock("l").run(() => world.clock.sleep(5_000));
  await world.clock.settle();
  const closing = q.close();
  await world.clock.advance(100);
  assert.equal(addresses(await world.q.registry("r").view()), "");
  await world.clock.runUntil(Promise.all([running, closing]));
});

test("[REG-8] damaged records and a schema that throws harm no other member", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const views = record(q);
  await q.registry("r").lease({ address: "damaged", ttlMs: 5_000 });
  await q.kv.put("registry/r/v/m/damaged", '{"layout":2}');
  await q.kv.put("registry/r/v/m/foreign", "junk");
  await q.registry("r").join({ address: "good", meta: "{}" });
  await q.registry("r").join({ address: "throws", meta: "{" });
  const meta = z.string().transform((text): unknown => JSON.parse(text));
  const view = await q.registry("r", { meta }).view();
  assert.equal(addresses(view), "good");
  assert.deepEqual(
    view.unreadable.map(({ address }) => address),
    ["damaged", "foreign", "throws"],
  );
  assert.equal((await q.registry("r").explain()).trouble, "2 unreadable");
  assert.ok((await q.registry("r").releaseLease("foreign")).ok);
  await clock.advance(6_000);
  assert.deepEqual([addresses(views.at(-1)), views.at(-1)?.unreadable], ["good,throws", []]);
});

test("[REG-2] a follower's epoch still grows after the registry was deleted", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const views = record(q);
  await clock.settle();
  await (await q.registry("r").join({ address: "a" })).leave();
  assert.ok((await q.registry("r").delete()).ok);
  await clock.advance(1);
  await q.registry("r").join({ address: "b" });
  await clock.settle();
  assert.deepEqual(views.map(addresses), ["", "a", "", "b"]);
});

test("[REG-1] a slow reader continues with the latest view", async () => {
  await using world = await virtual();
  const shared = world.q.registry("r");
  const [gone, views] = [await shared.join({ address: "gone" }), shared.views()];
  await views.next();
  await gone.update({ meta: "the watch is open" });
  await views.next();
  for (let meta = 0; meta < 100; meta++) await gone.update({ meta });
  await shared.join({ address: "new" });
  await gone.leave();
  await world.clock.settle();
  assert.equal(addresses((await views.next()).value ?? undefined), "new");
  await views.return();
});

test("[REG-2] deleting a damaged mark brings the members back into the view", async () => {
  await using world = await virtual();
  const shared = world.q.registry("r");
  await shared.join({ address: "a" });
  await world.q.kv.put("registry/r/v/mark", "junk");
  await assert.rejects(shared.view(), { code: "LAYOUT" });
  await world.q.kv.delete("registry/r/v/mark");
  const view = await shared.view();
  assert.deepEqual([addresses(view), view.epoch], ["a", 0]);
});

test("[REG-2] an update that overtakes the member's read of its own key raises the epoch once", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const slow = wrapped(q, (inner) => ({
    call: async (...all) => {
      const reply = await inner.call(...all);
      await clock.sleep(100);
      return reply;
    },
  }));
  const me = await registry(slow, "r").join({ address: "a" });
  await clock.advance(50);
  await me.update({ healthy: false });
  const view = await q.registry("r").view();
  await clock.advance(1_000);
  assert.deepEqual(await q.registry("r").view(), view);
});

test("[REG-2] an update that overtakes the repair of a missing key raises the epoch once", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const slow = wrapped(q, (inner) => ({
    call: async (...all) => {
      await clock.sleep(100);
      const reply = await inner.call(...all);
      await clock.sleep(100);
      return reply;
    },
  }));
  const me = await registry(slow, "r").join({ address: "a" });
  await q.kv.delete(memberKey({ prefix: "registry/r/", address: "a" }));
  assert.equal(addresses(await q.registry("r").view()), "");
  await clock.advance(150);
  await me.update({ meta: "new" });
  const view = await q.registry("r").view();
  await clock.advance(1_000);
  assert.deepEqual(await q.registry("r").view(), view);
});
