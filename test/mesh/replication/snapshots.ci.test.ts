import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Quorate } from "quorate";
import { replicated, type Mesh } from "quorate/mesh";
import { virtual } from "quorate/testing";
import { fromArray, utf8 } from "../../../src/base/bytes.ts";
import { crc32cOf } from "../../../src/base/crc32c.ts";
import { fail } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import { becomes, threeMembers } from "./members.ts";

const tags = (m: Mesh, snapshots: OnCommitment) =>
  replicated.orSet<string>(m, "tags", { snapshots, snapshotEveryMs: 1_000 });
const keysIn = async (q: Quorate) =>
  (await q.kv.range({ prefix: "replicated/" })).entries.map(({ key }) => key);
const putBytes = ({ commitment }: Quorate, key: string, bytes: Uint8Array) =>
  commitment.keyspace.call({
    kind: "put",
    key: utf8(commitment.prefix + key),
    value: fromArray(bytes),
  });

/** Wraps a connection. `before` runs before each request, and may delay or fail it. */
function intercepted(q: Quorate, before: (kind: string) => unknown): OnCommitment {
  const { keyspace } = q.commitment;
  const call: typeof keyspace.call = async (request, options) => {
    await before(request.kind);
    return keyspace.call(request, options);
  };
  const { guarantee, label } = keyspace;
  return {
    commitment: Object.create(q.commitment, { keyspace: { value: { guarantee, label, call } } }),
  };
}
const outage = () => fail("UNAVAILABLE", { object: "backend", what: "is away", remedy: "Wait." });

test("[REPL-12] an object is restored after all members have died, and a leave saves it", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { network, a, b, start } = await threeMembers({ clock });
  tags(a, q);
  replicated.orSet(b, "tags").add("saved by a");
  await clock.advance(1_100);
  for (const host of ["a", "b", "c"]) network.kill(host);
  const d = await start("d");
  assert.deepEqual(await clock.runUntil(tags(d, q).sync()), { ok: true, members: 0 });
  assert.deepEqual(tags(d, q).value, ["saved by a"]);
  tags(d, q).add("unsaved");
  await clock.runUntil(d.leave());
  const e = await start("e");
  const other = replicated.gCounter(e, "tags", { snapshots: q });
  await clock.runUntil(other.sync());
  assert.deepEqual(other.explain().conflicts, ["orSet"]);
  await clock.runUntil(tags(e, q).sync());
  assert.deepEqual(tags(e, q).value, ["saved by a", "unsaved"]);
});

test("[REPL-12] when all members leave together, the snapshot has what they handed over", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { a, b, c, start } = await threeMembers({ clock });
  await clock.runUntil(tags(a, q).sync());
  replicated.orSet(b, "tags").add("last words");
  await clock.runUntil(Promise.all([a, b, c].map((m) => m.leave())));
  const next = tags(await start("d"), q);
  await clock.runUntil(next.sync());
  assert.deepEqual(next.value, ["last words"]);
});

test("[REPL-14] a save that a leave cannot wait for is reported", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { a, warnings } = await threeMembers({ clock });
  tags(
    a,
    intercepted(q, () => new Promise(() => {})),
  ).add("unsaved");
  await clock.runUntil(a.leave());
  assert.match(warnings.join(), /could not wait for the save/);
});

test("[REPL-13] a stale member that saves between any two requests of another loses nothing", async () => {
  const large = (name: string) => [0, 1].map((at) => `${name}${at}`.padEnd(140_000));
  for (let turn = 1, requests = Infinity; turn <= requests; turn++) {
    await using backend = await virtual();
    const { q, clock } = backend;
    const { network, a, b, c } = await threeMembers({ clock });
    network.partition(["a"], ["b"], ["c"]);
    for (const element of large("b")) tags(b, q).add(element);
    await clock.runUntil(tags(b, q).save());
    requests = 0;
    const slow = intercepted(q, async () => {
      if (++requests !== turn) return;
      tags(b, q).add("late");
      await tags(b, q).save();
    });
    tags(a, slow).add("a");
    await clock.runUntil(tags(a, slow).save());
    await clock.settle();
    await clock.runUntil(tags(c, q).save());
    const expected = ["a", "b0", "b1", ...(requests >= turn ? ["late"] : [])];
    assert.deepEqual(
      tags(c, q).value.map((each) => each.trim()),
      expected,
      `turn ${turn}`,
    );
    assert.equal((await keysIn(q)).length, 3, "the head and two chunks");
  }
});

test("[REPL-13] a snapshot may exceed one commit, and failed attempts do not pile up", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { network, a, b } = await threeMembers({ clock });
  network.partition(["a"], ["b", "c"]);
  let commitsLeft = 0;
  const flaky = intercepted(q, (kind) => {
    if (kind === "txn" && commitsLeft-- <= 0) throw outage();
  });
  for (let at = 0; at < 8; at++) tags(a, flaky).add(`${at}`.padEnd(250_000));
  for (let attempt = 0; attempt < 3; attempt++) {
    commitsLeft = 3;
    await assert.rejects(clock.runUntil(tags(a, flaky).save()), { code: "UNAVAILABLE" });
    assert.ok((await keysIn(q)).length <= 3);
  }
  commitsLeft = Infinity;
  await clock.runUntil(tags(a, flaky).save());
  await clock.runUntil(tags(b, q).save());
  assert.equal(tags(b, q).size, 8);

  tags(b, q).destroy();
  await clock.runUntil(tags(b, q).save());
  assert.deepEqual(await keysIn(q), ["replicated/web/tags/head/orSet"]);
  tags(a, flaky).add("stale");
  await clock.runUntil(tags(a, flaky).save());
  assert.equal(tags(a, flaky).explain().state, "destroyed");
});

test("[REPL-14] the mesh works while the backend is away, and an idle object sends no request", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { network, a, b, warnings } = await threeMembers({ clock });
  let [isAway, requests] = [true, 0];
  const flaky = intercepted(q, () => {
    requests++;
    if (isAway) throw outage();
  });
  tags(a, flaky).add("x");
  await clock.advance(20_000);
  assert.deepEqual(replicated.orSet(b, "tags").value, ["x"]);
  assert.ok(requests < 10, `${requests} requests`);
  assert.match(tags(a, flaky).explain().trouble ?? "", /snapshots fail: .*is away/);
  const result = await clock.runUntil(tags(a, flaky).sync({ waitMs: 1_000 }));
  assert.deepEqual(result.ok || result.missing, ["the snapshot"]);
  isAway = false;
  await becomes(network, () => tags(a, flaky).explain().trouble, undefined);
  assert.equal((await keysIn(q)).length, 2);
  assert.equal(warnings.filter((line) => line.includes("snapshots")).length, 2);
  requests = 0;
  await clock.advance(10_000);
  assert.equal(requests, 0);
});

test("[REPL-14] a damaged snapshot is reported, and is not overwritten until it is given up", async () => {
  await using backend = await virtual();
  const { q, clock } = backend;
  const { network, a, b } = await threeMembers({ clock });
  network.partition(["a"], ["b", "c"]);
  tags(a, q).add("a");
  await clock.runUntil(tags(a, q).save());
  const [chunk = "", head = ""] = await keysIn(q);
  network.kill("a");
  replicated.orSet(b, "tags").add("b");
  const newer = Buffer.from([0x51, 13, 2, 0, 0, 0, 0]);
  newer.writeUInt32BE(crc32cOf(newer, 0, 3), 3);
  for (const [damage, code] of [
    [() => q.kv.put(chunk, "rubbish"), "DAMAGED"],
    [() => putBytes(q, chunk, newer), "INVALID"],
    [() => q.kv.delete(chunk), "DAMAGED"],
    [() => q.kv.put(head, '{"layout":2}'), "LAYOUT"],
  ] as const) {
    await damage();
    await assert.rejects(clock.runUntil(tags(b, q).save()), { code });
  }
  await q.kv.delete(head);
  await clock.runUntil(tags(b, q).save());
});

test("[REPL-12] a backend that is given during a slow save is restored too", async () => {
  await using backend = await virtual();
  await using second = await connect("memory:");
  const { q, clock } = backend;
  const { network, a, start } = await threeMembers({ clock });
  tags(a, second).add("saved");
  await tags(a, second).save();
  for (const host of ["a", "b", "c"]) network.kill(host);
  const d = await start("d");
  const slow = tags(
    d,
    intercepted(q, () => sleep(q.commitment.clock, 500)),
  );
  await clock.advance(100);
  await assert.rejects(clock.runUntil(slow.save({ timeoutMs: 100 })), {
    code: "TIMEOUT",
    outcome: "definite",
  });
  const moved = tags(d, second);
  await clock.advance(500);
  assert.equal((await moved.sync()).ok, true);
  assert.deepEqual(moved.value, ["saved"]);
});
