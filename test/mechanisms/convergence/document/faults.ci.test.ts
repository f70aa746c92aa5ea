/** Tests documents under single faults, damage and misuse, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { sleep } from "../../../../src/base/ports/clock.ts";
import type { Keyspace } from "../../../../src/contract/keyspace.ts";
import { UPLOAD_MS } from "../../../../src/mechanisms/convergence/document/procedures.ts";
import { document } from "../../../../src/mechanisms/convergence/document/document.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";
import { assertNoLeak, bytesOf, join, storedKeys, textOf } from "./documents.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const A = bytesOf("a");
const lost = (): Error =>
  fail("TIMEOUT", { object: "test", what: "had no reply", remedy: "", outcome: "indefinite" });

/** The first call of the procedure `verb` fails as indefinite, after `fault` has handled it. */
function losingFirst(verb: string, fault: (send: () => Promise<unknown>) => unknown): Wrap {
  let isFirst = true;
  return (inner) => ({
    run: async (procedure, args, options) => {
      if (!isFirst || !procedure.name.includes(verb))
        return await inner.run(procedure, args, options);
      isFirst = false;
      await fault(() => inner.run(procedure, args, { prefix: options?.prefix }));
      throw lost();
    },
  });
}

for (const update of [A, new Uint8Array(20_000)]) {
  test(`[DCM-2] an append of ${update.length} bytes whose reply was lost returns its first result`, async () => {
    await using world = await virtual();
    const other = world.q.document("d");
    const fault = losingFirst("append", (send) => send().then(() => other.append(A)));
    const appending = document(wrapped(world.q, fault), "d").append(update, { ifPosition: 0 });
    await world.clock.advance(1_000);
    assert.deepEqual(await appending, { ok: true, position: 1, generation: 1 });
    assert.deepEqual((await other.load()).updates, [update, A]);
  });
}

test("[DCM-1] a large append reaches a backend that takes 4 s for each page", async () => {
  await using world = await virtual();
  const far = wrapped(world.q, (inner) => ({
    run: (procedure, args, options) =>
      sleep(world.q.commitment.clock, 4_000).then(() => inner.run(procedure, args, options)),
  }));
  const appending = document(far, "d").append(new Uint8Array(600_000));
  await Promise.all([appending, world.clock.advance(20_000)]);
  assert.deepEqual(await appending, { ok: true, position: 1, generation: 1 });
});

test("[DCM-3] a large append whose document is deleted during its upload is refused", async () => {
  await using world = await virtual();
  const other = world.q.document("d");
  let pages = 0;
  const deleting = wrapped(world.q, (inner) => ({
    run: async (procedure, ...rest) => {
      if (procedure.name.includes("put-page") && ++pages === 2) await other.delete();
      return await inner.run(procedure, ...rest);
    },
  }));
  const result = await document(deleting, "d").append(new Uint8Array(600_000), { generation: 1 });
  const why = "was deleted";
  assert.deepEqual(result, { ok: false, reason: "deleted", why, generation: 2, position: 0 });
});

test("[DCM-2] a repeated append does not create a document that was deleted in between", async () => {
  await using world = await virtual();
  const other = world.q.document("d");
  const fault = losingFirst("append", (send) => send().then(() => other.delete()));
  const appending = document(wrapped(world.q, fault), "d").append(A);
  await world.clock.advance(1_000);
  assert.deepEqual(await appending, { ok: true, position: 1, generation: 1 });
  assert.equal((await other.load()).position, 0);
});

test("[DCM-2] an attempt that arrives after its call was refused appends nothing", async () => {
  await using world = await virtual();
  let late = (): Promise<unknown> => assert.fail("nothing was sent");
  const notes = document(
    wrapped(
      world.q,
      losingFirst("append", (send) => (late = send)),
    ),
    "d",
  );
  const appending = notes.append(A, { ifPosition: 1 });
  await world.clock.advance(1_000);
  assert.equal((await appending).ok, false);
  await world.q.document("d").append(A);
  await late();
  await notes.append(A, { ifPosition: 1 });
  await late();
  assert.equal((await notes.load()).position, 2);
});

test("[DCM-2] a call that times out is definite only if it was not sent", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const notes = faulty.q.document("d");
  faulty.hang();
  const outcomes = ["indefinite", "definite"].map((outcome, ifPosition) =>
    assert.rejects(notes.append(A, { ifPosition, timeoutMs: 500 - ifPosition }), { outcome }),
  );
  await world.clock.advance(1_000);
  await Promise.all(outcomes);
  faulty.heal();
  await world.clock.advance(1_000);
  assert.ok((await notes.load()).position <= 1);
});

test("[DCM-4] 1,000 concurrent appends to 100 documents take one request, and 100 followers none", async () => {
  await using world = await virtual();
  let requests = 0;
  const counted = wrapped(world.q, (inner) => ({
    run: (...all) => (requests++, inner.run(...all)),
    call: (...all) => (requests++, inner.call(...all)),
  }));
  const all = Array.from({ length: 100 }, (_, at) => document(counted, ["d", at]));
  const changes = all.map((each) => each.follow().next());
  await world.clock.advance(100);
  requests = 0;
  await world.clock.advance(30_000);
  assert.equal(requests, 0);
  const revision = async (): Promise<number> =>
    (await world.q.commitment.keyspace.call({ kind: "status" })).revision;
  const before = await revision();
  await Promise.all(all.flatMap((each) => Array.from({ length: 10 }, () => each.append(A))));
  for (const { value } of await Promise.all(changes))
    assert.deepEqual(value, { kind: "updates", position: 10, updates: Array(10).fill(A) });
  // Each document hands one step to the send queue, which merges them.
  assert.equal(requests, 100);
  assert.equal(await revision(), before + 1);
});

test("[DCM-5] a load is consistent although a compaction comes between its reads, and the history goes", async () => {
  await using world = await virtual();
  const other = world.q.document("d");
  for (const dropsHistory of [false, true]) {
    await other.append(A);
    await other.compact(join);
    await other.append(bytesOf("b".repeat(20_000)));
    const expected = textOf(join(await other.load()));
    let reads = 0;
    const interrupt: Wrap = (inner: Keyspace) => ({
      call: async (request, options) => {
        if (++reads === 2) await other.compact(join);
        if (reads === 2 && dropsHistory)
          await inner.call({ kind: "compact", revision: (await world.q.kv.range("x")).revision });
        return await inner.call(request, options);
      },
    });
    const loaded = await document(wrapped(world.q, interrupt), "d").load();
    assert.deepEqual(
      [textOf(join(loaded)), loaded.updates.length],
      [expected, dropsHistory ? 0 : 1],
    );
  }
});

test("[DCM-5] a load reads a log of more entries than one read returns", async () => {
  await using world = await virtual();
  const notes = world.q.document("d");
  // An append with a condition is an entry of its own.
  const updates = Array.from({ length: 1_002 }, (_, at) => bytesOf(String(at)));
  await Promise.all(updates.map((update, ifPosition) => notes.append(update, { ifPosition })));
  assert.deepEqual((await notes.load()).updates, updates);
});

test("[DCM-7] a follower that was away gets a snapshot, and learns of a deletion although the name is in use again", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const notes = world.q.document("d");
  const changes = faulty.q.document("d").follow({ from: await notes.load() });
  const afterOutage = async (meanwhile: () => Promise<unknown>): Promise<unknown> => {
    faulty.refuse("UNAVAILABLE");
    faulty.endWatches("UNAVAILABLE");
    const next = changes.next();
    await meanwhile();
    await world.clock.advance(5_000);
    faulty.heal();
    await world.clock.advance(5_000);
    return (await next).value;
  };
  const compacted = await afterOutage(() => notes.append(A).then(() => notes.compact(join)));
  assert.deepEqual(compacted, { kind: "snapshot", position: 1, bytes: A });
  const deleted = await afterOutage(() => notes.delete().then(() => notes.append([A, A])));
  assert.deepEqual(deleted, { kind: "deleted" });
});

test("[DCM-8] the pages of a process that is killed before its last step are deleted", async () => {
  await using world = await virtual();
  const other = await world.another("compactor");
  await world.q.document("d").append(A);
  let pages = 0;
  const killed = wrapped(other.q, (inner) => ({
    run: async (...all) => {
      const reply = await inner.run(...all);
      return ++pages < 17 ? reply : new Promise(() => other.kill());
    },
  }));
  void document(killed, "d").compact(() => new Uint8Array(5 << 20));
  await world.clock.advance(1_000);
  const stored = [...(await storedKeys(world.q, "d")).keys()];
  assert.equal(stored.filter((key) => key.startsWith("p/")).length, 17);
  await world.clock.advance(UPLOAD_MS + 1_000);
  assert.deepEqual([...(await storedKeys(world.q, "d")).keys()], ["e/00000000000001", "h"]);
});

test("[DCM-8] a compactor that was paused until its pages were deleted changes nothing", async () => {
  await using world = await virtual();
  await world.q.document("d").append(A);
  const paused = wrapped(world.q, (inner) => ({
    run: (...all) => inner.run(...all).finally(() => world.clock.sleep(UPLOAD_MS + 1_000)),
  }));
  const refused = assert.rejects(document(paused, "d").compact(join), { code: "CANCELLED" });
  await world.clock.advance(UPLOAD_MS + 2_000);
  await refused;
  assert.deepEqual((await world.q.document("d").load()).updates, [A]);
});

test("[DCM-8] a failed upload is a definite error, and its pages go at once", async () => {
  await using world = await virtual();
  const notes = document(
    wrapped(
      world.q,
      losingFirst("put-page", (send) => send()),
    ),
    "d",
  );
  await assert.rejects(notes.append(new Uint8Array(20_000)), {
    outcome: "definite",
    help: /Nothing was committed/,
  });
  await world.clock.advance(1);
  assert.equal((await storedKeys(world.q, "d")).size, 0);
});

test("[DCM-6] one compaction replaces at most 100 large appends, and the next one the rest", async () => {
  await using world = await virtual();
  const notes = world.q.document("d");
  await Promise.all(Array.from({ length: 101 }, () => notes.append(new Uint8Array(16_384))));
  for (const position of [100, 101])
    assert.deepEqual(await notes.compact(() => A), { ok: true, position, duplicate: false });
  await assertNoLeak(world.q, "d");
});

test("[DCM-12] a missing or unreadable key is never skipped or compacted away, and delete removes it", async () => {
  await using world = await virtual();
  const { q } = world;
  for (const part of ["e/00000000000002", "e/00000000000003", "p/", "s", "h"])
    for (const junk of ["junk", "\0\u0005", undefined]) {
      const notes = q.document("d");
      await notes.append(A);
      await notes.compact(join);
      for (const update of [A, A]) await notes.append(update);
      const key = `doc/d/${[...(await storedKeys(q, "d")).keys()].find((k) => k.startsWith(part))}`;
      await (junk === undefined ? q.kv.delete(key) : q.kv.put(key, junk));
      for (const read of [
        () => notes.load(),
        () => notes.compact(join),
        () => notes.follow().next(),
      ])
        await assert.rejects(read, { code: /DAMAGED|LAYOUT/, outcome: "definite" }, key);
      assert.ok((await notes.delete()).ok);
      await assertNoLeak(q, "d");
    }
});

test("[DCM-1] invalid arguments store nothing, and an update is copied when it is given", async () => {
  await using world = await virtual();
  const notes = world.q.document("d");
  const update = bytesOf("a");
  const appending = notes.append(update);
  update.fill(0);
  await appending;
  for (const call of [
    () => notes.append("a" as never),
    () => notes.append([]),
    () => notes.append([A, new Uint16Array(1) as never]),
    () => notes.append(A, { ifPosition: -1 }),
    () => notes.follow({ from: 1 as never }).next(),
    () => notes.compact(() => undefined as never),
    () => notes.saveVersion("\ud83d", join),
    () => notes.announce("", A),
  ])
    await assert.rejects(call, { code: "INVALID" });
  await assert.rejects(notes.append(new Uint8Array(64 << 20)), { code: "TOO_LARGE" });
  await assert.rejects(notes.announce("a", new Uint8Array(16_385)), { code: "TOO_LARGE" });
  assert.deepEqual((await notes.load()).updates, [A]);
});

test("[DCM-11] announcements end with a killed process, and leave no document behind", async () => {
  await using world = await virtual();
  const other = await world.another("editor");
  await other.q.document("d").announce("ann", A);
  const all = world.q.document("d").announcements();
  assert.deepEqual((await all.next()).value, new Map([["ann", A]]));
  other.kill();
  const next = all.next();
  await world.clock.advance(15_000);
  assert.deepEqual((await next).value, new Map());
  await all.return();
  assert.equal((await storedKeys(world.q, "d")).size, 0);
});
