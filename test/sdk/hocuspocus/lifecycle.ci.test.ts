/** Tests loading, unloading, deletion, cursors, versions and hostile input, with real servers. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { Socket } from "node:net";
import { test } from "node:test";
import { OutgoingMessage } from "@hocuspocus/server";
import * as fc from "fast-check";
import { WebSocket } from "ws";
import * as Y from "yjs";
import { otServer } from "../../../src/sdk/index.ts";
import { yjsDocument } from "../../../src/sdk/hocuspocus/index.ts";
import { docWith, eventually, NAME, Site, updateMessage } from "./editors.ts";

// Hocuspocus prints every error of a hook.
console.error = () => {};

const LONG = "0123456789".repeat(1_000);

test("[HOC-7] five editors that arrive during a failing, slow load all get the text", async () => {
  await using site = await Site.open();
  await site.q.document(NAME).append(Y.encodeStateAsUpdate(docWith(LONG)));
  const a = await site.server({}, { initial: () => docWith("empty") });
  a.link.refuse("UNAVAILABLE");
  const editors = [site.editor(a)];
  await eventually(() => a.link.requests > 0);
  const resume = a.link.pause();
  while (editors.length < 5) editors.push(site.editor(a));
  await eventually(() => editors.every(({ provider }) => provider.isAuthenticated));
  assert.ok(editors.every(({ provider }) => !provider.synced));
  resume();
  for (const editor of editors) assert.equal((await editor.confirmed()).textWhenSynced, LONG);
  assert.deepEqual([await site.storedText(), await site.position()], [LONG, 1]);
});

test("[HOC-7] a load that is refused, or whose later hook throws, leaves nothing", async () => {
  await using site = await Site.open();
  await site.q.document(NAME).append(Y.encodeStateAsUpdate(docWith(LONG)));
  let dropped: { isDestroyed: boolean } | undefined;
  const a = await site.server({
    afterLoadDocument: async ({ document }) => {
      if (dropped !== undefined) return;
      dropped = document;
      throw new Error("failed");
    },
  });
  const heal = a.link.refuse("PERMISSION_DENIED");
  const first = site.editor(a, { doc: docWith("other") });
  await eventually(() => first.isDenied);
  first.close();
  heal();
  const second = site.editor(a);
  await eventually(() => second.isDenied);
  assert.equal(dropped?.isDestroyed, true);
  assert.equal((await site.editor(a).confirmed()).textWhenSynced, LONG);
  assert.equal(await site.position(), 1);
});

test("[HOC-7] a document of another format is refused, and is not compacted away", async () => {
  await using site = await Site.open();
  const text = LONG.repeat(2);
  await otServer(site.q, NAME).open({ initial: text });
  const editor = site.editor(await site.server(), { doc: docWith("typed") });
  await eventually(() => editor.isDenied || editor.provider.synced);
  assert.equal(editor.isDenied, true);
  await assert.rejects(yjsDocument(site.q, NAME).saveVersion("v"), { code: "DAMAGED" });
  assert.equal((await otServer(site.q, NAME).open()).text, text);
});

test("[HOC-8] two servers that both build the first content store it once", async () => {
  await using site = await Site.open();
  let built = 0;
  const initial = async (): Promise<Y.Doc> => {
    built++;
    await eventually(() => built >= 2);
    return docWith("hello");
  };
  const servers = [await site.server({}, { initial }), await site.server({}, { initial })];
  const editors = await Promise.all(servers.map((server) => site.editor(server).confirmed()));
  for (const editor of editors) assert.equal(editor.textWhenSynced, "hello");
  assert.equal(await site.position(), 1);

  // A document that its users have emptied is not a new one.
  editors[0]?.text.delete(0, 5);
  await editors[0]?.confirmed();
  const later = await site.editor(await site.server({}, { initial })).confirmed();
  assert.deepEqual([later.textWhenSynced, built], ["", 2]);
});

test("[HOC-9] the last writer leaves during a save, and the next reader gets it all", async () => {
  await using site = await Site.open();
  const a = await site.server();
  const ann = await site.editor(a).confirmed();
  const resume = a.link.pause();
  ann.type("one");
  ann.type(" two");
  ann.close();
  await eventually(() => a.server.hocuspocus.getConnectionsCount() === 0);
  assert.equal(a.server.hocuspocus.documents.size, 1);
  const next = await site.editor(a).confirmed();
  resume();
  await next.shows("one two");
});

test("[HOC-9] shutting down waits for the saves of editors and of hooks", async () => {
  await using site = await Site.open();
  const a = await site.server({
    onDisconnect: async ({ document }) => {
      a.link.before = () => new Promise((resolve) => setTimeout(resolve, 20));
      const origin = { source: "local", skipStoreHooks: true };
      document.transact(() => document.getText("text").insert(3, " left"), origin);
    },
  });
  const ann = await site.editor(a).confirmed();
  const resume = a.link.pause();
  ann.type("one");
  await ann.ping();
  const destroyed = a.server.destroy();
  ann.close();
  resume();
  await destroyed;
  assert.equal(await site.storedText(), "one left");
});

test("[HOC-9] shutting down waits for an update, although an earlier edit has scheduled a store", async () => {
  await using site = await Site.open();
  let hasStored = false;
  const a = await site.server({
    ...{ debounce: 60_000, maxDebounce: 60_000 },
    afterStoreDocument: async () => void (hasStored = true),
  });
  const ann = await site.editor(a).confirmed();
  ann.type("one");
  await ann.confirmed();
  const resume = a.link.pause();
  ann.type(" two");
  await ann.ping();
  const stored = a.server.destroy().then(() => site.storedText());
  ann.close();
  // Hocuspocus begins to unload in a timer after that hook.
  await eventually(() => hasStored);
  await new Promise((resolve) => setTimeout(resolve, 20));
  resume();
  assert.equal(await stored, "one two");
});

test("[HOC-5] hostile input closes only its own connection, and is not stored", async () => {
  await using site = await Site.open();
  const a = await site.server({
    onAuthenticate: async ({ token }) => {
      if (token === "down") throw Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
      return { token };
    },
    beforeHandleMessage: async ({ context }) => {
      const { token } = context as { token: string };
      if (token === "code") throw Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
      // oxlint-disable-next-line prefer-promise-reject-errors
      if (token === "string") await Promise.reject("not an error");
    },
  });
  const [ann, bob] = [await site.editor(a).confirmed(), await site.editor(a).confirmed()];
  const open = async (): Promise<WebSocket> => {
    const socket = new WebSocket(a.url).on("error", () => {});
    await once(socket, "open");
    return socket;
  };

  const invalidUtf8 = [0x81, 0x82, 0, 0, 0, 0, 0xc3, 0x28];
  const reservedOpcode = [0x83, 0x80, 0, 0, 0, 0];
  for (const frame of [invalidUtf8, reservedOpcode]) {
    const socket = await open();
    (socket as unknown as { _socket: Socket })._socket.write(Buffer.from(frame));
    await once(socket, "close");
  }

  const whole = Y.encodeStateAsUpdate(docWith("hostile"));
  // This one decodes, but its item is its own left neighbour.
  const circular = Uint8Array.of(1, 1, 9, 0, 0x84, 9, 0, 1, 120, 0);
  const cut = Array.from(whole, (_, length) => whole.subarray(0, length));
  const invalid = [...[...cut, circular].map(updateMessage), updateMessage(whole).slice(0, -1)];
  const signIn = Buffer.concat([new OutgoingMessage(NAME).toUint8Array(), Buffer.of(2, 0, 0)]);
  const socket = await open();
  let closes = 0;
  socket.on("message", (data: Buffer) => void (closes += +(data[NAME.length + 1] === 7)));
  for (const [sent, message] of invalid.entries()) {
    socket.send(signIn);
    socket.send(message);
    while (closes === sent) await once(socket, "message");
  }

  // Each random message has a session of its own, so that the first error does not drop the rest.
  const bodies = await fc.sample(fc.uint8Array({ minLength: 3, maxLength: 40 }), {
    numRuns: 1_000,
    seed: 1,
  });
  for (const [at, body] of bodies.entries()) {
    const address = new OutgoingMessage(`${NAME}\0${at}`).toUint8Array();
    const kind = at % 2 === 0 ? [0, at % 3, body.length] : [at % 11];
    socket.send(Buffer.concat([address, Buffer.of(2, 0, 0)]));
    socket.send(Buffer.concat([address, Buffer.from(kind), body]));
    if (at % 20 > 0) continue;
    socket.ping();
    await once(socket, "pong");
  }
  socket.close();
  await once(socket, "close");

  const refused = ["down", "code", "string"].map((token) => site.editor(a, { token }));
  await eventually(() => refused.every((each) => each.isDenied || each.closeReasons.length > 0));
  ann.type("still");
  await bob.shows("still");
  bob.type(" here");
  await ann.shows("still here");
  assert.deepEqual([...ann.closeReasons, ...bob.closeReasons], []);
  assert.equal((await site.editor(await site.server()).confirmed()).textWhenSynced, "still here");
  assert.equal(await site.position(), 2);
});

test("[HOC-12] open, new and returning editors all show a restored version", async () => {
  await using site = await Site.open();
  const [a, b] = [await site.server(), await site.server()];
  const [ann, bob] = [await site.editor(a).confirmed(), await site.editor(b).confirmed()];
  const notes = yjsDocument(site.q, NAME);
  ann.type("one");
  await ann.confirmed();
  await notes.saveVersion("first");
  ann.type(" two");
  await ann.confirmed();
  await notes.saveVersion("second");
  const cached = new Y.Doc();
  Y.applyUpdate(cached, Y.encodeStateAsUpdate(ann.doc));

  assert.ok((await notes.restore("first")).ok);
  const others = [site.editor(b), site.editor(a, { doc: cached })];
  for (const editor of [ann, bob, ...others]) await (await editor.confirmed()).shows("one");
  assert.equal((await notes.readVersion("second"))?.getText("text").toJSON(), "one two");

  // Restoring forwards inserts text. Two requests at once must not insert it twice.
  await Promise.all([notes.restore("second"), yjsDocument(a.link.q, NAME).restore("second")]);
  assert.equal(await site.storedText(), "one two");
  await bob.shows("one two");
  const missing = await notes.restore("third");
  assert.equal(missing.ok || missing.reason, "not-found");
});

test("[HOC-16] edits and restores around emoji leave equal, well-formed texts", async () => {
  await using site = await Site.open();
  const ann = await site.editor(await site.server()).confirmed();
  const bob = await site.editor(await site.server()).confirmed();
  const notes = yjsDocument(site.q, NAME);
  ann.type("\u{1F680}");
  await ann.confirmed();
  await notes.saveVersion("rocket");
  ann.text.insert(0, "\u{1F600}");
  await bob.shows("\u{1F600}\u{1F680}");
  await notes.saveVersion("both");
  await notes.restore("rocket");
  await bob.shows("\u{1F680}");
  for (let offset = 0; offset < 4; offset++) {
    await notes.restore("both");
    await Promise.all([ann.shows("\u{1F600}\u{1F680}"), bob.shows("\u{1F600}\u{1F680}")]);
    await converged();
    ann.text.insert(offset, "\u{1F601}");
    bob.text.delete(3 - offset, 1);
    assert.doesNotMatch(await converged(), /\p{Surrogate}/u);
  }
  await notes.restore("both");
  assert.equal(await converged(), "\u{1F600}\u{1F680}");

  async function converged(): Promise<string> {
    await Promise.all([ann.confirmed(), bob.confirmed()]);
    const stored = await notes.read();
    for (const { doc } of [ann, bob])
      await eventually(() => Y.equalSnapshots(Y.snapshot(doc), Y.snapshot(stored)));
    const text = stored.getText("text").toJSON();
    assert.deepEqual([ann.text.toJSON(), bob.text.toJSON()], [text, text]);
    return text;
  }
});

test("[HOC-13] cursors cross servers, are not stored, and go with their editor", async () => {
  await using site = await Site.open();
  const [a, b] = [await site.server(), await site.server()];
  const ann = await site.editor(a).confirmed();
  ann.provider.setAwarenessField("user", "ann");
  const bob = await site.editor(b).confirmed();
  bob.provider.setAwarenessField("user", "bob");
  await eventually(() => ann.users() === "ann,bob" && bob.users() === "ann,bob");
  await site.editor(a).confirmed();
  ann.provider.setAwarenessField("user", "anna");
  await eventually(() => bob.users() === "anna,bob");
  ann.provider.configuration.websocketProvider.disconnect();
  await eventually(() => bob.users() === "bob");
  assert.equal(await site.position(), 0);
});

test("[HOC-14] deleting a document closes its connections, and it stays deleted", async () => {
  await using site = await Site.open();
  const [a, b] = [await site.server(), await site.server()];
  const ann = await site.editor(a, { doc: docWith("secret") }).confirmed();
  const bob = await site.editor(b).confirmed();
  const direct = await b.server.hocuspocus.openDirectConnection(NAME);
  const resume = a.link.pause();
  ann.type(" in flight");
  await ann.ping();
  await site.q.document(NAME).delete();
  resume();
  for (const editor of [ann, bob]) await eventually(() => editor.closeReasons.includes("deleted"));
  const change = direct.transact((doc) => doc.getText("text").insert(0, "stale"));
  await assert.rejects(change, { code: "CANCELLED", outcome: "definite" });
  assert.equal((await site.editor(b).confirmed()).textWhenSynced, "");
  assert.equal(await site.storedText(), "");
});
