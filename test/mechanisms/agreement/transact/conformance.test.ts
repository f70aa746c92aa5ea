/** Conformance tests for `q.transact`. */
import assert from "node:assert/strict";
import type { Transaction, Kv } from "../../../../src/sdk/index.ts";
import { variants } from "../../../conformance/variants.ts";
import { expectHeld, onVariant } from "../../fixture.ts";

const first = (tx: Transaction): Promise<unknown> => tx.range({ prefix: "r/" }, { limit: 1 });
const all = (tx: Transaction): Promise<unknown> => tx.range({ prefix: "r/" });

/** With the keys r/2, r/4 and r/6: a read, another client's change, and whether they conflict. */
const RACES: readonly (readonly [(tx: Transaction) => unknown, (kv: Kv) => unknown, boolean])[] = [
  [(tx) => tx.get("r/2"), (kv) => kv.put("r/2", "new"), true],
  [(tx) => tx.get("r/2"), (kv) => kv.delete("r/2"), true],
  [(tx) => tx.get("r/3"), (kv) => kv.put("r/3", "new"), true],
  [(tx) => tx.get("r/2"), (kv) => kv.put("r/4", "new"), false],
  [all, (kv) => kv.put("r/7", "new"), true],
  [all, (kv) => kv.delete("r/4"), true],
  [all, (kv) => kv.put("r0", "new"), false],
  [(tx) => tx.range({ prefix: "none/" }), (kv) => kv.put("none/1", "new"), true],
  [first, (kv) => kv.put("r/1", "new"), true],
  [first, (kv) => kv.put("r/5", "new"), false],
  [(tx) => tx.range({ prefix: "r/" }, { after: "r/4" }), (kv) => kv.delete("r/4"), false],
  [(tx) => tx.range({ prefix: "r/" }, { after: "s" }), (kv) => kv.put("r/5", "new"), false],
];

for (const variant of variants) {
  onVariant("transact", variant, (test) => {
    test("[TRANSACT-1] writes appear together at the commit, in the keys of the namespace", async ({
      a,
      b,
    }) => {
      const { kv } = b.namespace("atomic");
      await kv.put("old", "1");
      const result = await a.namespace("atomic").transact(async (tx) => {
        tx.put("ü", "größer");
        tx.put(["x", "y/z"], "");
        tx.delete("old");
        assert.equal((await kv.range({ prefix: "" })).entries.length, 1);
        return (await tx.range({ prefix: "" })).entries;
      });
      const { entries } = await kv.range({ prefix: "" });
      const value = [
        { key: "x/y%2Fz", value: "" },
        { key: "ü", value: "größer" },
      ];
      assert.deepEqual(result, { ok: true, value });
      const revision = entries[0]?.revision;
      assert.deepEqual(
        entries,
        value.map((each) => ({ ...each, revision })),
      );
    });

    test("[TRANSACT-2] all reads see the snapshot of the first", async ({ a, b }) => {
      await a.kv.put("snapshot/2", "old");
      const result = await a.transact(async (tx) => {
        await tx.get("snapshot/1");
        await b.kv.put("snapshot/2", "new");
        await b.kv.put("snapshot/3", "new");
        return [await tx.get("snapshot/2"), ...(await tx.range({ prefix: "snapshot/" })).entries];
      });
      const old = { key: "snapshot/2", value: "old" };
      assert.deepEqual(result, { ok: true, value: [old, old] });
    });

    test("[TRANSACT-3] the callback runs again exactly if something that it read has changed", async ({
      a,
      b,
    }) => {
      const race = async ([read, change, conflicts]: (typeof RACES)[number], at: number) => {
        const q = a.namespace(["race", at]);
        await q.transact((tx) => ["r/2", "r/4", "r/6"].forEach((key) => tx.put(key, "old")));
        let attempts = 0;
        await q.transact(async (tx) => {
          await read(tx);
          if (++attempts === 1) await change(b.namespace(["race", at]).kv);
          tx.put(`attempt/${attempts}`, "");
        });
        const written = (await q.kv.range({ prefix: "attempt/" })).entries.map(({ key }) => key);
        assert.deepEqual(written, [`attempt/${conflicts ? 2 : 1}`], `race ${at}`);
      };
      await Promise.all(RACES.map(race));
    });

    test("[TRANSACT-3] concurrent increments are not lost", async ({ a, b }) => {
      const increment = async (tx: Transaction): Promise<void> =>
        tx.put("sum", String(Number((await tx.get("sum"))?.value ?? 0) + 1));
      await Promise.all([a, b, a, b, a, b].map((q) => q.transact(increment)));
      assert.equal((await a.kv.get("sum"))?.value, "6");
    });

    test("[TRANSACT-5] a former holder of a lock writes nothing, and is not retried", async ({
      a,
    }) => {
      const held = expectHeld(await a.lock("transact").tryAcquire());
      const conditions = [held.condition()];
      let attempts = 0;
      const write = (tx: Transaction): void => tx.put("fenced", String(++attempts));
      assert.ok((await a.transact(write, { conditions })).ok);
      await held.release();
      for (const work of [write, () => {}]) {
        const result = await a.transact(work, { conditions });
        assert.equal(result.ok || result.reason, "condition");
      }
      assert.deepEqual([(await a.kv.get("fenced"))?.value, attempts], ["1", 2]);
    });

    test("[TRANSACT-7] 96 reads and 96 writes commit, and one more is refused", async ({ a }) => {
      const keys = Array.from({ length: 95 }, (_, at) => `many/${at}`);
      const rewrite = (more: readonly string[]): Promise<unknown> =>
        a.transact(async (tx) => {
          await tx.range({ prefix: "many/" });
          for (const key of [...keys, ...more]) tx.put(key, "");
        });
      const refusal = { code: "TOO_MANY_OPERATIONS", outcome: "definite" };
      await assert.rejects(rewrite(["many/x", "many/y"]), refusal);
      await rewrite([]);
      await rewrite(["many/x"]);
      await assert.rejects(rewrite([]), refusal);
      assert.ok((await a.transact((tx) => tx.range({ prefix: "many/" }))).ok);
    });
  });
}
