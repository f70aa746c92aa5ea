/** Tests the rules of `rules.ts` on random queues. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/support/properties.ts";
import { findBlocker, resizeRule, type Contender, type Rule } from "./rules.ts";

const queue: fc.Arbitrary<readonly Contender[]> = fc
  .array(fc.record({ shared: fc.boolean(), weight: fc.integer({ min: 1, max: 4 }) }), {
    maxLength: 12,
  })
  .map((each) => each.map((one, at) => ({ ...one, key: String(at), created: at + 1 })));
const rule: fc.Arbitrary<Rule> = fc.oneof(
  fc.constant<Rule>({ kind: "first" }),
  fc.constant<Rule>({ kind: "phase" }),
  fc.integer({ min: 4, max: 8 }).map((permits): Rule => ({ kind: "permits", permits })),
);

function owners(by: Rule, all: readonly Contender[]): readonly Contender[] {
  return all.filter((_, at) => findBlocker(by, all, at) === undefined);
}

test("[SEL-10] [RWL-1] [SEM-1] holders never conflict", async () => {
  await fc.assert(
    fc.property(rule, queue, (by, all) => {
      const own = owners(by, all);
      if (by.kind === "first") assert.ok(own.length <= 1);
      if (by.kind === "phase") assert.ok(own.length <= 1 || own.every(({ shared }) => shared));
      if (by.kind === "permits")
        assert.ok(own.reduce((sum, { weight }) => sum + weight, 0) <= by.permits);
    }),
    { numRuns: 2_000 },
  );
});

test("[SEL-22] a queue that is not empty has a holder", async () => {
  await fc.assert(
    fc.property(rule, queue, (by, all) => assert.equal(owners(by, all).length > 0, all.length > 0)),
    { numRuns: 2_000 },
  );
});

test("[SEL-23] a holder keeps the lock when other contenders join or leave", async () => {
  await fc.assert(
    fc.property(rule, queue, fc.nat(), fc.boolean(), (by, all, which, arrives) => {
      const before = new Set(owners(by, all).map(({ key }) => key));
      const gone = all[which % Math.max(1, all.length)];
      const changed = arrives
        ? [...all, { key: "new", shared: which % 2 === 0, weight: 1, created: 99 }]
        : all.filter((each) => each !== gone);
      const after = new Set(owners(by, changed).map(({ key }) => key));
      for (const key of before)
        assert.ok(after.has(key) || key === gone?.key, `${key} was demoted`);
    }),
    { numRuns: 2_000 },
  );
});

test("[SEL-21] a waiter always waits for an older contender, so waits form no cycle", async () => {
  await fc.assert(
    fc.property(rule, queue, (by, all) => {
      for (const [at] of all.entries()) {
        const behind = findBlocker(by, all, at);
        if (behind !== undefined) assert.ok(Number(behind.key) < at);
      }
    }),
    { numRuns: 2_000 },
  );
});

test("[SEM-4] resizing a semaphore keeps its holders, and admits waiters once their weights fit", async () => {
  const step = fc.oneof(
    fc.record({ arrive: fc.integer({ min: 1, max: 4 }) }),
    fc.record({ leave: fc.nat() }),
    fc.record({ resize: fc.integer({ min: 1, max: 8 }) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      let by: Rule & { readonly kind: "permits" } = { kind: "permits", permits: 4 };
      let all: readonly Contender[] = [];
      let created = 0;
      for (const each of steps) {
        const before: readonly string[] = owners(by, all).map(({ key }) => key);
        const gone = "leave" in each ? all[each.leave % Math.max(1, all.length)] : undefined;
        if ("arrive" in each) {
          created++;
          const one = { key: String(created), shared: false, weight: each.arrive, created };
          all = [...all, one];
        } else if ("resize" in each) by = resizeRule(by, all, each.resize);
        else all = all.filter((one) => one !== gone);
        const now = owners(by, all);
        for (const key of before)
          assert.ok(key === gone?.key || now.some((one) => one.key === key), `${key} was demoted`);
        assert.deepEqual(now, all.slice(0, now.length), "the holders are the oldest contenders");
        const taken = now.reduce((sum, { weight }) => sum + weight, 0);
        const fresh: readonly Contender[] = now.filter(({ key }) => !before.includes(key));
        assert.ok(fresh.length === 0 || taken <= by.permits, "served beyond the permits");
        const next = all[now.length];
        assert.ok(
          next === undefined || taken + next.weight > by.permits,
          "a waiter fits but was not admitted",
        );
      }
    }),
    { numRuns: 3_000 },
  );
});
