/** Tests that nothing is confirmed, applied or passed on before it is stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Document, Server } from "@hocuspocus/server";
import * as Y from "yjs";
import { fail } from "../../../src/base/errors.ts";
import { quorateExtension } from "../../../src/sdk/hocuspocus/index.ts";
import { docWith, eventually, NAME, Site } from "./editors.ts";

// Hocuspocus prints every error of a hook.
console.error = () => {};

test("[HOC-1] [HOC-2] a burst of typing is stored first, and shares round trips", async () => {
  await using site = await Site.open();
  let checked = 0;
  const authors: unknown[] = [];
  const a = await site.server({
    onAuthenticate: async ({ token }) => ({ token }),
    beforeSync: async () => void checked++,
    onChange: async ({ context }) => void authors.push((context as { token: string }).token),
  });
  const ann = await site.editor(a, { token: "ann" }).confirmed();
  const bob = await site.editor(a).confirmed();
  const resume = a.link.pause();
  checked = a.link.requests = 0;
  for (let key = 0; key < 200; key++) ann.type("x");
  await eventually(() => checked === 200);
  await Promise.all([ann.ping(), bob.ping()]);
  assert.deepEqual([ann.provider.unsyncedChanges, bob.text.length, authors], [200, 0, []]);
  resume();
  await ann.confirmed();
  assert.equal(await site.storedText(), "x".repeat(200));
  assert.ok(a.link.requests < 10, `${a.link.requests} requests`);
  await bob.shows("x".repeat(200));
  assert.deepEqual(authors, Array(200).fill("ann"));
});

test("[HOC-1] what an editor wrote offline is stored before others get it", async () => {
  await using site = await Site.open();
  const a = await site.server();
  const bob = await site.editor(a).confirmed();
  const resume = a.link.pause();
  a.link.requests = 0;
  const ann = site.editor(a, { doc: docWith("offline") });
  await eventually(() => a.link.requests > 0 && ann.provider.synced);
  await Promise.all([ann.ping(), bob.ping()]);
  assert.deepEqual([ann.provider.hasUnsyncedChanges, bob.text.length], [true, 0]);
  resume();
  await bob.shows("offline");
  assert.equal(await site.storedText(), "offline");
});

for (const hook of ["beforeSync", "beforeHandleMessage"] as const)
  test(`[HOC-2] an update that ${hook} refuses is not stored, nor any after it`, async () => {
    await using site = await Site.open();
    const a = await site.server({
      [hook]: async ({ payload, update }: { payload?: Uint8Array; update: Uint8Array }) => {
        if (Buffer.from(payload ?? update).includes("spam")) throw new Error("forbidden");
      },
    });
    const ann = await site.editor(a).confirmed();
    for (const word of ["good", "spam", "later"]) ann.type(word);
    await eventually(() => ann.closeReasons.length > 0 && a.server.hocuspocus.documents.size === 0);
    assert.deepEqual([await site.storedText(), await site.position()], ["good", 1]);
  });

for (const hook of ["beforeHandleMessage", "beforeHandleAwareness"] as const)
  for (const end of ["throws", "closes"] as const)
    test(`[HOC-2] if ${hook} ${end} at a cursor, the update behind it ends as in Hocuspocus`, async () => {
      await using site = await Site.open();
      let arrived: Promise<void> | undefined;
      const a = await site.server({
        [hook]: async ({ document }: { document: Document }) => {
          const waiting = arrived;
          arrived = undefined;
          if (waiting === undefined) return;
          await waiting;
          if (end === "throws") throw new Error("refused");
          document.getConnections()[0]?.close();
        },
      });
      const ann = await site.editor(a).confirmed();
      // This keeps the document loaded.
      const direct = await a.server.hocuspocus.openDirectConnection(NAME);
      const [connection] = direct.document?.getConnections() ?? [];
      await ann.ping();
      await connection?.waitForPendingMessages();
      ann.provider.setAwarenessField("user", "ann");
      ann.type("late");
      await (arrived = ann.ping());
      await connection?.waitForPendingMessages();
      assert.equal(await site.storedText(), end === "throws" ? "" : "late");
    });

test("[HOC-2] a stateless message is dropped if the update before it cannot be stored", async () => {
  await using site = await Site.open();
  const seen: string[] = [];
  const a = await site.server({ onStateless: async ({ payload }) => void seen.push(payload) });
  const ann = await site.editor(a).confirmed();
  const [connection] = a.server.hocuspocus.documents.get(NAME)?.getConnections() ?? [];
  ann.type("lost");
  ann.provider.sendStateless("save");
  const arrived = ann.ping();
  a.link.before = async () => {
    await arrived;
    throw fail("PERMISSION_DENIED", { object: "link", what: "refuses", remedy: "" });
  };
  await arrived;
  await connection?.waitForPendingMessages();
  assert.deepEqual(seen, []);
});

test("[HOC-2] a stateless message and afterHandleMessage see the updates before them", async () => {
  await using site = await Site.open();
  const seen: string[] = [];
  const look = async ({ document }: { document: Y.Doc }): Promise<void> =>
    void seen.push(document.getText("text").toJSON());
  const ann = await site
    .editor(await site.server({ onStateless: look, afterHandleMessage: look }))
    .confirmed();
  seen.length = 0;
  ann.type("typed");
  ann.provider.sendStateless("save");
  await eventually(() => seen.length === 3);
  assert.deepEqual(seen, ["typed", "typed", "typed"]);
});

test("[HOC-3] a direct connection's change reaches no editor before it is stored", async () => {
  await using site = await Site.open();
  const a = await site.server({ flushDelay: false });
  const ann = await site.editor(a).confirmed();
  const direct = await a.server.hocuspocus.openDirectConnection(NAME);
  const resume = a.link.pause();
  let isConfirmed = false;
  const change = direct.transact((doc) => doc.getText("text").insert(0, "direct"));
  void change.then(() => (isConfirmed = true));
  const late = site.editor(a);
  await eventually(() => direct.document?.getConnections().length === 2);
  await Promise.all([ann.ping(), late.ping()]);
  assert.deepEqual([isConfirmed, ann.text.length, late.text.length], [false, 0, 0]);
  resume();
  await change;
  assert.equal(await site.storedText(), "direct");
  await Promise.all([ann.shows("direct"), late.shows("direct"), direct.disconnect()]);
});

test("[HOC-3] an observer's change does not leave with the update that it observed", async () => {
  await using site = await Site.open();
  let resume: (() => void) | undefined;
  const a = await site.server({
    flushDelay: false,
    afterLoadDocument: async ({ document }) =>
      document.getText("text").observe(({ target }) => {
        if (resume !== undefined) return;
        resume = a.link.pause();
        target.insert(target.length, "!");
      }),
  });
  const [ann, bob] = [await site.editor(a).confirmed(), await site.editor(a).confirmed()];
  ann.type("hi");
  await eventually(() => resume !== undefined);
  await bob.ping();
  assert.deepEqual([bob.text.toJSON(), await site.storedText()], ["", "hi"]);
  resume?.();
  await bob.shows("hi!");
  assert.equal(await site.storedText(), "hi!");
});

test("[HOC-3] a change that the backend refuses is dropped, and editors reconnect", async () => {
  await using site = await Site.open();
  const a = await site.server();
  const ann = await site.editor(a, { doc: docWith("kept") }).confirmed();
  const direct = await a.server.hocuspocus.openDirectConnection(NAME);
  const heal = a.link.refuse("PERMISSION_DENIED");
  const change = direct.transact((doc) => doc.getText("text").insert(0, "refused"));
  await assert.rejects(change, { code: "PERMISSION_DENIED" });
  heal();
  await eventually(() => ann.closeReasons.length > 0);
  await ann.confirmed();
  // Closing the old connection must not unload the document that has replaced its own.
  await direct.disconnect();
  assert.equal(a.server.hocuspocus.documents.size, 1);
  ann.type("!");
  await ann.confirmed();
  assert.deepEqual([ann.text.toJSON(), await site.storedText()], ["kept!", "kept!"]);
});

test("[HOC-4] readers and updates without news store nothing", async () => {
  await using site = await Site.open();
  let updates = 0;
  const a = await site.server({
    onAuthenticate: async ({ token, connectionConfig }) =>
      void (connectionConfig.readOnly = token === "reader"),
    afterHandleMessage: async ({ update }) =>
      void (updates += +Buffer.from(update).includes("not ")),
  });
  const ann = await site.editor(a).confirmed();
  ann.type("abc");
  ann.text.delete(1, 1);
  await ann.confirmed();
  const cached = new Y.Doc();
  Y.applyUpdate(cached, Y.encodeStateAsUpdate(ann.doc));
  await site.editor(a, { doc: cached }).confirmed();
  const reader = await site.editor(a, { token: "reader" }).confirmed();
  reader.type("not allowed");
  site.editor(a, { token: "reader", doc: docWith("not offline either") });
  await eventually(() => updates >= 2);
  await reader.ping();
  assert.ok(reader.provider.hasUnsyncedChanges);
  assert.deepEqual([await site.storedText(), await site.position()], ["ac", 2]);
});

test("[HOC-6] [HOC-10] an update without its predecessor survives compaction", async () => {
  await using site = await Site.open();
  const source = docWith("first");
  const first = Y.encodeStateAsUpdate(source);
  const known = Y.encodeStateVector(source);
  source.getText("text").insert(5, " second");
  source.getText("text").delete(0, 1);
  const cached = new Y.Doc();
  Y.applyUpdate(cached, Y.encodeStateAsUpdate(source, known));
  const ann = await site.editor(await site.server(), { doc: cached }).confirmed();
  ann.doc.getMap("filler").set("large", "x".repeat(20_000));
  await ann.confirmed();
  ann.close();
  await eventually(async () => (await site.q.document(NAME).load()).updates.length === 0);
  const bob = await site.editor(await site.server()).confirmed();
  Y.applyUpdate(bob.doc, first);
  await bob.shows("irst second");
});

test("[HOC-10] a log that two servers write stays short, and loses nothing", async () => {
  await using site = await Site.open();
  const editors = [site.editor(await site.server()), site.editor(await site.server())];
  for (let round = 0; round < 4; round++) {
    await Promise.all(editors.map((editor) => editor.confirmed()));
    for (const editor of editors) for (let key = 0; key < 50; key++) editor.type("x".repeat(200));
  }
  await Promise.all(editors.map((editor) => editor.shows("x".repeat(80_000))));
  await eventually(async () => (await site.q.document(NAME).load()).updates.length < 200);
  assert.equal((await site.storedText()).length, 80_000);
});

for (const code of ["UNAVAILABLE", "QUOTA"] as const)
  test(`[HOC-11] after ${code}, typing is confirmed without a reconnect`, async () => {
    await using site = await Site.open();
    const a = await site.server();
    const ann = await site.editor(a).confirmed();
    const bob = await site.editor(await site.server()).confirmed();
    const heal = a.link.refuse(code);
    a.link.requests = 0;
    ann.type("one");
    ann.type(" two");
    await eventually(() => a.link.requests >= 2);
    assert.deepEqual([ann.provider.unsyncedChanges, bob.text.length], [2, 0]);
    heal();
    await Promise.all([ann.confirmed(), bob.shows("one two")]);
    assert.deepEqual(ann.closeReasons, []);
  });

test("[HOC-15] an old Hocuspocus and wrong options are refused", async () => {
  await using site = await Site.open();
  assert.throws(() => quorateExtension(site.q, { inital: 1 } as object), /has no option inital/);
  const extensions = [quorateExtension(site.q)];
  const server = new Server({ port: 0, quiet: true, stopOnSignals: false, extensions });
  const { hocuspocus: instance } = server;
  const { configuration } = instance;
  await instance.hooks("onConfigure", { instance, configuration, version: "3.4.4" });
  const refusal = { code: "CONFIG", message: /4\.8 or a later 4\.x, but found 3\.4\.4/ };
  await assert.rejects(server.listen(), refusal);
  await assert.rejects(instance.openDirectConnection(NAME), refusal);
  await server.destroy();
});

test("the editor that makes a server load a document receives its content once", async () => {
  await using site = await Site.open();
  const content = docWith("x".repeat(10_000));
  await site.q.document(NAME).append(Y.encodeStateAsUpdate(content));
  const a = await site.server();
  const ann = site.editor(a);
  let bytes = 0;
  ann.provider.on("message", ({ event }: { event: { data: ArrayBuffer } }) => {
    bytes += event.data.byteLength;
  });
  await ann.confirmed();
  a.server.hocuspocus.documents.get(NAME)?.flush();
  await ann.ping();
  assert.equal(Math.floor(bytes / 10_000), 1);
});
