/**
 * Builds snapshots and versions from the stored log.
 *
 * Invariants:
 * - I1 A snapshot replaces exactly the snapshot and the entries from which it was built, in one
 *   transaction. If another process has replaced them or deleted the document, nothing changes.
 * - I2 The transaction that removes a record also removes the pages of its blob.
 */
import { text } from "../../../base/bytes.ts";
import {
  formatValue,
  requireCallback,
  requireCallOptions,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue, TxnOperation } from "../../../contract/requests.ts";
import { isByteArray } from "../../../structures/arguments.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { isReadable, type Listed, listItems } from "../../kit/object/list.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { type Deleted, deleteResult, notFound } from "../../kit/object/results.ts";
import { deletePages, readBlob, requireSize, withBlob } from "./blobs.ts";
import type * as api from "./handle.ts";
import * as layout from "./layout.ts";
import * as procedures from "./procedures.ts";
import { type Log, orDeleted, readLog, rereading } from "./read.ts";
import { commit, equals, keyOf } from "./requests.ts";

/** Each large entry takes one of the 128 operations that a transaction may have on etcd. */
const BLOBS_PER_COMPACTION = 100;
const NAME_LENGTH_MAX = 200;
const EXAMPLE = "({ snapshot, updates }) => bytes";
const DELETED = { ok: false, reason: "deleted", why: "was deleted" } as const;

async function build(on: PrimitiveObject, how: api.Build, { loaded }: Log): Promise<Uint8Array> {
  const bytes: unknown = await how(loaded);
  if (!isByteArray(bytes))
    throw on.invalid(`the callback returned ${formatValue(bytes)}`, "Return a Uint8Array.");
  requireSize(on, "what the callback returned", bytes.length);
  // The upload takes several round trips, during which the caller could change its array.
  return new Uint8Array(bytes);
}

export async function compact(
  on: PrimitiveObject,
  how: api.Build,
  options: CallOptions = {},
): Promise<api.Compacted> {
  requireCallback(on.object, how, EXAMPLE);
  requireCallOptions(on.object, options, {});
  const log = await readLog(on, options, { blobsMax: BLOBS_PER_COMPACTION });
  const { position } = log.loaded;
  if (position === 0) return notFound(on.object);
  if (position === log.snapshot?.position) return { ok: true, position, duplicate: true };
  const upload = { bytes: await build(on, how, log), isSnapshot: true };
  const replace = (blob: layout.Blob): Promise<api.Compacted> => replaceLog(on, log, blob, options);
  const storing = withBlob(on, upload, options, replace, ({ ok }) => ok);
  return await orDeleted(on, log.generation, options, storing, () => DELETED);
}

async function replaceLog(
  on: PrimitiveObject,
  { generation, snapshot, snapshotRevision, tail, loaded: { position } }: Log,
  blob: layout.Blob,
  call: CallOptions,
): Promise<api.Compacted> {
  const [upload, key] = [layout.uploadPart(blob.id), keyOf(on, layout.SNAPSHOT)];
  const logBytes = (snapshot?.logBytes ?? 0) + tail.bytes;
  const entries = {
    key: keyOf(on, layout.ENTRIES),
    end: keyOf(on, layout.entryPart(position + 1)),
  };
  const compare = [
    equals(on, layout.DELETIONS, { kind: "version", value: generation - 1 }),
    equals(on, layout.SNAPSHOT, { kind: "mod", value: snapshotRevision }),
    equals(on, upload, { kind: "value", value: layout.completeUpload(blob) }),
    // If the store has lost entries since they were read, others may be at their positions.
    equals(on, layout.entryPart(position), { kind: "mod", value: tail.lastRevision }),
  ];
  const success: TxnOperation[] = [
    { kind: "deleteRange", ...entries },
    { kind: "deleteRange", key: keyOf(on, upload) },
    ...[...tail.blobs, ...(snapshot ? [snapshot.blob] : [])].map((old) => deletePages(on, old)),
    { kind: "put", key, value: layout.snapshotRecord.encode({ position, logBytes, blob }) },
  ];
  const failure = [keyOf(on, layout.DELETIONS), key, keyOf(on, layout.entryPart(position))].map(
    (k) => ({ kind: "range", key: k }) as const,
  );
  const { succeeded, responses } = await commit(on, { compare, success, failure }, call);
  if (succeeded) return { ok: true, position, duplicate: false };
  const [deletions, now, last] = responses.map((each) => ("kvs" in each ? each.kvs[0] : undefined));
  if (layout.generationOf(deletions) !== generation) return DELETED;
  if ((now?.modRevision ?? 0) !== snapshotRevision)
    return { ok: false, reason: "conflict", why: "another process has compacted it" };
  if (last?.modRevision === tail.lastRevision) throw procedures.uploadEnded(on.object);
  return { ok: false, reason: "conflict", why: "the store has lost updates that it had read" };
}

function versionPart(on: PrimitiveObject, name: unknown): string {
  const isText = typeof name === "string" && !/\p{Surrogate}/u.test(name);
  if (isText && name !== "" && name.length <= NAME_LENGTH_MAX) return layout.VERSIONS + name;
  const remedy = `Give well-formed text of 1 to ${NAME_LENGTH_MAX} characters.`;
  throw on.invalid("was given an invalid name of a version", remedy);
}

function describe(name: string, { position, savedMs, blob }: layout.Version): api.DocumentVersion {
  return { name, position, savedAt: dateOf(savedMs), sizeBytes: blob.bytes };
}

export async function saveVersion(
  on: PrimitiveObject,
  name: string,
  how: api.Build,
  options: CallOptions = {},
): Promise<api.VersionSaved> {
  versionPart(on, name);
  requireCallback(on.object, how, EXAMPLE);
  requireCallOptions(on.object, options, {});
  const log = await readLog(on, options);
  const { generation, position } = log.loaded;
  if (position === 0) return notFound(on.object);
  const save = async (blob: layout.Blob): Promise<api.VersionSaved> => {
    const args = { prefix: on.prefix, name, generation, position, blob };
    const savedMs = await on.run(procedures.saveVersion, args, options);
    if (savedMs === "deleted") return DELETED;
    if (savedMs === "exists") return { ok: false, reason: savedMs, why: `has a version ${name}` };
    return { ok: true, ...describe(name, { position, savedMs, blob }) };
  };
  const upload = { bytes: await build(on, how, log) };
  const storing = withBlob(on, upload, options, save, ({ ok }) => ok);
  return await orDeleted(on, log.generation, options, storing, () => DELETED);
}

export async function* listVersions(
  on: PrimitiveObject,
  options: api.VersionsOptions = {},
): AsyncGenerator<Listed<api.DocumentVersion>, void> {
  requireCallOptions(on.object, options, { limit: true, after: true });
  const { length } = keyOf(on, layout.VERSIONS);
  const itemOf = (kv: KeyValue) =>
    isReadable(on, layout.versionRecord, kv) ? { state: "saved", kv } : undefined;
  const source = {
    states: [],
    part: layout.VERSIONS,
    read: (kvs: readonly KeyValue[]) => kvs.map(itemOf),
  };
  for await (const { kv, cursor } of listItems(on, options, source)) {
    const name = text(kv.key.slice(length) as typeof kv.key);
    yield { ...describe(name, layout.versionRecord.decode(kv)), cursor };
  }
}

export function loadVersion(
  on: PrimitiveObject,
  name: string,
  options: CallOptions = {},
): Promise<api.LoadedVersion | undefined> {
  return rereading(async () => {
    const { kv, revision } = await on.read(on.key(versionPart(on, name)), options);
    if (kv === undefined) return undefined;
    const version = layout.versionRecord.decode(kv);
    const bytes = await readBlob(on, version.blob, revision, options);
    return { ...describe(name, version), bytes };
  });
}

export async function deleteVersion(
  on: PrimitiveObject,
  name: string,
  options: CallOptions = {},
): Promise<Deleted> {
  const part = versionPart(on, name);
  const { kv } = await on.read(on.key(part), options);
  if (kv === undefined) return notFound(`version ${name}`);
  const blob = layout.versionRecord.read(kv)?.blob;
  // If the record has changed, another process has deleted this version in between.
  const compare = [equals(on, part, { kind: "mod", value: kv.modRevision })];
  const success: TxnOperation[] = [{ kind: "deleteRange", key: kv.key }];
  if (blob !== undefined) success.push(deletePages(on, blob));
  const { succeeded } = await commit(on, { compare, success }, options);
  return deleteResult(`version ${name}`, succeeded);
}
