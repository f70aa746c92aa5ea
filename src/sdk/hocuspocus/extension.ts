/**
 * The Hocuspocus extension. It ties a `Replica` to each document that Hocuspocus loads.
 *
 * Invariants:
 * - I1 No editor is synchronised before the load has succeeded. A failed load stores nothing.
 * - I2 The first content is stored once, before any editor sees it.
 * - I3 A document is not unloaded while it has a change that is not stored.
 * - I4 This folder imports only values that Hocuspocus 3 exports too, so the version check can run.
 */
import {
  type Document,
  type Extension,
  Hocuspocus,
  type onLoadDocumentPayload,
} from "@hocuspocus/server";
import * as Y from "yjs";
import { fail, type QuorateError } from "../../base/errors.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import type { LoadedDocument } from "../../mechanisms/convergence/document/handle.ts";
import { CallTime } from "../../mechanisms/kit/object/call-time.ts";
import { requireConnection } from "../../mechanisms/kit/object/object.ts";
import { retryWhileWaiting } from "../../mechanisms/kit/object/retry-waiting.ts";
import { isByteArray } from "../../structures/arguments.ts";
import type { Quorate } from "../quorate.ts";
import { Cursors } from "./cursors.ts";
import { disconnect, Editor } from "./editor.ts";
import { Replica } from "./replica.ts";
import { isUpdate } from "./updates.ts";
import type { Log } from "./writer.ts";
import { documentObject } from "./yjs-document.ts";

type Content = Y.Doc | Uint8Array | null | undefined;

export interface ExtensionOptions {
  /**
   * Returns the first content of a document that does not exist yet, as a `Y.Doc` or a Yjs update.
   * Several servers may call it at once, and only one result is stored. Default: no content.
   */
  readonly initial?:
    | ((name: string, data: onLoadDocumentPayload) => Content | Promise<Content>)
    | undefined;
}

const OBJECT = "quorate/hocuspocus";
const replicas = new WeakMap<Document, Replica>();

/**
 * Returns an extension that replaces the database and Redis extensions of Hocuspocus 4.8 or later.
 * It stores the Hocuspocus document `name` in `q.document(name)`.
 *
 * Guarantee: an update is stored before it is confirmed or passed on. During an outage nothing is
 * confirmed, and the waiting updates are stored afterwards.
 *
 * Cost: one round trip and one flush, shared by the updates that arrive during the previous one.
 */
export function quorateExtension(q: Quorate, options: ExtensionOptions = {}): Extension {
  requireConnection(OBJECT, q);
  requireOptions(options);
  confirmDirectChanges();
  let version = "unknown";
  const changesStored = async ({ document }: { document: Document }): Promise<void> =>
    await replicas.get(document)?.changesStored();
  return {
    extensionName: "Quorate",
    // Run first, so that the other hooks see the loaded document, and save only what is stored.
    priority: Number.MAX_SAFE_INTEGER,
    // Nothing awaits this hook, so an error would be an unhandled rejection.
    onConfigure: async (data) => void (version = data.version),
    onListen: async () => requireVersion(version),
    onLoadDocument: async (data) => {
      try {
        requireVersion(version);
        await open(q, options, data);
      } catch (error) {
        // Hocuspocus tells the editor the error's `reason`, and "permission-denied" if it has none.
        const thrown = Object(error) as object;
        if (!("reason" in thrown)) Reflect.set(thrown, "reason", "load-failed");
        throw error;
      }
    },
    afterLoadDocument: changesStored,
    onStoreDocument: changesStored,
    beforeUnloadDocument: async ({ instance, document }) => {
      await replicas
        .get(document)
        ?.allStored()
        .catch(() => {});
      // Hocuspocus unloads by name, which would remove the successor of an abandoned document. It
      // does not log an error without a message.
      if (instance.documents.get(document.name) !== document) throw new Error();
    },
  };
}

async function open(
  q: Quorate,
  options: ExtensionOptions,
  data: onLoadDocumentPayload,
): Promise<void> {
  const { instance, document, documentName: name } = data;
  const stored = { on: documentObject(q, name), handle: q.document(name) };
  const loaded = await load(stored, options, data);
  const replica = new Replica({ ...stored, generation: loaded.generation }, document, loaded);
  replicas.set(document, replica);
  void new Cursors(replica).follow();
  // If a later hook fails, Hocuspocus may drop the document without destroying it.
  instance.loadingDocuments.get(name)?.catch(() => document.destroy());

  const evictSoon = (): void => queueMicrotask(() => evict(instance, replica));
  onAbort(replica.abandoned, evictSoon);
  const addConnection = document.addConnection.bind(document);
  // No hook runs between the creation of a connection and its first message.
  document.addConnection = (connection) => {
    void new Editor(replica, connection);
    if (replica.unloaded.aborted) evictSoon();
    return addConnection(connection);
  };
}

/** Loads a document and creates its first content. Waits out an outage as long as an editor would. */
async function load(
  { on, handle }: Omit<Log, "generation">,
  { initial }: ExtensionOptions,
  data: onLoadDocumentPayload,
): Promise<LoadedDocument> {
  const time = new CallTime(on.layer.clock, {}, data.instance.configuration.timeout);
  const loaded = await retryWhileWaiting(on, time, undefined, () => handle.load());
  if (loaded.position > 0) return loaded;
  const content = await initial?.(data.documentName, data);
  if (content === undefined || content === null) return loaded;
  const update: unknown = content instanceof Y.Doc ? Y.encodeStateAsUpdate(content) : content;
  if (!isByteArray(update) || !isUpdate(update))
    throw on.invalid(
      "initial returned neither a Y.Doc nor a Yjs update",
      "Return a Y.Doc or the result of Y.encodeStateAsUpdate, and load only one copy of Yjs.",
    );
  return await retryWhileWaiting(on, time, undefined, async () => {
    await handle.append(update, { ifPosition: 0 });
    return await handle.load();
  });
}

/** Closes the connections of a document and unloads it, even if direct connections are open. */
function evict(instance: Hocuspocus, { document, abandoned }: Replica): void {
  for (const connection of document.getConnections()) disconnect(connection, abandoned.reason);
  if (instance.documents.get(document.name) !== document) return;
  instance.documents.delete(document.name);
  document.destroy();
  // A save that is scheduled under this name would keep the successor from unloading.
  void instance.debouncer.executeNow(`onStoreDocument-${document.name}`);
  instance.hooks("afterUnloadDocument", { instance, documentName: document.name }).catch(() => {});
}

let confirmsDirectChanges = false;

/**
 * Makes `transact` of a direct connection wait until its change is stored. No hook sees these
 * connections, and a program can open one before `onConfigure` runs, so this changes the prototype.
 * Documents of servers without the extension behave as before.
 */
function confirmDirectChanges(): void {
  if (confirmsDirectChanges) return;
  confirmsDirectChanges = true;
  const original = Reflect.get(Hocuspocus.prototype, "openDirectConnection");
  Hocuspocus.prototype.openDirectConnection = async function (...args) {
    const connection = await original.apply(this, args);
    const replica = connection.document === null ? undefined : replicas.get(connection.document);
    if (replica === undefined) return connection;
    if (replica.unloaded.aborted) {
      evict(this, replica);
      return await this.openDirectConnection(...args);
    }
    const transact = connection.transact.bind(connection);
    connection.transact = async (change) => {
      replica.abandoned.throwIfAborted();
      await transact(change);
      await replica.changesStored();
    };
    return connection;
  };
}

function requireVersion(version: string): void {
  if (/^4\.([89]|\d\d+)\./.test(version)) return;
  throw configError(
    `needs @hocuspocus/server 4.8 or a later 4.x, but found ${version}. Versions that do not await beforeSync confirm an update before it is stored`,
    "Run npm install @hocuspocus/server@4.",
  );
}

function requireOptions(options: ExtensionOptions): void {
  const { initial, ...others } = Object(options) as ExtensionOptions;
  const [unknown] = Object.keys(others);
  if (unknown === undefined && (initial === undefined || typeof initial === "function")) return;
  const what = unknown === undefined ? "initial is not a function" : `has no option ${unknown}`;
  const remedy = "The only option is initial: (name) => Y.Doc.";
  throw fail("INVALID", { object: OBJECT, what, remedy });
}

function configError(what: string, remedy: string): QuorateError {
  return fail("CONFIG", { object: OBJECT, what, remedy });
}
