/** Compares the procedures of sequences with reference models, and gives Snowflake ids bad clocks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { reserve } from "../../../../src/mechanisms/ordering/block-sequence/procedures.ts";
import { issue, trim } from "../../../../src/mechanisms/ordering/sequence/procedures.ts";
import { Generator } from "../../../../src/mechanisms/ordering/snowflake/generator.ts";
import { type Granted, lease } from "../../../../src/mechanisms/ordering/snowflake/procedures.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";

const prefix = "s/";

test("[GAPLESS-1] [GAPLESS-2] [GAPLESS-5] a sequence behaves like an array of keys", async () => {
  const operation = fc.oneof(
    fc.array(fc.constantFrom(..."a b c d e f g h".split(" ")), { maxLength: 4 }),
    fc.nat(12),
  );
  await fc.assert(
    fc.property(fc.array(operation, { maxLength: 20 }), (operations) => {
      const [store, model] = [new ProcedureStore(), [] as (string | undefined)[]];
      const kept = (): number => model.filter(Boolean).length;
      for (const each of operations) {
        const before = kept();
        if (typeof each === "number") {
          model.fill(undefined, 0, each);
          assert.equal(store.run(trim, { prefix, through: each }).count, before - kept());
        } else {
          const results = store.run(
            issue,
            each.map((key) => ({ prefix, key })),
          );
          const expected = each.map((key) => {
            const duplicate = model.includes(key);
            return { number: duplicate ? model.indexOf(key) + 1 : model.push(key), duplicate };
          });
          assert.deepEqual(results.map(unwrapStep), expected);
        }
        assert.equal(store.kvs.size, 2 * kept() + Math.sign(model.length));
      }
    }),
  );
});

test("[BLOCK-1] [BLOCK-3] each block is the first one above all earlier blocks and its minimum", async () => {
  const step = fc.record({
    count: fc.integer({ min: 1, max: 9 }),
    min: fc.integer({ min: 1, max: 40 }),
  });
  await fc.assert(
    fc.property(fc.array(step), (steps) => {
      const [store, used] = [new ProcedureStore(), [0]];
      for (const { count, min } of steps) {
        const first = unwrapStep(store.run(reserve, [{ key: "k", count, min }])[0]);
        assert.equal(first, Math.max(min, ...used.map((each) => each + 1)));
        used.push(first + count - 1);
      }
    }),
  );
  const last = { key: "k", count: 1, min: Number.MAX_SAFE_INTEGER };
  const [fits, beyond] = new ProcedureStore().run(reserve, [last, last]);
  assert.equal(unwrapStep(fits), Number.MAX_SAFE_INTEGER);
  assert.throws(() => unwrapStep(beyond), { code: "INVALID" });
});

test("[FLAKE-1] [FLAKE-2] [FLAKE-3] no id repeats, whatever the clocks do and whenever replies arrive", async () => {
  const operation = fc.record({
    kind: fc.constantFrom("request", "request", "reply", "reply", "take", "take", "time"),
    process: fc.nat(2),
    /** On etcd, each procedure runs with the clock of its client. */
    backendMs: fc.nat(12),
    amount: fc.nat(3),
  });
  await fc.assert(
    fc.property(
      fc.array(operation, { minLength: 40, maxLength: 120 }),
      fc.integer({ min: 1, max: 2 }),
      (operations, machines) => {
        const [store, ids] = [new ProcedureStore(), new Set<bigint>()];
        const processes = [0, 1, 2].map(() => {
          return {
            generator: new Generator(0),
            now: 0,
            last: -1n,
            replies: [] as [Granted, number][],
          };
        });
        for (const { kind, process, backendMs, amount } of operations) {
          const own = processes[process] ?? assert.fail();
          const { generator, replies } = own;
          if (kind === "time") own.now += amount;
          else if (kind === "request") {
            store.now = 1_000 + backendMs;
            const args = { prefix, holder: `${process}`, by: "", ttlMs: 3, epochMs: 0, machines };
            const reply = store.run(lease, { ...args, previous: generator.machineId });
            if ("machineId" in reply) replies.push([reply, own.now]);
          } else if (kind === "reply")
            for (const reply of replies.splice(amount % replies.length, 1))
              generator.accept(...reply, 3);
          else {
            const id = generator.take(own.now);
            if (id === undefined) continue;
            assert.ok(!ids.has(id) && id > own.last, `${id} after ${own.last}`);
            ids.add((own.last = id));
          }
        }
      },
    ),
  );
});
