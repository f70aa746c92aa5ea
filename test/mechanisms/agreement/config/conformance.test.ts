/** Conformance tests for the config. Tests with faults are in test/mechanisms/agreement/config. */
import assert from "node:assert/strict";
import type { ConfigValue } from "../../../../src/sdk/index.ts";
import { take } from "../../../support/shorthands.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

/** Returns the revision of a write that must have succeeded. */
async function written(
  write: Promise<{ ok: true; revision: number } | { ok: false; why: string }>,
): Promise<number> {
  const result = await write;
  return result.ok ? result.revision : assert.fail(result.why);
}

const pairs = (versions: readonly ConfigValue<unknown>[]): unknown[] =>
  versions.map(({ value, revision }) => [value, revision]);

for (const variant of variants) {
  onVariant("config", variant, (test) => {
    test("[CFG-1] [CFG-2] one of several writes to the same revision wins, and the others get its value", async ({
      a,
      b,
    }) => {
      const [here, there] = [a.config("race", { default: -1 }), b.config("race", { default: -1 })];
      assert.deepEqual(await here.get(), { value: -1, revision: 0 });
      for (let round = 0; round < 2; round++) {
        const { revision: ifRevision } = await here.get();
        const results = await Promise.all(
          [here, here, here, there, there, there].map((each, at) => each.set(at, { ifRevision })),
        );
        const current = await there.get();
        assert.deepEqual(
          results.map((each) => (each.ok ? each.revision : each.current)),
          results.map((_, at) => (at === current.value ? current.revision : current)),
        );
      }
    });

    test("[CFG-3] [CFG-4] concurrent writes each get their own revision and their place in the history", async ({
      a,
      b,
    }) => {
      const writes = [a, a, a, b, b, b].map(async (q, value) => {
        const revision = await written(q.config("many").set(value));
        return { revision, value, by: q.commitment.identity.service };
      });
      const expected = (await Promise.all(writes)).toSorted((x, y) => y.revision - x.revision);
      assert.equal(new Set(expected.map(({ revision }) => revision)).size, 6);
      const history = await take(b.config("many").history());
      assert.deepEqual(
        history.map(({ revision, value, by }) => ({ revision, value, by: by.split("@")[0] })),
        expected,
      );
    });

    test("[CFG-5] [CFG-7] a rollback to the first version is a new version, which followers see", async ({
      a,
      b,
    }) => {
      const flags = a.config("back");
      const first = await written(flags.set("A"));
      await using live = await b.config("back").follow();
      const followed = take(live, 3);
      const second = await written(flags.set("B"));
      const third = await written(flags.rollback(first));
      assert.ok(first < second && second < third);
      const expected = [first, second, third].map((revision, at) => ["ABA"[at], revision]);
      assert.deepEqual(pairs(await followed), expected);
      const history = await take(flags.history());
      assert.deepEqual(pairs(history), expected.toReversed());
      assert.equal(history[0]?.restores, first);
      for (const write of [
        flags.set("C", { ifRevision: first }),
        flags.rollback(second, { ifRevision: first }),
      ]) {
        const result = await write;
        assert.ok(!result.ok && result.reason === "conflict");
        assert.deepEqual(result.current, { value: "A", revision: third });
      }
    });

    test("[CFG-5] [CFG-7] rollbacks to an empty value, to the same value and of a rollback are new versions too", async ({
      a,
      b,
    }) => {
      const flags = a.config<string | null>("empty", { default: "default" });
      const first = await written(flags.set(null));
      await using live = await b.config("empty").follow();
      const followed = take(live, 5);
      const same = await written(flags.rollback(first));
      const other = await written(flags.set("B"));
      const back = await written(flags.rollback(same));
      const forth = await written(flags.rollback(other));
      const expected = [first, same, other, back, forth].map((revision, at) => [
        [null, null, "B", null, "B"][at],
        revision,
      ]);
      assert.deepEqual(pairs(await followed), expected);
      assert.deepEqual(pairs(await take(flags.history())), expected.toReversed());
    });

    test("[CFG-3] [CFG-6] delete leaves no key, and the revisions before it stay invalid", async ({
      a,
      b,
    }) => {
      const options = { default: "default" };
      const flags = a.namespace("tenant").config("gone", options);
      const first = await written(flags.set("A"));
      const second = await written(flags.set("B"));
      await using live = await b.namespace("tenant").config("gone", options).follow();
      const followed = take(live, 3);
      assert.deepEqual(await flags.delete(), { ok: true });
      assert.deepEqual((await a.kv.range({ prefix: "ns/tenant/config/" })).entries, []);
      const again = await written(flags.set("A", { ifRevision: 0 }));
      assert.ok(again > second);
      assert.deepEqual(pairs(await followed), [
        ["B", second],
        ["default", 0],
        ["A", again],
      ]);
      assert.equal((await flags.set("C", { ifRevision: first })).ok, false);
      const rollback = await flags.rollback(first);
      assert.equal(rollback.ok || rollback.reason, "not-found");
    });

    test("[CFG-10] a value of 256 KiB can replace another, and a larger one is refused", async ({
      a,
    }) => {
      const flags = a.config("large");
      const largest = "é".repeat(131_071);
      for (const value of [largest, largest]) await written(flags.set(value));
      const refusal = { code: "TOO_LARGE", outcome: "definite", message: /config large/ };
      await assert.rejects(flags.set(`${largest}x`), refusal);
      assert.ok((await flags.get()).value === largest);
      await flags.delete();
    });
  });
}
