/** Tests a lease whose deadline has passed but has not fired. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { enter, extend } from "../../../../src/mechanisms/selection/contention/procedures.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

for (const rule of [{ kind: "first" }, { kind: "permits", permits: 1 }] as const)
  test(`[LEA-2] an overdue lease refuses nobody and cannot be extended (${rule.kind})`, () => {
    const store = new ProcedureStore();
    const record = { layout: 1, service: "s", host: "h", pid: 1 } as const;
    const args = { prefix: "x/", lease: "0", record, rule, queue: false, ttlMs: 100 };
    const lease = (key: string): string => store.run(enter, { ...args, key }).state;
    assert.deepEqual([lease("x/a"), lease("x/b")], ["owns", "refused"]);
    store.now += 100;
    assert.deepEqual([store.run(extend, { key: "x/a", ttlMs: 100 }), lease("x/b")], [{}, "owns"]);
    store.tick(0);
    assert.equal(lease("x/c"), "refused");
  });
