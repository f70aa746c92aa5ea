/** Tests that a wrong name, argument or first content is refused, and harms no document. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as Y from "yjs";
import { otServer } from "../../../src/sdk/index.ts";
import { quorateExtension, yjsDocument } from "../../../src/sdk/hocuspocus/index.ts";
import { docWith, eventually, NAME, Site } from "./editors.ts";

// Hocuspocus prints every error of a hook.
console.error = () => {};

const insert = (text: string) => (doc: Y.Doc) => doc.getText("text").insert(0, text);

test("[HOC-7] a document of another format is neither shown as empty nor changed", async () => {
  await using site = await Site.open();
  const a = await site.server();
  const [stored, notes] = [site.q.document(NAME), yjsDocument(site.q, NAME)];
  const refusal = { code: "DAMAGED", object: `document ${NAME}`, message: /another format/ };
  const formats = [
    () => otServer(site.q, NAME).open({ initial: "cart" }),
    () => stored.append(Y.encodeStateAsUpdateV2(docWith("cart"))),
    () => stored.append(Buffer.from("cart")).then(() => stored.compact(() => Buffer.from("cart"))),
  ];
  for (const create of formats) {
    await create();
    await stored.saveVersion("theirs", () => Buffer.from("cart"));
    const editor = site.editor(a, { doc: docWith("typed") });
    await eventually(() => editor.isDenied || editor.provider.synced);
    assert.equal(editor.deniedReason, "load-failed");
    editor.close();
    await assert.rejects(notes.read(), refusal);
    await assert.rejects(notes.edit(insert("x")), refusal);
    await assert.rejects(notes.saveVersion("ours"), refusal);
    await assert.rejects(notes.readVersion("theirs"), refusal);
    await assert.rejects(notes.restore("theirs"), refusal);
    assert.equal(await site.position(), 1);
    await stored.delete();
  }
});

test("[HOC-7] a failure of initial is not reported as a missing permission", async () => {
  await using site = await Site.open();
  const forbidden = Object.assign(new Error("no"), { reason: "forbidden" });
  const cases = [
    [() => Promise.reject(new Error("down")), "load-failed"],
    [() => Y.encodeStateAsUpdateV2(docWith("text")), "load-failed"],
    [() => Promise.reject(forbidden), "forbidden"],
  ] as const;
  for (const [initial, reason] of cases) {
    const editor = site.editor(await site.server({}, { initial }));
    await eventually(() => editor.isDenied || editor.provider.synced);
    assert.deepEqual([editor.deniedReason, await site.position()], [reason, 0]);
  }
  await site.editor(await site.server({}, { initial: () => new Y.Doc() })).confirmed();
});

test("[HOC-19] edit stores all of a change or nothing, and never creates a document", async () => {
  await using site = await Site.open();
  const notes = yjsDocument(site.q, NAME);
  const early = await notes.edit(insert("early"));
  assert.equal(early.ok || early.reason, "not-found");
  const ann = site.editor(await site.server({}, { initial: () => docWith("old") }));
  await ann.shows("old");

  const edited = await notes.edit(async (doc) => {
    doc.getText("text").delete(0, 1);
    ann.type("er");
    await ann.confirmed();
    insert("bo")(doc);
  });
  assert.deepEqual(edited, { ok: true });
  await ann.shows("bolder");
  const position = await site.position();
  await assert.rejects(
    notes.edit((doc) => [insert("half")(doc), assert.fail("mine")]),
    /mine/,
  );
  assert.deepEqual([await notes.edit(() => {}), await site.position()], [{ ok: true }, position]);

  ann.close();
  const late = await notes.edit(async (doc) => {
    await site.q.document(NAME).delete();
    insert("late")(doc);
  });
  assert.deepEqual([late.ok || late.reason, await site.position()], ["deleted", 0]);
});

test("a value that is not a connection is refused at once", async () => {
  await using site = await Site.open();
  const refusal = { code: "INVALID", message: /as the connection\. Give the result of await/ };
  for (const q of [undefined, Promise.resolve(site.q), "memory:", site.q.document(NAME)])
    for (const create of [quorateExtension, yjsDocument, otServer])
      assert.throws(() => Reflect.apply(create, undefined, [q]), refusal);
});
