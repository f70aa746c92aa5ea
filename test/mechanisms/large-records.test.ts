/** Tests that deadlines stay within the size limits of a transaction when records are large. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Procedure } from "../../src/contract/procedure.ts";
import { queueSteps } from "../../src/mechanisms/assignment/queue/procedures.ts";
import { scheduleSteps } from "../../src/mechanisms/assignment/schedule/procedures.ts";
import { PAGE_BYTES } from "../../src/mechanisms/kit/records/procedure.ts";
import { inventorySteps } from "../../src/mechanisms/selection/inventory/procedures.ts";
import { onceSteps } from "../../src/mechanisms/suppression/once/procedures.ts";
import { ProcedureStore } from "../support/procedure-store.ts";

const large = "x".repeat(PAGE_BYTES);
const prefix = "q/d/";
const policy = { retry: { attempts: 1 }, keepFailedMs: 60_000, claimMs: 4_000 };
const job = { payload: large, policy };

/** Records the most keys under `watched` that one transaction has changed. */
class CountingStore extends ProcedureStore {
  watched = `${prefix}j`;
  most = 0;

  keys(start: string): string[] {
    return [...this.kvs.keys()].filter((key) => key.startsWith(start));
  }

  override run<A, R>(procedure: Procedure<A, R>, args: A): R {
    const before = new Map(this.kvs);
    const result = super.run(procedure, args);
    const changed = [...new Set([...before.keys(), ...this.kvs.keys()])].filter(
      (key) => key.startsWith(this.watched) && before.get(key) !== this.kvs.get(key),
    );
    this.most = Math.max(this.most, changed.length);
    return result;
  }
}

test("[INPUT-5] the large jobs of a dead worker become ready, and failed ones are deleted one at a time", () => {
  const store = new CountingStore();
  const turn = { do: "turn", prefix, by: "w", turn: 1, want: 4 } as const;
  for (let i = 0; i < 3; i++) store.run(queueSteps, [{ do: "add", prefix, job, delayMs: 0 }]);
  store.run(queueSteps, [{ do: "add", prefix, job: { retry: { attempts: 5 } }, delayMs: 0 }]);
  store.run(queueSteps, [{ ...turn, worker: "dead", reports: [] }]);
  assert.equal(store.keys(`${prefix}c`).length, 4);
  store.tick(4_500);
  assert.deepEqual([store.keys(`${prefix}c`).length, store.keys(`${prefix}r`).length], [0, 4]);
  store.run(queueSteps, [{ ...turn, worker: "next", want: 3, reports: [] }]);
  const claim = store.revision;
  const reports = ["a1", "a2", "a3"].map((name) => ({ job: name, claim, is: "failed" as const }));
  store.run(queueSteps, [{ ...turn, worker: "next", turn: 2, want: 0, reports }]);
  assert.equal(store.keys(`${prefix}f`).length, 3);
  [store.watched, store.most] = [`${prefix}J`, 0];
  store.tick(120_000);
  assert.equal(store.keys(`${prefix}j`).length, 1);
  // No listener has had the failures, so their payloads stay for a day.
  store.tick(86_400_000);
  assert.deepEqual([store.keys(store.watched).length, store.most], [0, 1]);
});

test("[INPUT-5] a schedule adds its missed large jobs one at a time", () => {
  const store = new CountingStore();
  const target = { queue: "d", schedule: "s", job };
  const plan = {
    times: { everyMs: 1_000 },
    overlap: "allow",
    misfire: "all",
    attempts: 1,
    target,
  } as const;
  store.run(scheduleSteps, [{ do: "define", key: "schedule/s/state", plan }]);
  store.tick(4_000);
  assert.deepEqual([store.keys(`${prefix}j`).length, store.most], [4, 1]);
});

test("[INPUT-5] a sweep deletes more results than a transaction may read, and leaves no key", () => {
  const store = new CountingStore();
  store.watched = "o/o/k";
  for (let i = 0; i < 80; i++) {
    const own = { key: `o/o/k${i}`, claim: "c" };
    store.run(onceSteps, [
      { ...own, do: "begin", print: "", claimMs: 1, keepMs: 1, hold: false, salt: "s" },
      { ...own, do: "finish", result: large },
    ]);
  }
  store.tick(1_000);
  assert.deepEqual([store.keys("o/o/k"), store.most], [[], 16]);
  store.tick(60_000);
  assert.deepEqual([...store.kvs.keys()], ["o/"], "only the salt remains");
});

test("[INPUT-5] the holds of customers with large records expire one at a time", () => {
  const store = new CountingStore();
  store.watched = "i/i/c";
  store.run(inventorySteps, [["i/i/", { do: "stock", units: 3 }]]);
  for (const id of ["a", "b", "c"]) {
    const hold = { id, customer: id, line: large, wanted: 1, holdMs: 5, keepMs: 1 };
    store.run(inventorySteps, [["i/i/", { do: "hold", ...hold }]]);
  }
  assert.equal(store.keys("i/i/c").length, 3);
  store.tick(1_000);
  assert.deepEqual([store.keys("i/i/c"), store.most], [[], 1]);
});

test("[INPUT-5] holds expire although each of them brings the sweep forward", () => {
  const store = new CountingStore();
  store.run(inventorySteps, [["i/i/", { do: "stock", units: 25 }]]);
  for (let at = 0; at < 25; at++) {
    const times = { holdMs: 5 + at, keepMs: Math.ceil(3e10 / 4.1 ** at) };
    const hold = { id: `${at}`, customer: `${at}`, wanted: 1, ...times };
    store.run(inventorySteps, [["i/i/", { do: "hold", ...hold }]]);
  }
  assert.equal(store.keys("i/i/e").length, 25);
  store.tick(100);
  assert.deepEqual(store.keys("i/i/e"), []);
});
