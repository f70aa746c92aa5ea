/** Tests restoring and the check of updates on random Yjs documents. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as Y from "yjs";
import { restoringUpdate } from "../../../src/sdk/hocuspocus/restore.ts";
import { decodeValidUpdate, hasNews, mergeLog } from "../../../src/sdk/hocuspocus/updates.ts";
import { EFFORT_FACTOR } from "../../support/effort.ts";
import { fc } from "../../support/properties.ts";

const RUNS = { numRuns: 25 * EFFORT_FACTOR };

type Edit = readonly [kind: number, at: number, value: number];
const edits = fc.array(fc.tuple(fc.nat(11), fc.nat(20), fc.nat(3)), { maxLength: 25 });

function editText(text: Y.Text, [kind, at, value]: Edit): void {
  const index = at % (text.length + 1);
  const length = Math.min(value + 1, text.length - index);
  if (kind % 3 === 0) text.insert(index, value < 2 ? `t${at}` : "\u{1F600}\u{1F680}");
  else if (kind % 3 === 1) text.delete(index, length);
  else text.format(index, length, { bold: value === 0 ? null : value });
}

/** Edits a text, a map with nested types, an array, or paragraphs as Tiptap stores them. */
function edit(doc: Y.Doc, change: Edit): void {
  const [kind, at, value] = change;
  const [map, list, xml] = [doc.getMap("map"), doc.getArray("list"), doc.getXmlFragment("xml")];
  const paragraph = xml.get(at % Math.max(1, xml.length)) as Y.XmlElement | undefined;
  const nested = map.get(`k${at % 2}`);
  if (kind < 3) editText(doc.getText("text"), change);
  else if (kind === 3 && value === 0) map.delete(`k${at % 2}`);
  else if (kind === 3) map.set(`k${at % 2}`, value === 1 ? at : new Y.Map([["a", at]]));
  else if (kind === 4 && nested instanceof Y.Map) nested.set(value < 2 ? "a" : "b", at);
  else if (kind === 5 && value === 0 && list.length > 0) list.delete(at % list.length);
  else if (kind === 5) list.insert(at % (list.length + 1), [at, Y.Array.from([value])]);
  else if (kind === 6 || paragraph === undefined) {
    const added = new Y.XmlElement("paragraph");
    added.insert(0, [new Y.XmlText(`p${at}`)]);
    xml.insert(at % (xml.length + 1), [added]);
  } else if (kind === 7) xml.delete(at % xml.length);
  else if (kind === 8) paragraph.setAttribute("level", String(value));
  else editText(paragraph.get(0) as Y.XmlText, change);
}

function contentOf(...updates: readonly Uint8Array[]): unknown {
  const doc = new Y.Doc();
  for (const update of updates) Y.applyUpdate(doc, update);
  const runs = doc.getText("text").toDelta() as { insert: string; attributes?: object }[];
  const formatted = (text: string): string => text.replaceAll(/<\/bold><bold>/g, "");
  return {
    text: runs.flatMap(({ insert, attributes }) => insert.split("").map((c) => [c, attributes])),
    map: doc.getMap("map").toJSON(),
    list: doc.getArray("list").toJSON(),
    xml: formatted(doc.getXmlFragment("xml").toJSON()),
  };
}

/** Lets a new writer edit `state`, and returns the new state. */
function edited(state: Uint8Array, changes: readonly Edit[], clientID: number): Uint8Array {
  const doc = new Y.Doc();
  doc.clientID = clientID;
  Y.applyUpdate(doc, state);
  for (const change of changes) edit(doc, change);
  return Y.encodeStateAsUpdate(doc);
}

const EMPTY = Y.encodeStateAsUpdate(new Y.Doc());
const merged = (...updates: readonly Uint8Array[]): Uint8Array =>
  mergeLog("document", { snapshot: undefined, updates }, assert.ifError);

test("[HOC-12] any version can be restored, in any order and repeatedly", async () => {
  const order = fc.array(fc.nat(2), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(edits, edits, edits, order, (a, b, c, restores) => {
      const first = edited(EMPTY, a, 2);
      const second = merged(first, edited(first, b, 3));
      const versions = [first, second, merged(second, edited(first, c, 1))];
      let current = merged(...versions);
      for (const version of restores.map((at) => versions[at] ?? EMPTY)) {
        const update = restoringUpdate(version, current) ?? EMPTY;
        assert.deepEqual(contentOf(current, update), contentOf(version));
        current = merged(current, update);
      }
    }),
    RUNS,
  );
});

test("[HOC-4] an update has news exactly if applying it changes the document", async () => {
  await fc.assert(
    fc.property(edits, edits, fc.boolean(), (a, b, isKnown) => {
      const first = edited(EMPTY, a, 1);
      const second = edited(first, b.slice(0, 2), 2);
      const doc = new Y.Doc();
      Y.applyUpdate(doc, isKnown ? second : first);
      const decoded = decodeValidUpdate(second);
      assert.ok(decoded);
      const predicted = hasNews(doc, decoded);
      let hasChanged = false;
      doc.on("update", () => void (hasChanged = true));
      Y.applyUpdate(doc, second);
      assert.equal(predicted, hasChanged);
    }),
    RUNS,
  );
});

test("[HOC-5] a damaged update is refused, or leaves a log that loads and compacts", async () => {
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 2 });
  await fc.assert(
    fc.property(edits, edits, damage, (a, b, bytes) => {
      const first = edited(EMPTY, a, 1);
      const known = Y.encodeStateVectorFromUpdate(first);
      const update = Y.diffUpdate(edited(first, b, 2), known);
      for (const [at, byte] of bytes)
        update[at % update.length] = byte % 2 === 0 ? byte % 12 : byte;
      const decoded = decodeValidUpdate(update);
      // A server stores neither an invalid update nor one without news.
      if (decoded === undefined || !hasNews(new Y.Doc(), decoded)) return;
      // Damage can forge another client's id. Yjs may then throw for a part of either update.
      for (const updates of [
        [first, update],
        [update, first],
      ])
        mergeLog("document", { snapshot: undefined, updates }, () => {});
    }),
    RUNS,
  );
});
