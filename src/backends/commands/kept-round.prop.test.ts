import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { virtual, type Virtual } from "../../testing/index.ts";
import { KeptRound, type Patch, patchFor } from "./kept-round.ts";

const apply = (base: string, patch: Patch): string =>
  patch
    .map((each) => (typeof each === "string" ? each : base.slice(each[0]).slice(0, each[1])))
    .join("");

test("[EXE-35] a patch gives exactly its text, and is short after a few edits", async () => {
  const text = fc.string({
    unit: fc.constantFrom("a", "b", '"', "\xff"),
    minLength: 2_000,
    maxLength: 4_000,
  });
  const edits = fc.array(fc.tuple(fc.nat(2_000), fc.nat(50), fc.string()), { maxLength: 4 });
  await fc.assert(
    fc.property(text, edits, (base, all) => {
      const edited = all.reduce(
        (s, [at, cut, added]) => s.slice(0, at) + added + s.slice(at + cut),
        base,
      );
      const patch = patchFor(base, edited) ?? [];
      assert.equal(apply(base, patch), edited);
      assert.ok(JSON.stringify(patch).length < edited.length / 2);
    }),
  );
  assert.equal(patchFor("a".repeat(1_000), "b".repeat(1_000)), undefined);
});

/** Returns a function that sends a round at 100 kB/s, and resolves with the sizes of its requests in kB. */
function sender({ clock, q }: Virtual) {
  const kept = new KeptRound(q.commitment.clock, "1");
  return async (value: string, { commits = false, hasBase = true } = {}): Promise<number[]> => {
    const sizes: number[] = [];
    const send = async (json: string): Promise<boolean> => {
      sizes.push(Math.round(json.length / 1_000));
      await clock.sleep(json.length / 100);
      if (!hasBase && json.includes('"patch"')) throw new Error("no base");
      return commits;
    };
    const json = JSON.stringify({ at: clock.elapsedMs, value });
    await clock.runUntil(kept.send(json, { send, hasCommitted: Boolean, lacksBase: () => true }));
    return sizes;
  };
}

const LARGE = "a".repeat(100_000);

test("[EXE-35] a refused round is sent whole again only if the backend has lost it", async () => {
  await using world = await virtual();
  const send = sender(world);
  assert.deepEqual([await send(LARGE), await send(LARGE)], [[100], [0]]);
  assert.deepEqual(await send(LARGE, { hasBase: false }), [0, 100]);
  assert.deepEqual([await send(LARGE, { commits: true }), await send(LARGE)], [[0], [100]]);
});

test("[EXE-35] smaller rounds between its attempts do not cost a kept round", async () => {
  await using world = await virtual();
  const send = sender(world);
  for (const size of [100, 0]) {
    for (const bytes of [30_000, 5_000]) await send("b".repeat(bytes), { commits: true });
    assert.deepEqual(await send(LARGE), [size]);
  }
});

test("[EXE-35] a smaller round replaces a kept one that has not been tried for 5 s", async () => {
  await using world = await virtual();
  const [send, small] = [sender(world), "b".repeat(30_000)];
  await send(LARGE);
  assert.deepEqual([await send(small), await send(small)], [[30], [30]]);
  await world.clock.advance(5_000);
  assert.deepEqual([await send(small), await send(small)], [[30], [0]]);
});
