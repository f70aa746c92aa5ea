/**
 * A document: a durable, ordered log of binary updates, with a snapshot and named versions. It does
 * not know the format of the updates. Merging them is left to a library such as Yjs.
 */
import { EMPTY } from "../../../base/bytes.ts";
import { plural } from "../../../base/plural.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import { keepingAlive } from "../../kit/object/follow.ts";
import { latestOf } from "../../kit/object/latest.ts";
import type { Name } from "../../kit/values/name.ts";
import { objectOf, type PrimitiveObject } from "../../kit/object/object.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { announce, followAnnouncements } from "./announcements.ts";
import { appendUpdates, requireWhole } from "./append.ts";
import type { DocumentExplanation, DocumentHandle } from "./handle.ts";
import * as layout from "./layout.ts";
import { followLog, readLog, readState } from "./read.ts";
import { commit, keyOf, rangeOf } from "./requests.ts";
import { compact, deleteVersion, listVersions, loadVersion, saveVersion } from "./snapshots.ts";

/** Returns a handle for the document `name`, without I/O. Throws INVALID for an invalid name. */
export function document(on: OnCommitment, name: Name): DocumentHandle {
  const object = objectOf(on, layout.DOCUMENT, name);
  const { layer } = object;
  return {
    name: object.name,
    append: (update, options) => appendUpdates(object, update, options),
    load: async (options = {}) => {
      requireCallOptions(object.object, options, {});
      return (await readLog(object, options)).loaded;
    },
    async *follow(options = {}) {
      requireCallOptions(object.object, options, { from: true });
      const { from, ...call } = options;
      if (from !== undefined) {
        if (typeof from !== "object")
          throw object.invalidValue("from", from, "Give the result of load().");
        requireWhole(object, "from.generation", from?.generation);
        requireWhole(object, "from.position", from.position);
      }
      yield* keepingAlive(layer, followLog(object, from, call));
    },
    compact: (build, options) => compact(object, build, options),
    saveVersion: (name, build, options) => saveVersion(object, name, build, options),
    versions: (options) => listVersions(object, options),
    loadVersion: (name, options) => loadVersion(object, name, options),
    deleteVersion: (name, options) => deleteVersion(object, name, options),
    announce: (id, value, options) => announce(object, id, value, options),
    async *announcements(options = {}) {
      requireCallOptions(object.object, options, {});
      const latest = latestOf(layer, options, (call) => followAnnouncements(object, call));
      yield* keepingAlive(layer, latest);
    },
    delete: (options) => deleteDocument(object, options),
    explain: (options) => explain(object, options),
    watch: (options) => watchExplanation(object, options, () => explain(object, options)),
  };
}

/** It reads no record, so it also deletes a document that cannot be read. */
async function deleteDocument(on: PrimitiveObject, options: CallOptions = {}): Promise<Deleted> {
  requireCallOptions(on.object, options, {});
  const content = { key: keyOf(on, layout.ENTRIES), end: keyOf(on, layout.WRITERS) };
  const isEmpty = { ...content, result: "equal", target: { kind: "version", value: 0 } } as const;
  const failure = [
    { kind: "deleteRange", ...content },
    { kind: "put", key: keyOf(on, layout.DELETIONS), value: EMPTY },
  ] as const;
  const { succeeded } = await commit(on, { compare: [isEmpty], failure }, options);
  return deleteResult(on.object, !succeeded);
}

async function explain(
  on: PrimitiveObject,
  options: CallOptions = {},
): Promise<DocumentExplanation> {
  requireCallOptions(on.object, options, {});
  const counted = { ...rangeOf(on, layout.VERSIONS), countOnly: true };
  const { generation, head, snapshot, count: versions } = await readState(on, counted, options);
  const { position } = head;
  const snapshotBytes = snapshot?.blob.bytes ?? 0;
  const sizeBytes = snapshotBytes + Math.max(0, head.logBytes - (snapshot?.logBytes ?? 0));
  const updatesSinceSnapshot = Math.max(0, position - (snapshot?.position ?? 0));
  const facts = joinFacts(
    plural(sizeBytes, "byte"),
    `${plural(updatesSinceSnapshot, "update")} ${snapshot ? "since the" : "and no"} snapshot`,
    versions > 0 && plural(versions, "version"),
  );
  const shared = explanationOf("document", on, position === 0 ? "empty" : facts);
  const sizes = { sizeBytes, snapshotBytes, updatesSinceSnapshot };
  return { ...shared, generation, position, ...sizes, versions };
}
