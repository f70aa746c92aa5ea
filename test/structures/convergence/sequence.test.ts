import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { fugueSequence, opSequence } from "../../../src/sdk/structures/index.ts";
import { isLong, seeds } from "../../support/effort.ts";

interface Editor {
  readonly text: string;
  readonly length: number;
  insert(index: number, text: string): unknown;
  delete(index: number, count?: number): unknown;
  toBytes(): Uint8Array;
}

/** Both forms behind one interface. `take` gets a mutator's result, by way of its bytes. */
const FORMS: Readonly<
  Record<string, (replica: string, bytes?: Uint8Array) => [Editor, (edit: never) => unknown]>
> = {
  fugueSequence(replica, bytes) {
    const text = bytes ? fugueSequence.fromBytes(bytes, { replica }) : fugueSequence({ replica });
    return [text, (delta: Editor) => text.merge(fugueSequence.fromBytes(delta.toBytes()))];
  },
  opSequence(replica, bytes) {
    const text = bytes ? opSequence.fromBytes(bytes, { replica }) : opSequence({ replica });
    return [text, (message: Uint8Array) => text.receive(message)];
  },
};

for (const [name, open] of Object.entries(FORMS)) {
  /** Lets each writer edit a copy of `start` alone. Returns the text that all have afterwards. */
  const concurrently = (start: string, writers: ((editor: Editor) => unknown[])[]): string => {
    const [origin] = open("origin");
    origin.insert(0, start);
    const copies = writers.map((_, at) => open(`writer-${at}`, origin.toBytes()));
    const edits = copies.flatMap(([editor], at) => writers[at]?.(editor) ?? []);
    const texts = copies.map(([editor, take]) => {
      for (const edit of edits.toReversed()) take(edit as never);
      assert.equal(open("reader", editor.toBytes())[0].text, editor.text);
      return editor.text;
    });
    assert.equal(new Set(texts).size, 1);
    return texts[0] ?? "";
  };

  test(`[CRDT-15] ${name} does not interleave words that are typed at one place, forwards or backwards`, () => {
    const forwards = (word: string) => (editor: Editor) =>
      Array.from(word, (letter, at) => editor.insert(1 + at, letter));
    const backwards = (word: string) => (editor: Editor) =>
      Array.from(word)
        .reverse()
        .map((letter) => editor.insert(1, letter));
    for (const start of ["[]", "["])
      for (const first of [forwards, backwards])
        for (const second of [forwards, backwards]) {
          const text = concurrently(start, [first("abc"), second("123"), first("XYZ")]);
          assert.match(text, /^\[(abc|123|XYZ){3}\]?$/);
        }
  });

  test(`[CRDT-15] ${name} keeps a passage together in whatever order its letters were typed`, () => {
    for (const seed of seeds({ count: 1_000, ms: 30 })) {
      const random = prng(seed);
      const place = random.below(4);
      const writer = (letter: string) => (editor: Editor) =>
        Array.from({ length: 6 }, (_, at) => editor.insert(place + random.below(at + 1), letter));
      assert.match(concurrently("...", ["a", "b", "c"].map(writer)), /^\.*(a{6}|b{6}|c{6}){3}\.*$/);
    }
  });

  test(`[CRDT-15] ${name} keeps together what two replicas typed backwards, one after the other`, () => {
    for (const ids of ["abc", "acb", "bac", "bca", "cab", "cba"]) {
      const [first] = open(ids.charAt(0));
      const edits = [first.insert(0, "2")];
      edits.push(open(ids.charAt(1), first.toBytes())[0].insert(0, "1"));
      const [other, take] = open(ids.charAt(2));
      other.insert(0, "x");
      for (const edit of edits) take(edit as never);
      assert.match(other.text, /^(12x|x12)$/);
    }
  });

  test(`[CRDT-16] ${name} counts code points, so no pair of edits splits a surrogate pair`, () => {
    assert.equal(concurrently("🚀", [(editor) => [editor.insert(0, "😀")]]), "😀🚀");
    // The first two have the same high surrogate. The last two have the same low surrogate.
    const start = ["🚀", "😀", "a", "\u{1f200}", "\u{20200}"];
    const edits = start.flatMap((_, at) => [
      { grows: 1, make: (editor: Editor) => [editor.insert(at, "😁")] },
      { grows: 1, make: (editor: Editor) => [editor.insert(at + 1, "\u{10200}")] },
      { grows: -1, make: (editor: Editor) => [editor.delete(at)] },
    ]);
    for (const [at, a] of edits.entries())
      for (const b of edits.slice(at)) {
        const text = concurrently(start.join(""), [a.make, b.make]);
        const growth = a === b && a.grows < 0 ? -1 : a.grows + b.grows;
        assert.equal(Buffer.from(text).toString(), text);
        assert.equal(Array.from(text).length, start.length + growth);
      }
  });

  test(`[CRDT-16] ${name} refuses half a surrogate pair and a UTF-16 offset past the end`, () => {
    const [editor] = open("a");
    editor.insert(0, "😀🚀");
    const before = editor.toBytes();
    for (const wrong of ["ok\ud83d", "\ude00ok", "😀".split(""), ["word\ud83d"]])
      assert.throws(() => editor.insert(0, wrong as string), /INVALID.*surrogate/);
    assert.throws(() => editor.insert(4, "!"), /INVALID.*from 0 to 2/s);
    assert.throws(() => editor.delete(1, 2), /INVALID.*from 0 to 1/s);
    assert.deepEqual(editor.toBytes(), before);
  });
}

test("[CRDT-17] a deep tree is built, stored and merged in any order without recursion", () => {
  const length = isLong ? 50_000 : 12_000;
  for (const direction of ["forwards", "backwards"]) {
    const [typed, reversed] = [fugueSequence(), fugueSequence()];
    const letters = Array.from({ length }, (_, at) => String(at % 10));
    const deltas = letters.map((each, at) => typed.insert(direction === "forwards" ? at : 0, each));
    for (const delta of deltas.slice(1).reverse()) reversed.merge(delta);
    assert.equal(reversed.text, "");
    for (const delta of deltas.slice(0, 1)) reversed.merge(delta);
    const expected = (direction === "forwards" ? letters : letters.toReversed()).join("");
    assert.ok(typed.text === expected && reversed.text === expected);
    assert.ok(fugueSequence.fromBytes(typed.toBytes()).text === expected);
  }
});

test("[CRDT-14] a list holds any JSON data, and many scattered deletions merge as one state", () => {
  const list = fugueSequence<unknown>();
  const items = Array.from({ length: 600 }, (_, at) => [at, { at }, "word", "", null, "é"][at % 6]);
  list.insert(0, items);
  const other = fugueSequence.fromBytes<unknown>(list.toBytes());
  for (let at = 597; at >= 0; at -= 4) list.delete(at);
  for (let at = 597; at >= 0; at -= 3) other.delete(at);
  assert.equal(list.merge(other), true);
  assert.deepEqual(
    fugueSequence.fromBytes(list.toBytes()).value,
    items.filter((_, at) => at % 4 !== 1 && at % 3 !== 0),
  );
});

test("[CRDT-14] the order does not depend on how long passages were split or delivered", () => {
  for (const seed of seeds({ count: 300, ms: 60 })) {
    const random = prng(seed);
    const writers = ["a", "b", "c"].map((replica) => fugueSequence<number>({ replica }));
    const deltas = [];
    for (let step = 0, next = 0; step < 30; step++) {
      const writer = random.pick(writers);
      if (random.chance(1, 3)) writer.merge(random.pick(writers));
      const model = writer.value;
      const at = random.chance(1, 3) ? model.length : random.below(model.length + 1);
      const count = random.below(Math.min(40, model.length - at) + 1);
      const items = Array.from({ length: random.pick([1, 3, 150]) }, () => next++);
      deltas.push(writer.delete(at, count), writer.insert(at, items));
      assert.deepEqual(writer.value, model.toSpliced(at, count, ...items));
    }
    const reader = fugueSequence<number>();
    while (deltas.length > 0) {
      for (const delta of deltas.splice(random.below(deltas.length), 1)) reader.merge(delta);
      assert.equal(reader.length, reader.value.length);
    }
    for (const each of [...writers, fugueSequence.fromBytes<number>(reader.toBytes())]) {
      each.merge(reader);
      assert.deepEqual([each.value, each.toBytes()], [reader.value, reader.toBytes()]);
    }
  }
});
