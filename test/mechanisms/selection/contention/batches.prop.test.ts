/** Compares batches of joins and departures with single calls. `--effort 50` makes 100,000 calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { asFailure } from "../../../../src/base/errors.ts";
import { prng } from "../../../../src/base/prng.ts";
import type { Tx } from "../../../../src/contract/procedure.ts";
import {
  enterMany,
  leaveMany,
  type ManyLocks,
} from "../../../../src/mechanisms/selection/contention/procedures.ts";
import { EFFORT_FACTOR, seeds } from "../../../support/effort.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const REVISIONS = new Set(["created", "token", "createRevision", "modRevision"]);
const record = { layout: 1, service: "s", host: "h", pid: 1 };

function normalise(data: unknown, rename: (revision: number) => unknown = Number): unknown {
  const replace = (name: string, value: unknown): unknown =>
    REVISIONS.has(name) ? rename(Number(value)) : typeof value === "bigint" ? `${value}` : value;
  return JSON.parse(JSON.stringify(data, replace));
}

function outcomeOf(run: () => unknown): unknown {
  try {
    return { result: run() };
  } catch (error) {
    return { failure: asFailure(error, "") };
  }
}

test("[SEL-46] a batch gives the replies and rows of single calls, apart from revisions", () => {
  for (const seed of seeds({ count: 10 * EFFORT_FACTOR, ms: 1_500 })) {
    const random = prng(seed);
    const [batched, single] = [new ProcedureStore(), new ProcedureStore()];
    const revisions = new Map([[0, 0]]);
    const newStep = (prefix: string, lease: string | undefined) => ({
      prefix,
      key: prefix + random.pick(["1", "2", "3", "4"]),
      lease,
      record: { ...record, mode: random.pick(["read", "read", "write", "write", "invalid"]) },
      rule: { kind: prefix < "d" ? "first" : "phase" },
      queue: random.chance(2, 3),
      hasCopies: random.chance(1, 3),
      skipsQueues: random.chance(1, 4),
      onlyLease: random.chance(1, 4),
      created: random.pick([0, 1, undefined]),
    });
    for (let calls = 0; calls < 200;) {
      const lease = random.pick(["1", "2", undefined, undefined]);
      const many: ManyLocks<unknown, unknown> = lease === undefined ? leaveMany : enterMany;
      const steps = ["a/", "b/", "c/", "d/", "e/", "f/"]
        .filter(() => random.chance(2, 3))
        .map((prefix) => newStep(prefix, lease));
      calls += steps.length;
      if (steps.length > 0 && random.chance(1, 4)) {
        const { key } = random.pick(steps);
        const value = random.pick(["{", '{"layout":9}', '{"layout":1,"expiresAt":5}']);
        const run = (tx: Tx): void => tx.put(utf8(key), utf8(value));
        for (const store of [batched, single])
          store.run({ name: "damage", contention: () => "", run }, null);
        revisions.set(single.revision, batched.revision);
      }
      const stepsFor = ({ kvs }: ProcedureStore) =>
        steps.map((step) => ({
          ...step,
          created: step.created ?? kvs.get(utf8(step.key))?.createRevision,
        }));
      const before = single.revision;
      const replies = batched.run(many, { lease, steps: stepsFor(batched) });
      const expected = stepsFor(single).map((step) =>
        outcomeOf(() => single.run(many.single, step)),
      );
      for (let at = before + 1; at <= single.revision; at++) revisions.set(at, batched.revision);
      assert.deepEqual(
        normalise([seed, replies, [...batched.kvs]]),
        normalise([seed, expected, [...single.kvs]], (revision) => revisions.get(revision)),
      );
    }
  }
});

test("[SEL-46] [SEL-47] a batch skips a second join of a lock, another lease and a forbidden key", () => {
  const store = new ProcedureStore();
  store.mayWrite = (key) => key !== "c/1";
  const common = { lease: "1", record, rule: { kind: "first" }, queue: true };
  const steps = [
    { key: "a/1" },
    { key: "a/2" },
    { key: "b/1", lease: "2" },
    { key: "c/1" },
    { key: "d/1", others: ["a/3"] },
    { key: "e/1" },
  ].map((step) => ({ ...common, prefix: step.key.slice(0, 2), ...step }));
  for (const reply of store.run(enterMany, { lease: "1", steps }).slice(1, -1))
    assert.deepEqual(reply, { result: null });
  assert.deepEqual([...store.kvs.keys()], ["a/1", "e/1"]);
});
