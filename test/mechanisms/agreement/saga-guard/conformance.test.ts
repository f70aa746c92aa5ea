/** Conformance tests for the saga guard. Tests with crashes are in test/mechanisms/agreement. */
import assert from "node:assert/strict";
import { reasonOf } from "../../../support/shorthands.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";
import { fails } from "../saga/fixture.ts";

const KEEP = { keepMs: 86_400_000 };
const [FIRST, DUPLICATE] = [false, true].map((duplicate) => ({ ok: true, duplicate }));
const never = (): never => assert.fail("this function must not run");

for (const variant of variants) {
  onVariant("saga guard", variant, (test) => {
    test("[SAG-30] a step runs once, and its duplicates get the first result", async ({ a, b }) => {
      let runs = 0;
      const results = await Promise.all(
        [a, b, a, b].map((q) => q.sagaGuard("twice", KEEP).run("k", () => ++runs)),
      );
      assert.deepEqual(
        results.map((each) => each.ok && each.value),
        [1, 1, 1, 1],
      );
      assert.equal(results.filter((each) => each.ok && each.duplicate).length, 3);
    });

    test("[SAG-31] a compensation that comes first does nothing, and bars only its own step", async ({
      a,
      b,
    }) => {
      const [one, two] = [a.sagaGuard("early", KEEP), b.sagaGuard("early", KEEP)];
      assert.deepEqual(await one.compensate("k", never), FIRST);
      assert.equal(reasonOf(await two.run("k", never)), "compensated");
      assert.deepEqual(await two.compensate("k", never), DUPLICATE);
      assert.equal(reasonOf(await two.run("other", () => {})), "ok");
    });

    test("[SAG-31] [SAG-33] a compensation runs once with the step's result, and later steps are refused", async ({
      a,
      b,
    }) => {
      const [one, two] = [a.sagaGuard("undone", KEEP), b.sagaGuard("undone", KEEP)];
      await one.run("k", () => ({ charge: 7 }));
      const seen: unknown[] = [];
      const results = await Promise.all(
        [one, two].map((guard) => guard.compensate("k", ({ result }) => seen.push(result))),
      );
      assert.deepEqual(seen, [{ charge: 7 }]);
      assert.equal(results.filter(({ duplicate }) => duplicate).length, 1);
      assert.equal(reasonOf(await one.run("k", never)), "compensated");
    });

    test("[SAG-32] a compensation waits for a step in flight", async ({ a, b }) => {
      const log: unknown[] = [];
      let undone: Promise<unknown> | undefined;
      await a.sagaGuard("racing", KEEP).run("k", async () => {
        const guard = b.sagaGuard("racing", KEEP);
        undone = guard.compensate("k", ({ result }) => log.push(`undo ${String(result)}`));
        // The compensation of another key takes longer than one that does not wait.
        await guard.run("other", () => {});
        await guard.compensate("other", () => {});
        log.push("step");
        return "charge";
      });
      await undone;
      assert.deepEqual(log, ["step", "undo charge"]);
    });

    test("[SAG-34] a step that threw, or whose result cannot be stored, runs once and is compensated", async ({
      a,
    }) => {
      const guard = a.sagaGuard("halfway", KEEP);
      await assert.rejects(guard.run("threw", fails), /no/);
      await assert.rejects(guard.run("repeated", fails), /no/);
      assert.equal(reasonOf(await guard.run("repeated", never)), "unknown");
      await assert.rejects(
        guard.run("map", () => new Map()),
        { code: "INVALID" },
      );
      assert.equal(reasonOf(await guard.run("map", never)), "unknown");
      const seen: unknown[] = [];
      for (const key of ["threw", "repeated", "map"]) {
        await guard.compensate(key, ({ result }) => seen.push(result));
        assert.equal(reasonOf(await guard.run(key, never)), "compensated");
      }
      assert.deepEqual(seen, [undefined, undefined, undefined]);
    });

    test("[SAG-33] a compensation that threw runs again, and the step stays refused meanwhile", async ({
      a,
    }) => {
      const guard = a.sagaGuard("again", KEEP);
      await guard.run("k", () => 7);
      await assert.rejects(guard.compensate("k", fails), /no/);
      assert.equal(reasonOf(await guard.run("k", never)), "compensated");
      assert.deepEqual(await guard.compensate("k", ({ result }) => assert.equal(result, 7)), FIRST);
    });
  });
}
