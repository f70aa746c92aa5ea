/** Reads, edits, versions and restores a stored Yjs document, in any process and without a server. */
import * as Y from "yjs";
import { requireCallback, requireCallOptions } from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { AppendOptions, VersionSaved } from "../../mechanisms/convergence/document/handle.ts";
import { warn } from "../../mechanisms/kit/object/warn.ts";
import type { Name } from "../../mechanisms/kit/values/name.ts";
import {
  objectOf,
  type PrimitiveObject,
  type Refused,
} from "../../mechanisms/kit/object/object.ts";
import { notFound } from "../../mechanisms/kit/object/results.ts";
import type { Quorate } from "../quorate.ts";
import { restoringUpdate } from "./restore.ts";
import { applyLog, mergeLog } from "./updates.ts";

export type Edited = { readonly ok: true } | Refused<"not-found" | "deleted">;

/** To list or delete versions, or to delete the document, use `q.document(name)`. */
export interface YjsDocument {
  /**
   * Returns a copy with every confirmed edit, which is empty if there is no such document. Changing
   * it stores nothing. Cost: one load.
   */
  read(options?: CallOptions): Promise<Y.Doc>;
  /**
   * Passes a copy to `change`, and stores what that changed in one step, or nothing if it throws.
   * Edits that others make meanwhile are merged with it. It never creates the document.
   *
   * After an indefinite error, a second call may make the change twice. Cost: a load and an append.
   */
  edit(change: (doc: Y.Doc) => unknown, options?: CallOptions): Promise<Edited>;
  /** Keeps a full copy of the stored document under a name that is not in use. */
  saveVersion(name: string, options?: CallOptions): Promise<VersionSaved>;
  /** Returns a copy of a version, or undefined if there is none of this name. */
  readVersion(name: string, options?: CallOptions): Promise<Y.Doc | undefined>;
  /**
   * Appends a change that makes the content equal to a version. Every editor receives it like any
   * other edit. Edits that were not stored yet are merged with it, and all versions stay.
   *
   * After an indefinite error it is safe to call it again. Cost: a lock, two loads and an append.
   */
  restore(name: string, options?: CallOptions): Promise<Edited>;
}

/** Returns a handle for the Yjs document in `q.document(name)`, without I/O. */
export function yjsDocument(q: Quorate, name: Name): YjsDocument {
  const on = documentObject(q, name);
  const handle = q.document(name);
  // Two restores at once would both insert the old content. A condition on the position would
  // prevent that too, but would never succeed while people type.
  const restoreLock = q.lock(`document-restore/${on.name}`);
  const onError = (error: unknown): void => warn(on, "skipped an unreadable update", error);
  const append = async (updates: Uint8Array[], options: AppendOptions): Promise<Edited> => {
    if (updates.length === 0) return { ok: true };
    const appended = await handle.append(updates, options);
    return appended.ok ? { ok: true } : { ok: false, reason: "deleted", why: appended.why };
  };
  const restore = async (versionName: string, call: CallOptions): Promise<Edited> => {
    // In this order, the version is an earlier state of `loaded`, or belongs to a later generation.
    let loaded = await handle.load(call);
    const version = await handle.loadVersion(versionName, call);
    if (version === undefined) return notFound(`version ${versionName}`);
    const { generation } = loaded;
    if (version.position > loaded.position) loaded = await handle.load(call);
    const update = restoringUpdate(version.bytes, mergeLog(on.object, loaded, onError));
    return await append(update === undefined ? [] : [update], { ...call, generation });
  };
  return {
    read: async (options) => applyLog(on.object, new Y.Doc(), await handle.load(options), onError),
    edit: async (change, options) => {
      requireCallback(on.object, change, '(doc) => doc.getText("text").insert(0, "new")');
      const loaded = await handle.load(options);
      // The first update would keep the servers from calling `initial`.
      if (loaded.position === 0) return notFound(on.object);
      const doc = applyLog(on.object, new Y.Doc(), loaded, onError);
      const updates: Uint8Array[] = [];
      doc.on("update", (update) => void updates.push(update));
      await change(doc);
      return await append(updates, { ...options, generation: loaded.generation });
    },
    saveVersion: (version, options) =>
      handle.saveVersion(version, (log) => mergeLog(on.object, log, onError), options),
    readVersion: async (version, options) => {
      const snapshot = await handle.loadVersion(version, options);
      return snapshot && applyLog(on.object, new Y.Doc(), { snapshot, updates: [] }, onError);
    },
    restore: async (version, options = {}) => {
      requireCallOptions(on.object, options, {});
      const { timeoutMs = 10_000 } = options;
      await using held = await restoreLock.acquire({ ...options, timeoutMs });
      const { signal, stop } = on.layer.anySignal([held.signal, options.signal]);
      return await restore(version, { signal, timeoutMs: options.timeoutMs }).finally(stop);
    },
  };
}

/** Names a document in errors and warnings. */
export function documentObject(q: Quorate, name: Name): PrimitiveObject {
  return objectOf(q, { name: "document", requires: {} }, name);
}
