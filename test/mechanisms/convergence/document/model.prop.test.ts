/** Compares a document with a reference model that keeps every update in an array. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { reasonOf } from "../../../support/shorthands.ts";
import {
  packUpdates,
  unpackUpdates,
} from "../../../../src/mechanisms/convergence/document/layout.ts";
import type { Build, DocumentHandle } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { assertNoLeak, bytesOf, join, textOf } from "./documents.ts";
import { rounds } from "../../../support/effort.ts";
import { fc } from "../../../support/properties.ts";

class Model {
  generation = 1;
  updates: string[] = [];
  snapshotAt = 0;
  versions = new Map<string, string>();
}

const update = fc
  .tuple(fc.constantFrom("a", "b", "c"), fc.constantFrom(0, 1, 1, 1, 2, 127, 128, 16_382, 16_383))
  .map(([letter, length]) => letter.repeat(length));
const maybe = (max: number) => fc.option(fc.nat(max), { nil: undefined, freq: 2 });
const version = fc.constantFrom("v", "v/é");

/** `during` happens while the callback of a compaction or of a version runs. */
type Step =
  | {
      do: "append";
      updates: string[];
      ifPosition?: number | undefined;
      generation?: number | undefined;
    }
  | { do: "compact"; during: Step[] }
  | { do: "save"; version: string; during: Step[] }
  | { do: "forget"; version: string }
  | { do: "delete" };

function stepOf(depth: number): fc.Arbitrary<Step> {
  const during = depth === 0 ? fc.constant([]) : fc.array(stepOf(depth - 1), { maxLength: 3 });
  const updates = fc.array(update, { minLength: 1, maxLength: 3 });
  const is = <T extends string>(name: T) => fc.constant(name);
  return fc.oneof(
    { weight: 4, arbitrary: fc.record({ do: is("append"), updates }) },
    fc.record({ do: is("append"), updates, ifPosition: maybe(3), generation: maybe(2) }),
    { weight: 3, arbitrary: fc.record({ do: is("compact"), during }) },
    { weight: 2, arbitrary: fc.record({ do: is("save"), version, during }) },
    fc.record({ do: is("forget"), version }),
    fc.record({ do: is("delete") }),
  ) as fc.Arbitrary<Step>;
}

async function run(notes: DocumentHandle, model: Model, step: Step): Promise<void> {
  const { generation, snapshotAt } = model;
  const [position, text] = [model.updates.length, model.updates.join("")];
  const build: Build = async (stored) => {
    for (const inner of "during" in step ? step.during : []) await run(notes, model, inner);
    return join(stored);
  };
  const unlessGone = (reason: string): string =>
    position === 0 ? "not-found" : model.generation === generation ? reason : "deleted";
  if (step.do === "append") {
    const { do: _, updates, ...given } = step;
    const result = await notes.append(updates.map(bytesOf), given);
    const conflict = (given.ifPosition ?? position) === position ? "ok" : "conflict";
    const expected = (given.generation ?? generation) === generation ? conflict : "deleted";
    if (expected === "ok") model.updates.push(...updates);
    assert.deepEqual([reasonOf(result), result.position], [expected, model.updates.length]);
  } else if (step.do === "compact") {
    const reason = reasonOf(await notes.compact(build));
    assert.equal(reason, unlessGone(model.snapshotAt === snapshotAt ? "ok" : "conflict"));
    if (reason === "ok") model.snapshotAt = position;
  } else if (step.do === "save") {
    const reason = reasonOf(await notes.saveVersion(step.version, build));
    assert.equal(reason, unlessGone(model.versions.has(step.version) ? "exists" : "ok"));
    if (reason === "ok") model.versions.set(step.version, text);
  } else if (step.do === "forget") {
    assert.equal((await notes.deleteVersion(step.version)).ok, model.versions.delete(step.version));
  } else {
    assert.equal((await notes.delete()).ok, position > 0);
    if (position > 0) Object.assign(model, new Model(), { generation: generation + 1 });
  }
  await compare(notes, model);
}

async function compare(notes: DocumentHandle, model: Model): Promise<void> {
  const { generation, updates, snapshotAt, versions } = model;
  const [loaded, explained] = [await notes.load(), await notes.explain()];
  const snapshot = updates.slice(0, snapshotAt).join("");
  assert.deepEqual([loaded.generation, loaded.position], [generation, updates.length]);
  assert.equal(loaded.snapshot?.position ?? 0, snapshotAt);
  assert.equal(textOf(loaded.snapshot?.bytes ?? new Uint8Array()), snapshot);
  assert.deepEqual(loaded.updates.map(textOf), updates.slice(snapshotAt));
  assert.deepEqual(
    [explained.sizeBytes, explained.updatesSinceSnapshot, explained.versions],
    [snapshot.length + packUpdates(loaded.updates).length, loaded.updates.length, versions.size],
  );
  for (const [name, text] of versions)
    assert.equal(textOf((await notes.loadVersion(name))?.bytes ?? bytesOf("?")), text);
}

test("[DCM-1] [DCM-3] [DCM-6] [DCM-8] [DCM-9] [DCM-10] a document behaves like an array of updates", async () => {
  await using world = await virtual({ strict: true });
  let count = 0;
  const property = fc.property(
    fc.array(stepOf(2), { size: "+1", maxLength: 15 }),
    async (steps) => {
      const [name, model] = [String(++count), new Model()];
      for (const step of steps) await run(world.q.document(name), model, step);
      await assertNoLeak(world.q, name);
    },
  );
  // A time limit of fast-check would fail the test if it interrupted the first run.
  for (const _ of rounds({ count: 1e6, ms: 500 }))
    await fc.assert(property, { numRuns: 3, noGlobalPlugins: true });
});

test("[DCM-12] any bytes are refused, or are unpacked into updates that lie within them", async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      const updates = unpackUpdates(bytes) ?? [];
      assert.ok(packUpdates(updates).length <= bytes.length);
      assert.deepEqual(unpackUpdates(packUpdates(updates)), updates);
    }),
  );
});
