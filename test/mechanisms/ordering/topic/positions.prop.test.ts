/** Compares the stored positions of a group with a reference model: one row for each partition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import type { Tx } from "../../../../src/contract/procedure.ts";
import { unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { LETTERS } from "../../../../src/mechanisms/ordering/topic/consumer/letters.ts";
import type { OwnerStep } from "../../../../src/mechanisms/ordering/topic/consumer/owner-steps.ts";
import * as positions from "../../../../src/mechanisms/ordering/topic/consumer/positions.ts";
import * as procedures from "../../../../src/mechanisms/ordering/topic/consumer/procedures.ts";
import { create } from "../../../../src/mechanisms/ordering/topic/procedures.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";

const at = { prefix: "t/a/", group: "g" };
const failed = { by: "test", durationMs: 0, error: "no" };

const steps = fc.array(
  fc.record({
    verb: fc.constantFrom(
      ...(["open", "open", "commit", "transact", "fail", "fail", "bury"] as const),
      ...(["reset", "move", "skip", "retry"] as const),
    ),
    partition: fc.nat(1),
    /** Picks the token of an `open`, or how old the fence of a commit is. */
    choice: fc.constantFrom(0, 0, 0, 1, 2),
    /** Places the event around the stored position. */
    offset: fc.constantFrom(-1, 0, 0, 0, 2),
    attempt: fc.constantFrom(1, 1, 2),
  }),
  { maxLength: 60, size: "max" },
);

interface Row {
  position: number;
  token: number;
  /** The fences that `open` has returned, and whether each may still commit. */
  readonly fences: { readonly fence: positions.Fence; isValid: boolean }[];
  failing?: { readonly position: number; readonly failures: number } | undefined;
}

test("[CON-2] [CON-3] [CON-4] [CON-10] [CON-11] positions, failures and effects equal the reference model's", async () => {
  const property = fc.property(steps, (all) => {
    const store = new ProcedureStore();
    const own = (step: OwnerStep) => unwrapStep(store.run(procedures.consume, [step])[0]);
    const operate = (step: procedures.Operation) =>
      unwrapStep(store.run(procedures.operate, [step])[0]);
    store.run(create, { ...at, partitions: 2 });
    operate({ do: "start", ...at, starts: [1, 1] });
    const rows = [0, 1].map((): Row => ({ position: 1, token: 0, fences: [] }));
    const [effects, letters] = [new Set<string>(), new Set<string>()];
    const reset = (row: Row, position: number): void => {
      [row.position, row.failing] = [position, undefined];
      for (const each of row.fences) each.isValid = false;
    };
    const advance = (row: Row, position: number): void => {
      row.position = Math.max(row.position, position);
      if (row.failing !== undefined && row.failing.position < row.position) row.failing = undefined;
    };
    for (const [index, { verb, partition, choice, offset, attempt }] of all.entries()) {
      const row = must(rows[partition], "a row");
      const position = Math.max(0, row.position + offset);
      const { fence, isValid = false } = row.fences.at(-1 - choice) ?? {};
      if (verb === "open") {
        const token = Math.max(1, row.token + 1 - choice);
        const given = { ...at, partition, token, generation: 0 };
        const reply = own({ do: "open", ...given, isWorker: true });
        assert.equal(reply === "stale-token", token < row.token);
        if (typeof reply === "string") continue;
        for (const each of row.fences) each.isValid &&= each.fence.token === token;
        row.fences.push({ fence: { ...given, generation: reply.generation }, isValid: true });
        row.token = token;
      } else if (verb === "reset") {
        operate({ do: verb, ...at, starts: [position, position] });
        for (const each of rows) reset(each, position);
      } else if (verb === "move") {
        operate({ do: verb, ...at, partition, position });
        reset(row, position);
      } else if (verb === "skip" || verb === "retry") {
        const outcome = operate({ do: verb, ...at, partition, position });
        assert.equal(outcome === "changed", row.failing?.position === position);
        if (outcome === "changed" && verb === "skip") advance(row, position + 1);
        else if (outcome === "changed") row.failing = { position, failures: 0 };
      } else if (fence === undefined) continue;
      else if (verb === "commit") {
        assert.equal(typeof own({ do: verb, ...fence, position }) === "object", isValid);
        if (isValid) advance(row, position);
      } else if (verb === "transact") {
        const key = `effect ${index}`;
        const changes = { reads: [], writes: [{ key, value: "" }], appends: [] };
        const span = { at: position, from: Math.max(0, position + 1 - attempt), isLetter: false };
        store.run(procedures.transact, { ...fence, ...span, ...changes });
        // After a reset, a dead event commits only as the last of its span, and its letter then goes.
        const passesLetter = span.from < position && letters.has(`${partition}/${span.from}`);
        if (isValid && span.from >= row.position && !passesLetter) effects.add(key);
        if (effects.has(key)) letters.delete(`${partition}/${position}`);
        if (effects.has(key)) advance(row, position + 1);
      } else {
        const event = { position, timeMs: 0, keyJson: "", payloadJson: "1" };
        const step = { position: 0, at: position, failed: { ...failed, attempt } };
        own({ do: "fail", ...fence, ...step, letter: verb === "bury" ? event : undefined });
        const failures = row.failing?.position === position ? row.failing.failures : 0;
        const counts = isValid && position >= row.position && attempt === failures + 1;
        if (counts && verb === "fail") row.failing = { position, failures: attempt };
        if (counts && verb === "bury") letters.add(`${partition}/${position}`);
        if (counts && verb === "bury") advance(row, position + 1);
      }
      assert.deepEqual(
        [0, 1].map((each) => storedRow(store, each)),
        rows.map((each) => [each.position, each.failing?.position, each.failing?.failures]),
      );
    }
    const keys = (prefix: string): string[] =>
      [...store.kvs.keys()].filter((key) => key.startsWith(prefix));
    assert.deepEqual(keys("effect"), [...effects]);
    assert.equal(keys(at.prefix + LETTERS).length, letters.size);
  });
  await fc.assert(property, { numRuns: 150 });
});

function storedRow(store: ProcedureStore, partition: number): unknown[] {
  const run = (tx: Tx): positions.PositionRecord =>
    positions.readPosition(tx, { ...at, partition }, must(positions.readGroup(tx, at), "a group"));
  const { position, tries } = store.run({ name: "read", run, contention: () => "" }, undefined);
  return [position, tries?.position, tries?.failures];
}
