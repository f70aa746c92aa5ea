/** Tests that procedures refuse invalid arguments, and that their loops end. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import type { Tx } from "../../src/contract/procedure.ts";
import { queueSteps } from "../../src/mechanisms/assignment/queue/procedures.ts";
import { latestTime } from "../../src/mechanisms/assignment/schedule/times.ts";
import { unwrapStep } from "../../src/mechanisms/kit/records/batch.ts";
import { allProcedures } from "../../src/mechanisms/procedures.ts";
import { check } from "../../src/mechanisms/selection/contention/procedures.ts";
import { resizeRule } from "../../src/mechanisms/selection/contention/rules.ts";
import { ProcedureStore } from "../support/procedure-store.ts";

test("[INPUT-1] every registered procedure refuses arguments of the wrong form", () => {
  const refusal = { code: "INVALID", message: /arguments\S* must be/ };
  for (const procedure of allProcedures) {
    const run = (args: unknown): unknown => new ProcedureStore().run(procedure, args as never);
    for (const args of [null, 7, "text", {}]) {
      assert.throws(() => run(args), refusal, procedure.name);
      if (procedure.isBatch === true)
        assert.throws(() => unwrapStep((run([args]) as never[])[0]), refusal, procedure.name);
    }
  }
});

test("[INPUT-1] an invalid step names its field, and the rest of its batch runs", () => {
  const add = { do: "add", prefix: "q/x/", delayMs: 0, job: { retry: { attempts: 1 } } } as const;
  const steps = [{ ...add, job: { retry: { minMs: -1 } } }, { ...add, prefix: "q/\u0141/" }, add];
  const [negative, wide, valid] = new ProcedureStore().run(queueSteps, steps);
  assert.throws(() => unwrapStep(negative), /arguments\.job\.retry\.minMs must be a number from 0/);
  assert.throws(() => unwrapStep(wide), /arguments\.prefix must be a byte string/);
  assert.deepEqual(unwrapStep(valid), { is: "added", name: "a1" });
});

test("[INPUT-2] the procedures of deadlines are marked, and no others", () => {
  for (const { name, isDeadline = false } of allProcedures)
    assert.equal(
      isDeadline,
      /\/(advance|expire|fire|move-on|purge|wake|ripen|settle|review|upkeep|sweep|timer)@/.test(
        name,
      ),
      name,
    );
});

test("[INPUT-3] the search for a schedule's latest time ends if the times do not increase", () => {
  let calls = 0;
  const stuck = (): number => {
    assert.ok(++calls < 100);
    return 0;
  };
  assert.equal(latestTime(stuck, 0, 1e12), 0);
});

test("[INPUT-3] resizing a semaphore looks at each contender once", () => {
  let looks = 0;
  const byAge = Array.from({ length: 100 }, (_, at) => ({
    key: "",
    shared: false,
    created: at + 1,
    get weight() {
      looks++;
      return 1;
    },
  }));
  assert.equal(resizeRule({ kind: "permits", permits: 2 }, byAge, 1).kept, 2);
  assert.equal(looks, 100);
});

test("[INPUT-3] the deadlock search survives a record with 200,000 edges", () => {
  const store = new ProcedureStore();
  const run = (tx: Tx): void => {
    const edges = Array.from({ length: 200_000 }, () => "b/");
    tx.put(utf8("a/1"), utf8(JSON.stringify({ layout: 1, with: edges })));
    tx.put(utf8("a/2"), utf8(""));
  };
  store.run({ name: "setup", contention: () => "", run }, null);
  const args = { prefix: "a/", key: "a/2", created: store.revision, held: [] };
  assert.equal(store.run(check, { ...args, rule: { kind: "first" } }).state, "waits");
});
