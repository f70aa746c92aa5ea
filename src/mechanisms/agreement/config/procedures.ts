/**
 * The config's stored records, and the procedure that writes a new version.
 *
 * Invariants:
 * - I1 A version's revision is the store's revision of its write. So revisions never repeat, and a
 *   deleted config needs to leave no key behind.
 * - I2 The current record lists exactly the past versions that are stored, newest first.
 * - I3 A past version never changes.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { byPrefix, procedure } from "../../kit/records/procedure.ts";
import { record, type StoredRecord } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

/** The number of versions that are kept, including the current one. */
export const VERSIONS_MAX = 50;
/** One write stores two values, and must fit into one request to etcd. */
export const VALUE_BYTES_MAX = 262_144;

/** The history of a larger config could use up the reserve that workers need. */
const SMALL_BYTES = 4_096;

export interface Version {
  readonly value: unknown;
  readonly by: string;
  readonly atMs: number;
  /** The revision whose value this version restored. */
  readonly restores?: number | undefined;
}

const VERSION = {
  value: is.json,
  by: is.shortText,
  atMs: is.instantMs,
  restores: is.optional(is.positive),
};

export const pastVersion: StoredRecord<Version> = record("config", is.shape(VERSION));

export const currentVersion = record(
  "config",
  is.shape({ ...VERSION, past: is.list(is.positive, VERSIONS_MAX - 1) }),
);

export const currentKey = (prefix: string): Bytes => `${prefix}current` as Bytes;
export const pastKey = (prefix: string, revision: number): Bytes =>
  `${prefix}past/${revision}` as Bytes;

export type WriteReply =
  | { readonly is: "written"; readonly revision: number }
  /** `value` is absent if nothing is stored. */
  | { readonly is: "conflict"; readonly revision: number; readonly value?: unknown }
  /** The version in `restores` is no longer kept. */
  | { readonly is: "not-found" };

/** Makes `value` the current version. Cost: reads one key, and writes at most three. */
export const write = procedure(
  "agreement/config/write@1",
  is.shape({
    prefix: is.prefix,
    value: is.json,
    by: is.shortText,
    restores: is.optional(is.positive),
    ifRevision: is.optional(is.count),
  }),
  (tx, { prefix, value, by, restores, ifRevision }): WriteReply => {
    // Taken first, so that even a refused call shares no commit with an earlier write. In a shared
    // commit on etcd, it would not know the revision of that write.
    const { commitRevision } = tx;
    const bytes = requireSize(value);
    const kv = tx.get(currentKey(prefix));
    const current = kv && currentVersion.decode(kv);
    const revision = kv?.modRevision ?? 0;
    const past = current === undefined ? [] : [revision, ...current.past];
    if (restores !== undefined && !past.includes(restores)) return { is: "not-found" };
    if (ifRevision !== undefined && ifRevision !== revision)
      return { is: "conflict", revision, value: current?.value };
    if (current !== undefined) {
      // A full store must not keep an operator from turning a feature off.
      if (Math.max(bytes, kv?.value.length ?? 0) <= SMALL_BYTES) tx.useReserve("work");
      const { past: _, ...replaced } = current;
      tx.put(pastKey(prefix, revision), pastVersion.encode(replaced));
    }
    for (const oldest of past.splice(VERSIONS_MAX - 1)) tx.delete(pastKey(prefix, oldest));
    tx.put(currentKey(prefix), currentVersion.encode({ value, by, atMs: tx.now, restores, past }));
    return { is: "written", revision: commitRevision };
  },
  byPrefix,
);

/** Returns the size of the JSON of `value`. Throws TOO_LARGE (definite) above `VALUE_BYTES_MAX`. */
function requireSize(value: unknown): number {
  const { length } = utf8(JSON.stringify(value));
  if (length <= VALUE_BYTES_MAX) return length;
  throw fail("TOO_LARGE", {
    object: "config",
    what: `the value has ${length} bytes, and the limit is ${VALUE_BYTES_MAX}`,
    remedy: "Split it into several configs, or store it elsewhere and keep a reference here.",
  });
}
