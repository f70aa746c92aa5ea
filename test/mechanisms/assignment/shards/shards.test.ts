/** Tests shards in virtual time: hand-overs, balance, the owner's check, and outages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import { reasonOf } from "../../../support/shorthands.ts";
import { define, type OwnedShard, type ShardOwner } from "../../../../src/sdk/index.ts";
import { faultyConnection } from "../../faulty-connection.ts";
import { Service, TTL_MS } from "./fixture.ts";

const TWO = { by: "key", boundaries: ["m"] } as const;
const INVALID = { code: "INVALID", outcome: "definite" };
const countOf = (owners: readonly string[], address: string): number =>
  owners.filter((each) => each === address).length;
const movesBetween = (before: readonly string[], after: readonly string[]): number =>
  after.filter((address, at) => address !== before[at]).length;

async function requestFor(service: Service, key: string): Promise<{ key: string; epoch: number }> {
  return { key, epoch: must((await service.shards.locate(key))?.epoch, `the epoch of ${key}`) };
}

test("[SHA-2] [SHA-3] a merged shard starts after its slower parent, and learns both previous owners", async () => {
  await using service = await Service.open(TWO);
  const [, b] = [await service.start("a"), await service.start("b")];
  assert.deepEqual(await service.owners(), ["a", "b"]);
  b.pause(700);
  await service.shards.merge(1, 2);
  await service.owners();
  const [left, right, child] = [service.tenuresOf("a")[0], ...service.tenuresOf("z").slice(-2)];
  assert.ok(left && right && child);
  assert.equal(child.beganMs, right.endedMs);
  assert.ok(child.owned.token > Math.max(left.owned.token, right.owned.token));
  assert.deepEqual(
    child.owned.previous.map(({ start, end, address, released }) => [
      start,
      end,
      address,
      released,
    ]),
    [
      ["", "m", "a", true],
      ["m", undefined, "b", true],
    ],
  );
});

test("[SHA-2] grandchildren wait for a shard that is still held after two more splits", async () => {
  await using service = await Service.open(TWO);
  await service.start("a");
  await service.start("b");
  service.releaseMs = 900;
  await service.shards.split(1, { boundary: "f" });
  await service.shards.split(3, { boundary: "c" });
  await service.shards.split(5, { boundary: "b" });
  await service.owners();
  for (const key of ["a", "b", "c", "f"]) {
    const [parent, child, ...more] = service.tenuresOf(key);
    assert.deepEqual([child?.beganMs, more], [parent?.endedMs, []], key);
  }
});

test("[SHA-3] an owner that dies while it loads is not a previous owner, and one that dies later is", async () => {
  await using service = await Service.open({ by: "key" });
  const [, b, c] = [await service.start("a"), await service.start("b"), await service.start("c")];
  const lastPrevious = (): unknown =>
    service.tenures.at(-1)?.owned.previous.map(({ address, released }) => [address, released]);
  service.loadMs = 500;
  await service.shards.move(1, { to: "b" });
  await service.world.clock.advance(100);
  b.kill();
  await service.shards.move(1, { to: "c" });
  await service.world.clock.advance(TTL_MS);
  assert.deepEqual([await service.owners(), lastPrevious()], [["c"], [["a", true]]]);
  c.kill();
  await service.world.clock.advance(TTL_MS + 1_000);
  assert.deepEqual(lastPrevious(), [["c", false]]);
});

test("[SHA-4] an owner refuses a route from before a move, also after the shard has come back", async () => {
  await using service = await Service.open(TWO);
  const [a, b] = [await service.start("a"), await service.start("b")];
  const stale = await requestFor(service, "k");
  const reasons = (request = stale): string[] =>
    [a, b].map((n) => reasonOf(n.owner.check(request)));
  assert.deepEqual(reasons(), ["ok", "not-owner"]);
  service.loadMs = 500;
  await service.shards.move(1, { to: "b" });
  await service.world.clock.advance(100);
  assert.deepEqual(reasons({ key: "k", epoch: 0 }), ["not-owner", "not-owner"]);
  await service.owners();
  assert.deepEqual(reasons(), ["not-owner", "stale"]);
  await service.shards.move(1, { to: "a" });
  await service.owners();
  assert.deepEqual(reasons(), ["stale", "not-owner"]);
  const fresh = await requestFor(service, "k");
  assert.ok(fresh.epoch > stale.epoch);
  assert.ok(a.owner.check({ shard: 1, epoch: fresh.epoch }).ok);
  await service.shards.split(1, { boundary: "f" });
  await service.owners();
  assert.equal(reasonOf(a.owner.check({ shard: 1, epoch: fresh.epoch })), "not-owner");
});

test("[SHA-5] a hand-over waits for a running request, and new requests are refused meanwhile", async () => {
  await using service = await Service.open({ by: "key" });
  const { clock } = service.world;
  const [a] = [await service.start("a"), await service.start("b")];
  const [request, beganMs] = [await requestFor(service, "k"), clock.elapsedMs];
  const running = a.owner.tryRun(request, () => clock.sleep(800).then(() => "done"));
  const failing = assert.rejects(
    a.owner.tryRun(request, () => assert.fail("no")),
    /no/,
  );
  await service.shards.move(1, { to: "b" });
  await clock.advance(100);
  assert.equal(reasonOf(await a.owner.tryRun(request, () => assert.fail())), "not-owner");
  assert.deepEqual(await service.owners(), ["b"]);
  assert.deepEqual([await running, await failing], [{ ok: true, value: "done" }, undefined]);
  assert.equal(service.tenures[1]?.beganMs, beganMs + 800);
});

test("[SHA-5] a request that outlasts its shard is no success", async () => {
  await using service = await Service.open({ by: "key" });
  const { clock } = service.world;
  const a = await service.start("a");
  const running = a.owner.tryRun(await requestFor(service, "k"), async () => {
    a.pause(3 * TTL_MS);
    await clock.sleep(3 * TTL_MS + 1);
    return "late";
  });
  await assert.rejects(clock.runUntil(running), {
    code: "LOST",
    outcome: "indefinite",
    value: "late",
  });
});

test("[SHA-5] a callback that throws stops serving, and is called again after its requests", async () => {
  await using service = await Service.open({ by: "key" });
  const { clock } = service.world;
  const [began, errors]: [number[], unknown[]] = [[], []];
  const owner: ShardOwner = service.shards.work(
    async ({ serve }) => {
      if (began.push(clock.elapsedMs) > 1) return await serve();
      await Promise.race([serve(), clock.sleep(100)]);
      throw new Error("disk full");
    },
    { address: "a", onError: (error) => void errors.push(error) },
  );
  await clock.advance(50);
  const request = await requestFor(service, "k");
  void owner.tryRun(request, () => clock.sleep(3_000));
  await clock.advance(2_000);
  assert.deepEqual([reasonOf(owner.check(request)), began.length], ["not-owner", 1]);
  await clock.advance(2_000);
  assert.deepEqual([reasonOf(owner.check(request)), errors.length], ["stale", 1]);
});

test("[SHA-7] members that join, stop or die move no more shards than needed, by weight", async () => {
  await using service = await Service.open({ by: "hash", count: 24 });
  const [a, b] = [await service.start("a"), await service.start("b")];
  let before = await service.owners();
  const assertMoves = async (moves: number, shares: Record<string, number>): Promise<void> => {
    const after = await service.owners();
    assert.equal(movesBetween(before, after), moves);
    for (const [address, share] of Object.entries(shares))
      assert.equal(countOf(after, address), share);
    before = after;
  };
  const calls = service.tenures.length;
  await service.start("c", { weight: 2 });
  await assertMoves(12, { a: 6, b: 6, c: 12 });
  a.stop();
  await assertMoves(6, { b: 8, c: 16 });
  b.kill();
  await service.world.clock.advance(TTL_MS);
  await assertMoves(8, { c: 24 });
  assert.equal(service.tenures.length - calls, 12 + 6 + 8);
});

test("[SHA-8] a moved shard stays through joins and a split, and returns to its address after a restart", async () => {
  await using service = await Service.open({ by: "hash", count: 4 });
  const [, b] = [await service.start("a"), await service.start("b")];
  assert.deepEqual(await service.owners(), ["a", "a", "b", "b"]);
  await service.shards.move(1, { to: "b" });
  assert.deepEqual(await service.owners(), ["b", "a", "b", "b"]);
  await service.start("c");
  await service.shards.split(1);
  assert.deepEqual((await service.owners()).slice(0, 2), ["b", "b"]);
  b.stop();
  assert.equal(countOf(await service.owners(), "b"), 0);
  await service.start("b");
  assert.deepEqual((await service.owners()).slice(0, 2), ["b", "b"]);
  for (const id of [5, 6]) await service.shards.unpin(id);
  assert.equal(countOf(await service.owners(), "b"), 2);
});

test("[SHA-9] a drained address gets no shards, even after a restart, unless no other member is left", async () => {
  await using service = await Service.open(TWO);
  const [a, b] = [await service.start("a"), await service.start("b")];
  await service.shards.drain("a");
  a.stop();
  await service.start("a");
  assert.deepEqual(await service.owners(), ["b", "b"]);
  assert.equal(reasonOf(await service.shards.move(1, { to: "a" })), "no-member");
  b.stop();
  assert.deepEqual(await service.owners(), ["a", "a"]);
  await service.start("c");
  assert.deepEqual(await service.owners(), ["c", "c"]);
  await service.shards.undrain("a");
  assert.deepEqual((await service.owners()).toSorted(), ["a", "c"]);
});

test("[SHA-10] [SHA-11] during an outage a router keeps its map, and an owner serves until its session ends", async () => {
  await using service = await Service.open(TWO);
  const { clock } = service.world;
  await using faulty = faultyConnection(service.world.q);
  const shards = faulty.q.shards("s", TWO);
  await using router = await shards.router();
  assert.deepEqual(router.routeRange().map(reasonOf), ["no-owner"]);
  const owner = shards.work(({ serve }) => serve(), { address: "a" });
  await clock.advance(1_000);
  const route = router.route("k");
  assert.ok(route.ok);
  faulty.refuse("UNAVAILABLE");
  faulty.endWatches("UNAVAILABLE");
  await clock.advance(5_000);
  assert.ok(owner.check({ key: "k", epoch: route.epoch }).ok);
  await clock.advance(5_000);
  assert.equal(reasonOf(owner.check({ key: "k", epoch: route.epoch })), "not-owner");
  await clock.advance(20_000);
  assert.deepEqual([router.route("k"), router.problem], [route, undefined]);
  faulty.heal();
  await clock.advance(5_000);
  const next = router.route("k");
  assert.ok(next.ok && next.epoch > route.epoch);
  assert.ok(owner.check({ key: "k", epoch: next.epoch }).ok);
});

test("[SHA-10] the routes of a range cover it, also where a shard has no owner", async () => {
  await using service = await Service.open({ by: "key", boundaries: ["t", "f", "m", "\u{1F600}"] });
  await service.start("a");
  await using router = await service.shards.router();
  service.loadMs = 500;
  await service.shards.merge(3, 4);
  await service.world.clock.advance(100);
  const parts = (start?: string, end?: string): string[] =>
    router.routeRange({ start, end }).map((route) => `${route.start}-${route.end} ${route.ok}`);
  assert.deepEqual(parts("c", "n"), ["c-f true", "f-m true", "m-n false"]);
  assert.deepEqual([parts("f", "m"), parts("f", "f"), parts("z", "a")], [["f-m true"], [], []]);
  // UTF-16 sorts these two the other way round.
  assert.deepEqual(
    ["\uFFFD", "\u{1F601}"].map((key) => router.route(key).ok),
    [false, true],
  );
});

test("[SHA-1] hashes spread keys evenly, and the shard of a key never changes with a release", async () => {
  await using service = await Service.open({ by: "hash", count: 4 });
  await service.start("a");
  await using router = await service.shards.router();
  const shardOf = (key: string): number => {
    const route = router.route(key);
    return route.ok ? route.shard : 0;
  };
  const shards = Array.from({ length: 4_000 }, (_, at) => String(shardOf(`user ${at}`)));
  for (const id of "1234") assert.ok(Math.abs(countOf(shards, id) - 1_000) < 100);
  assert.deepEqual(["", "ann", "bob", "é", "cat", "dee"].map(shardOf), [2, 2, 1, 4, 2, 1]);
  assert.throws(() => router.routeRange({ start: "ann" }), INVALID);
});

test("[SHA-12] an unreadable map stops no owner and no router, and can be deleted", async () => {
  await using service = await Service.open(TWO);
  const { q, clock } = service.world;
  const a = await service.start("a");
  await using quiet = faultyConnection(q, { warn: () => {} });
  const [router, request] = [await quiet.q.shards("s").router(), await requestFor(service, "k")];
  const overlapping = (await q.kv.get("shards/s/map"))?.value.replace('"start":"m"', '"start":""');
  await q.kv.put("shards/s/map", overlapping ?? "");
  await clock.advance(5_000);
  assert.ok(router.route("k").ok && a.owner.check(request).ok);
  assert.match(router.problem ?? "", /LAYOUT/);
  await assert.rejects(service.shards.split(1, { boundary: "f" }), { code: "LAYOUT" });
  assert.equal(reasonOf(await service.shards.delete()), "in-use");
  a.stop();
  await clock.runUntil(a.owner.done);
  assert.ok((await service.shards.delete()).ok);
  assert.deepEqual((await q.kv.range({ prefix: "shards/" })).entries, []);
  await service.start("a");
  assert.ok((await requestFor(service, "k")).epoch > request.epoch);
  assert.ok(
    must(service.tenures.at(-1), "").owned.token > must(service.tenures[0], "").owned.token,
  );
});

test("[SHA-13] explain names a map without members, and a shard that is not served or not released", async () => {
  await using service = await Service.open({ by: "key" });
  const trouble = async (): Promise<string> => (await service.shards.explain()).trouble ?? "";
  await service.shards.create();
  assert.equal(await trouble(), "no member serves the shards");
  service.loadMs = service.releaseMs = 70_000;
  await service.start("a", { drainMs: 100_000 });
  await service.world.clock.advance(60_000);
  assert.equal(await trouble(), "shard 1 at a has not called serve after 61 s");
  await service.world.clock.advance(10_000);
  assert.equal(await trouble(), "");
  await service.shards.split(1, { boundary: "m" });
  await service.world.clock.advance(61_000);
  assert.equal(await trouble(), "shard 1 at a is not released after 61 s");
  service.loadMs = service.releaseMs = 0;
});

for (const when of ["after a load of 35 s", "while it serves"])
  test(`[SHA-13] explain names a callback that keeps failing ${when}, until it has recovered`, async () => {
    await using service = await Service.open({ by: "key" });
    const [{ clock }, { shards }] = [service.world, service];
    let fails = true;
    const callback = async ({ serve }: OwnedShard): Promise<void> => {
      if (!fails) return await serve();
      await (when === "while it serves"
        ? Promise.race([serve(), clock.sleep(10)])
        : clock.sleep(35_000));
      throw new Error("no disk");
    };
    shards.work(callback, { address: "a", onError: () => {} });
    const facts = (): Promise<unknown> =>
      shards.explain().then(({ trouble, holders }) => [trouble, holders[0]?.error]);
    await clock.advance(80_000);
    const trouble = "the callback of shard 1 at a keeps ending early";
    assert.deepEqual(await facts(), [trouble, "Error: no disk"]);
    fails = false;
    await clock.advance(80_000);
    assert.deepEqual(await facts(), [undefined, undefined]);
  });

test("[SHA-2] after a lost session, the children of a shard wait for its callback in the same process", async () => {
  await using service = await Service.open({ by: "key" });
  service.releaseMs = 3_000;
  (await service.start("a")).pause(2 * TTL_MS);
  await service.shards.split(1, { boundary: "m" });
  await service.world.clock.advance(10_000);
  const [parent, ...children] = service.tenures;
  assert.deepEqual(
    children.map(({ beganMs }) => beganMs),
    [parent?.endedMs, parent?.endedMs],
  );
  service.releaseMs = 0;
});

test("[SHA-14] 200 shards begin to serve with a few writes", async () => {
  await using service = await Service.open({ by: "hash", count: 200 });
  await service.start("a");
  await service.start("b");
  assert.equal(countOf(await service.owners(), "b"), 100);
  await using router = await service.shards.router();
  assert.ok(router.revision < 20, `${router.revision} writes`);
});

test("[SHA-1] invalid options and requests are refused, and so is the other kind of map", async () => {
  await using service = await Service.open(TWO);
  const [{ q }, { owner }] = [service.world, await service.start("a")];
  const options = [
    { count: 2 },
    { by: "range" },
    { by: "key", count: 2 },
    { by: "key", boundaries: [""] },
  ];
  for (const each of [...options, { by: "hash", count: 1_001 }, { by: "hash", boundaries: [] }])
    assert.throws(() => define.shards("s", each as never), INVALID);
  for (const request of [undefined, { key: "k" }, { key: "k", epoch: "1" }, { epoch: 1 }])
    assert.throws(() => owner.check(request as never), INVALID);
  assert.throws(() => service.shards.work(() => {}, {} as never), INVALID);
  await assert.rejects(service.shards.move("1" as never, { to: "a" }), INVALID);
  await assert.rejects(q.shards("other").create(), INVALID);
  const byHash = q.shards("s", { by: "hash" });
  for (const call of [byHash.router(), byHash.work(() => {}, { address: "b" }).done])
    await assert.rejects(call, { ...INVALID, message: /shards s: is sharded by key/ });
});

test("[SHA-9] a full list of drained addresses forgets the oldest that has no member", async () => {
  await using service = await Service.open(TWO);
  const { kv } = service.world.q;
  for (const address of ["a", "b", "c"]) await service.start(address);
  const drained = ["a", ...Array.from({ length: 999 }, (_, at) => `gone ${at}`)];
  const map = JSON.parse((await kv.get("shards/s/map"))?.value ?? "") as object;
  await kv.put("shards/s/map", JSON.stringify({ ...map, drained }));
  await service.shards.drain("b");
  assert.deepEqual((await service.shards.explain()).drained, ["a", ...drained.slice(2), "b"]);
  assert.deepEqual(await service.owners(), ["c", "c"]);
});

for (const cause of ["move", "shutdown"])
  test(`[SHA-3] an owner whose callback throws at a ${cause} has not released its shard`, async () => {
    await using service = await Service.open(TWO);
    const stop = new AbortController();
    service.shards.work(
      async ({ shard, serve }) => {
        await serve();
        if (shard === 1) throw new Error("could not save");
      },
      { address: "a", signal: stop.signal, onError: () => {} },
    );
    await service.owners();
    await service.start("b");
    if (cause === "move") await service.shards.move(1, { to: "b" });
    else stop.abort();
    await service.owners();
    const releasedAt = (key: string): unknown =>
      service.tenuresOf(key)[0]?.owned.previous.map(({ released }) => released);
    assert.deepEqual([releasedAt("a"), releasedAt("z")], [[false], [true]]);
  });

test("[SHA-10] a slow reader of watch continues with the latest shards", async () => {
  await using service = await Service.open(TWO);
  await service.start("a");
  const changes = service.shards.watch();
  await changes.next();
  await service.shards.move(2, { to: "a" });
  await changes.next();
  await service.shards.split(1, { boundary: "f" });
  await service.owners();
  const states = (await changes.next()).value?.shards.map(({ state }) => state);
  assert.deepEqual(states, ["serving", "serving", "serving"]);
  await changes.return();
});
