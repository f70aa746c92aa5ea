/** Tests documents on every backend. */
import assert from "node:assert/strict";
import { applyChange, assertNoLeak, bytesOf, join, textOf } from "./documents.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant, type Test } from "../../fixture.ts";

const [A, B] = [bytesOf("a"), bytesOf("b")];

function documentCases(test: Test): void {
  test("[DCM-1] [DCM-7] concurrent appends get consecutive positions, and a follower gets them in order", async ({
    a,
    b,
  }) => {
    const changes = b.document("order").follow({ from: await b.document("order").load() });
    const following = (async () => {
      let text = "";
      for await (const change of changes)
        if ((text = applyChange(text, change)).length === 20) break;
      return text;
    })();
    const letters = "abcdefghijklmnopqrst".split("");
    const results = await Promise.all(
      letters.map((letter, at) => (at % 2 ? a : b).document("order").append(bytesOf(letter))),
    );
    const text = textOf(join(await a.document("order").load()));
    assert.deepEqual(
      results.map(({ position }) => text[position - 1]),
      letters,
    );
    assert.equal(await following, text);
    const rest = await a
      .document("order")
      .follow({ from: { generation: 1, position: 17 } })
      .next();
    assert.equal(applyChange("", rest.value ?? assert.fail()), text.slice(17));
  });

  test("[DCM-3] the first content is created once", async ({ a, b }) => {
    const results = await Promise.all(
      [a, b, a, b].map((q) => q.document("first").append([A, B], { ifPosition: 0 })),
    );
    assert.equal(results.filter(({ ok }) => ok).length, 1);
    assert.deepEqual((await a.document("first").load()).updates, [A, B]);
  });

  test("[DCM-6] a stale compactor loses nothing, and later updates stay", async ({ a, b }) => {
    const [mine, theirs] = [a.document("stale"), b.document("stale")];
    await mine.append(A);
    const stale = await mine.compact(async (stored) => {
      await theirs.append(B);
      await theirs.compact((later) => theirs.append(A).then(() => join(later)));
      return join(stored);
    });
    assert.equal(stale.ok || stale.reason, "conflict");
    const snapshot = { position: 2, bytes: bytesOf("ab") };
    assert.deepEqual(await mine.load(), { generation: 1, position: 3, snapshot, updates: [A] });
    await assertNoLeak(a, "stale");
  });

  test("[DCM-8] [DCM-9] updates, snapshots and versions of several pages keep every byte", async ({
    a,
    b,
  }) => {
    const large = Uint8Array.from({ length: 270_000 }, (_, at) => at % 257);
    const notes = a.namespace("tenant").document("large");
    const changes = b.namespace("tenant").document("large").follow();
    const change = changes.next();
    await notes.append(large);
    assert.deepEqual((await change).value, { kind: "updates", position: 1, updates: [large] });
    await changes.return();
    assert.ok((await notes.saveVersion("é/1", join)).ok);
    assert.ok((await notes.compact(join)).ok);
    assert.deepEqual((await notes.load()).snapshot, { position: 1, bytes: large });
    assert.deepEqual((await notes.loadVersion("é/1"))?.bytes, large);
    assert.equal((await notes.versions().next()).value?.name, "é/1");
    assert.ok((await notes.deleteVersion("é/1")).ok);
    await assertNoLeak(a.namespace("tenant"), "large");
  });

  test("[DCM-10] after a deletion, a stale server can neither append, compact nor save", async ({
    a,
    b,
  }) => {
    const [stale, other] = [a.document("gone"), b.document("gone")];
    assert.equal((await other.delete()).ok, false);
    await stale.append(A);
    const changes = stale.follow();
    await changes.next();
    const deletion = changes.next();
    const replace = async (): Promise<Uint8Array> => {
      assert.ok((await other.delete()).ok);
      await other.append(B);
      return A;
    };
    for (const result of [
      await stale.compact(replace),
      await stale.append(A, { generation: 1, ifPosition: 1 }),
      await stale.saveVersion("v", replace),
    ])
      assert.equal(result.ok || result.reason, "deleted");
    assert.deepEqual(
      [(await deletion).value, (await changes.next()).done],
      [{ kind: "deleted" }, true],
    );
    const expected = { generation: 3, position: 1, snapshot: undefined, updates: [B] };
    assert.deepEqual(await stale.load(), expected);
    await assertNoLeak(a, "gone");
    await other.delete();
    assert.deepEqual(await a.explain("gone"), []);
  });

  test("[DCM-11] readers get the latest announcement of an id, and a server withdraws only its own", async ({
    a,
    b,
  }) => {
    const [old, next] = [a.document("cursors"), b.document("cursors")];
    const all = old.announcements();
    const until = async (expected: string): Promise<void> => {
      for (let seen = ""; seen !== expected;)
        seen = [...((await all.next()).value ?? assert.fail())]
          .map(([id, v]) => id + textOf(v))
          .join();
    };
    await Promise.all([old.announce("ann/", B), old.announce("ann/", A)]);
    await until("ann/a");
    await next.announce("ann/", B);
    await until("ann/b");
    await Promise.all([old.announce("ann/", undefined), old.announce("bob/", A)]);
    await until("ann/b,bob/a");
    await all.return();
  });
}

for (const variant of variants) {
  onVariant("documents", variant, documentCases);
}
