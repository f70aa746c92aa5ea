/** Reads the keys of a `once` object. It writes nothing. */
import { after, type Bytes, text } from "../../../base/bytes.ts";
import { plural } from "../../../base/plural.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { boundedKey } from "../../kit/values/bounded-key.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { Match } from "../../kit/methods/descriptor.ts";
import { type Explanation, explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import { isReadable, type Listed, listItems, type ListOptions } from "../../kit/object/list.ts";
import { isPart, prefixEnd } from "../../kit/values/name.ts";
import { type PrimitiveObject, withObjectName } from "../../kit/object/object.ts";
import { withRefusals } from "../../kit/object/sql-transaction.ts";
import {
  COUNTERS,
  deleteTimeOf,
  effectKeyOf,
  etagOf,
  INDEX,
  type OnceState,
  onceState,
} from "./layout.ts";

/** The current state of one key. */
export interface OnceRecord {
  readonly key: string;
  readonly state: "running" | "unknown" | "done";
  readonly attempt: number;
  readonly effectKey: string;
  /** Pass it as `ifMatch`. It changes with each attempt, and when the key is done or resolved. */
  readonly etag: string;
  /** The deadline of the claim. Absent once the key is done. */
  readonly claimExpiresAt?: Date | undefined;
  /** When the record expires. Absent if an unknown outcome would keep it until `resolve`. */
  readonly deleteAt?: Date | undefined;
  readonly result?: unknown;
  /** What the work threw, or why its result was not stored. */
  readonly error?: string | undefined;
}

export interface OnceExplanation extends Explanation<"once", never, never> {
  /** The number of stored keys. Use `list` to read them. */
  readonly keys: number;
  /**
   * The number of keys that wait for `resolve`, among the first 1,000 unfinished keys with
   * `onUnknown: "hold"`. If there are more, `summary` says "at least".
   */
  readonly unknown: number;
  /** The first 20 of these keys. */
  readonly unknownKeys: readonly string[];
}

/** Pages are small, because each record can hold a large result. */
const LIST_PAGE_SIZE = 32;
const HELD_MAX = 1_000;
const NAMED_MAX = 20;

export async function explain(
  on: PrimitiveObject,
  options: CallOptions = {},
): Promise<OnceExplanation> {
  requireCallOptions(on.object, options, {});
  const index = on.withNamespace((on.prefix + INDEX) as Bytes);
  const range = { key: after(index), end: prefixEnd(on.withNamespace(on.prefix)) };
  const request = { kind: "range", ...range, limit: HELD_MAX, skipCount: true } as const;
  const [keys, { kvs, more }] = await Promise.all([
    on.count(after(on.prefix), (on.prefix + COUNTERS) as Bytes, options),
    on.call(request, options),
  ]);
  const time = kvs.length === 0 ? 0 : await backendTime(on, options);
  const expired = kvs.filter(({ value }) => Number(value) <= time);
  const unknown = expired.length;
  const trouble = unknown > 0 && `${more ? "at least " : ""}${unknown} with an unknown outcome`;
  const summary = joinFacts(plural(keys, "key"), trouble);
  const unknownKeys = expired
    .slice(0, NAMED_MAX)
    .map(({ key }) => text(key.slice(index.length) as Bytes));
  const shared = explanationOf("once", on, summary, trouble || "");
  return await withRefusals(on, { ...shared, keys, unknown, unknownKeys }, options);
}

export async function get(
  on: PrimitiveObject,
  name: string,
  options?: CallOptions,
): Promise<OnceRecord | undefined> {
  const { kv } = await on.read(recordKey(on, name), options);
  return kv && (await recordsOf(on, [kv], options))[0];
}

export async function findKey(
  on: PrimitiveObject,
  id: string,
  options: CallOptions,
): Promise<readonly Match[]> {
  const { kv } = await on.read(recordKey(on, id), options);
  const record = kv && (await recordsOf(on, [kv], options))[0];
  if (kv === undefined || record === undefined) return [];
  const [{ state, error }, { keep, keepMs = 0 }] = [record, onceState.decode(kv)];
  // `keepMs` counts from the end of the work, or of its claim.
  return [
    { id, state, at: state === "running" ? undefined : dateOf(keep - keepMs), detail: error },
  ];
}

export function list(
  on: PrimitiveObject,
  options: ListOptions = {},
): AsyncGenerator<Listed<OnceRecord>, void> {
  const end = on.withNamespace((on.prefix + COUNTERS) as Bytes);
  return listItems(on, options, {
    states: ["running", "unknown", "done"],
    part: "",
    paging: { limit: LIST_PAGE_SIZE, isSnapshot: false },
    mayBeLarge: true,
    read: (kvs, call) => {
      const isRecord = (kv: KeyValue): boolean => kv.key < end && isReadable(on, onceState, kv);
      return recordsOf(
        on,
        kvs.map((kv) => (isRecord(kv) ? kv : undefined)),
        call,
      );
    },
  });
}

/** Throws LAYOUT for an unreadable record. Leaves out those that have expired. */
async function recordsOf(
  on: PrimitiveObject,
  kvs: readonly (KeyValue | undefined)[],
  call: CallOptions | undefined,
): Promise<readonly (OnceRecord | undefined)[]> {
  const { length } = on.withNamespace(on.prefix);
  const found = kvs.map(
    (kv) => kv && { key: text(kv.key.slice(length) as Bytes), state: onceState.decode(kv) },
  );
  const time = await backendTime(on, call);
  return found.map((each) =>
    each && deleteTimeOf(each.state) > time ? toRecord(on, each.key, each.state, time) : undefined,
  );
}

function toRecord(on: PrimitiveObject, key: string, stored: OnceState, time: number): OnceRecord {
  const { attempt, until, done, result, problem, error = problem } = stored;
  const deleteAt = deleteTimeOf(stored);
  return {
    key,
    state: done === true ? "done" : until > time ? "running" : "unknown",
    attempt,
    effectKey: effectKeyOf(on.key(key), stored, on.layer.sha256),
    etag: etagOf(stored, on.layer.sha256),
    ...(done !== true && { claimExpiresAt: dateOf(until) }),
    ...(deleteAt < Infinity && { deleteAt: dateOf(deleteAt) }),
    result,
    ...(error !== undefined && { error }),
  };
}

export async function backendTime(on: PrimitiveObject, options: CallOptions = {}): Promise<number> {
  const { signal, timeoutMs } = options;
  const status = on.layer.keyspace.call({ kind: "status", isBrief: true }, { signal, timeoutMs });
  return (await withObjectName(on, status)).time;
}

/** Returns the key of a record. Throws INVALID unless `name` is a non-empty string. */
export function recordKey(on: PrimitiveObject, name: string): Bytes {
  if (typeof name === "string" && isPart(name)) return on.key(boundedKey(name, on.layer.sha256));
  const remedy = "Give a non-empty string of whole characters.";
  throw on.invalid(`was given ${formatValue(name).slice(0, 80)} as a key`, remedy);
}
