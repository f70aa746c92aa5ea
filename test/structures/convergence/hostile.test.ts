/** Bytes that are damaged, or forged with a correct checksum. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { textCodec, type ByteWriter } from "../../../src/base/codec.ts";
import { crc32cOf } from "../../../src/base/crc32c.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { fugueSequence, lwwRegister, opSet, orSet } from "../../../src/sdk/structures/index.ts";
import { store, type Kind } from "../../../src/structures/stored.ts";
import { seeds } from "../../support/effort.ts";
import { OPERATION_BASED, Process, STATE_BASED } from "./subjects.ts";

const MAX = Number.MAX_SAFE_INTEGER;
const HUGE = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f];

/** Changes, inserts or removes bytes of the body, and recomputes the checksum. */
function forge(bytes: Uint8Array, random: Prng): Uint8Array {
  const all = [...bytes];
  for (let count = 1 + random.below(2); count > 0; count--) {
    const added = random.pick([[], [random.below(8)], [random.below(256)], HUGE]);
    all.splice(3 + random.below(all.length - 7), random.chance(3, 4) ? 1 : 0, ...added);
  }
  const forged = Buffer.from(all);
  forged.writeUInt32BE(crc32cOf(forged, 0, forged.length - 4), forged.length - 4);
  return forged;
}

/** Returns undefined if `act` throws a QuorateError. Any other exception fails the test. */
function unlessRefused<T>(act: () => T): T | undefined {
  try {
    return act();
  } catch (error) {
    if (QuorateError.is(error)) return undefined;
    throw error;
  }
}

for (const subject of STATE_BASED)
  test(`[CRDT-5] forged bytes of ${subject.name} are refused and change nothing, or give a working object`, () => {
    for (const seed of seeds({ count: 10_000, ms: 25 })) {
      const random = prng(seed);
      const [a, b] = [new Process(subject, random), new Process(subject, random)];
      for (let step = 0; step < 8; step++) (step < 4 ? a : b).edit(step);
      a.object.merge(b.object);
      const bytes = a.object.toBytes();
      for (let round = 0; round < 20; round++) {
        const cut = bytes.subarray(0, random.below(bytes.length));
        assert.throws(() => subject.open(undefined, cut), { code: "DAMAGED" });
        const forged = unlessRefused(() => subject.open(undefined, forge(bytes, random)));
        if (forged === undefined) continue;
        const target = subject.open(undefined, bytes);
        if (unlessRefused(() => target.merge(forged)) === undefined)
          assert.deepEqual(target.toBytes(), bytes);
        for (const each of [forged, target]) {
          const copy = subject.open(undefined, each.toBytes());
          assert.deepEqual([copy.value, copy.toBytes()], [each.value, each.toBytes()]);
        }
      }
    }
  });

for (const subject of OPERATION_BASED)
  test(`[CRDT-5] forged messages and snapshots of ${subject.name} are refused and change nothing, or leave a working object`, () => {
    for (const seed of seeds({ count: 10_000, ms: 25 })) {
      const random = prng(seed);
      const [sender, target] = [new Process(subject, random), subject.open(undefined)];
      for (let step = 0; step < 10; step++) {
        const message = sender.edit(step)[0] as Uint8Array;
        const before = [target.toBytes(), target.explain()];
        if (unlessRefused(() => target.receive(forge(message, random))) === undefined)
          assert.deepEqual([target.toBytes(), target.explain()], before);
        target.receive(message);
        const loaded = unlessRefused(() =>
          subject.open(undefined, forge(target.toBytes(), random)),
        );
        for (const each of [target, loaded ?? target])
          assert.deepEqual(subject.open(undefined, each.toBytes()).value, each.value);
      }
    }
  });

/** Writes numbers as integers, and strings as text. */
function craft(kind: Kind, ...parts: (number | string)[]): Uint8Array {
  const write = (body: ByteWriter, part: number | string): void =>
    typeof part === "number" ? body.uint(part) : textCodec.encode(body, part);
  return store(kind, (body) => parts.forEach((part) => write(body, part)));
}

/** The stored form of the dots 1 to `last` of the replica "a". */
const dotsUpTo = (last: number) => [1, "a", 1, 0, last - 1];

test("[CRDT-5] a few bytes that claim 2^53 dots cost no more than the object they are merged into", () => {
  const [set, text] = [orSet({ replica: "a" }), fugueSequence({ replica: "a" })];
  set.add("x");
  text.insert(0, "x");
  set.merge(orSet.fromBytes(craft("orSet", ...dotsUpTo(MAX), 0)));
  text.merge(fugueSequence.fromBytes(craft("fugueSequence", ...dotsUpTo(MAX), 0)));
  assert.deepEqual([set.value, text.value], [[], []]);
  assert.throws(() => set.add("y"), /INVALID.*2\^53/);
  assert.throws(() => text.insert(0, "y"), /INVALID.*2\^53/);
  const tombstones = craft("fugueSequence", ...dotsUpTo(MAX), ...dotsUpTo(MAX), 0, 5, 5, 5);
  assert.throws(() => fugueSequence.fromBytes(tombstones), /DAMAGED.*end of input/);
});

test("[CRDT-5] values that no mutator accepts are refused in bytes too", () => {
  for (const json of ["", "{", "1e999", "[".repeat(100_000) + "]".repeat(100_000)])
    assert.throws(() => lwwRegister.fromBytes(craft("lwwRegister", 1, json)), /DAMAGED/);
  const outside = craft("orSet", ...dotsUpTo(1), ...dotsUpTo(2), "1", "2");
  assert.throws(() => orSet.fromBytes(outside), /DAMAGED.*outside the context/);
  const withItem = (...item: (number | string)[]) =>
    fugueSequence.fromBytes(craft("fugueSequence", 0, ...dotsUpTo(1), 0, ...item));
  assert.equal(withItem(7 + 0x1f600).text, "😀");
  for (const item of [[7 + 0xd83d], [7 + 0x110000], [6, '"\\ud83d"']])
    assert.throws(() => withItem(...item), /DAMAGED.*well-formed/);
});

test("[CRDT-5] elements that are each other's parents stay invisible, and the text stays usable", () => {
  const [a, b] = [
    ["a", 1, 0, 0],
    ["b", 1, 0, 0],
  ];
  const cycle = craft("fugueSequence", 0, 2, ...a, ...b, 4, 1, "b", 72, 4, 1, "a", 73);
  const text = fugueSequence.fromBytes(cycle);
  text.insert(0, "ok");
  assert.equal(fugueSequence.fromBytes(text.toBytes()).text, "ok");
});

test("[CRDT-21] messages that wait for ever fill the buffer, and do not stop messages that are in order", () => {
  const [target, honest] = [opSet({ bufferBytes: 1_000 }), opSet()];
  const results = Array.from({ length: 100 }, (_, at) =>
    target.receive(craft("opSet", 0, `forger-${at}`, 1, "nobody", 1, 1, "1")),
  );
  assert.ok(results.some(({ ok }) => !ok) && target.explain().bufferedBytes <= 1_000);
  assert.deepEqual(target.explain().missing, [{ replica: "nobody", counter: 1 }]);
  assert.deepEqual(target.receive(honest.add("x")), { ok: true, applied: 1, duplicate: false });
  assert.deepEqual(target.value, ["x"]);
});

test("[CRDT-5] an element that is older than its parent is refused, because it could not be stored again", () => {
  for (const parent of [1, 9]) {
    const bytes = craft("fugueSequence", 0, ...dotsUpTo(1), 4, parent, "a", 72);
    assert.throws(() => fugueSequence.fromBytes(bytes), /DAMAGED.*older than its parent/);
  }
});
