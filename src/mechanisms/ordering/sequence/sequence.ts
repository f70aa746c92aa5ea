/**
 * Sequence: consecutive numbers without gaps, such as those of invoices.
 *
 * A caller can die after its number was issued, or never get the reply. A bare number would then be
 * lost. So a number is issued only to a key, and the pair is stored: repeating the call returns the
 * same number, and `list` shows what became of each.
 *
 * Rules: GAPLESS-1 to GAPLESS-6.
 */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import { notJsonError, type JsonOf, toJsonData } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { requireId } from "../../kit/values/arguments.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import { deleteObject, rangeOfPrefix } from "../../kit/object/delete-pages.ts";
import { watchKey } from "../../kit/object/follow.ts";
import {
  encodeCursor,
  isReadable,
  type Listed,
  listItems,
  type ListOptions,
} from "../../kit/object/list.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Kind, objectOf, type PrimitiveObject } from "../../kit/object/object.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import {
  ENTRIES,
  entryPart,
  entryRecord,
  HEAD,
  headRecord,
  issue,
  type Issued,
  keyRecord,
  numberPart,
  trim,
} from "./procedures.ts";

export const SEQUENCE: Kind = {
  name: "sequence",
  itemName: "number",
  requires: { consistency: "linearizable" },
};

export interface SequenceOptions {
  /** The first number. It is stored, and a call that gives another is refused. Default: 1. */
  readonly start?: number | undefined;
}

export interface SequenceEntry<T = unknown> {
  readonly number: number;
  readonly key: string;
  readonly state: "issued";
  /** By the backend's clock. */
  readonly issuedAt: Date;
  readonly data?: T | undefined;
}

export interface SequenceListOptions extends ListOptions<"issued"> {
  /** Begins with this number. `after` takes precedence. Default: the first entry. */
  readonly from?: number | undefined;
}

export interface TrimOptions extends CallOptions {
  /** Receives the number of entries that have been deleted so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

export interface SequenceExplanation extends Explanation<"sequence"> {
  /** The highest number issued. Absent if there is none. */
  readonly last?: number | undefined;
  /** The number of entries that have not been trimmed. */
  readonly kept: number;
}

/** `T` is the type of the data that is stored with each number. */
export interface SequenceHandle<T = unknown> {
  readonly name: string;
  /**
   * Returns the number of `key`. If the key has none, issues the next number and stores it with
   * `data` (at most 16 KiB of JSON). A duplicate keeps the data of the first call.
   *
   * Cost: 1 round trip and 1 flush, shared by all callers in this process.
   *
   * Errors: INVALID and TOO_LARGE (definite) use no number. After an indefinite error, repeat the
   * call with the same key.
   */
  next(
    key: string,
    options?: CallOptions & {
      /** Stored with the number: at most 16 KiB of JSON. */
      readonly data?: T | undefined;
    },
  ): Promise<Issued & { readonly ok: true }>;
  /** Returns the entry of `key`, or undefined if it has no number. Cost: 2 round trips. */
  get(key: string, options?: CallOptions): Promise<SequenceEntry<JsonOf<T>> | undefined>;
  /** Lists the entries by number. */
  list(options?: SequenceListOptions): AsyncGenerator<Listed<SequenceEntry<JsonOf<T>>>, void>;
  /**
   * Deletes the entries up to the number `through`, and returns how many. Their numbers are never
   * issued again, but their keys would get new ones. Cost: 1 round trip and flush per 40 entries.
   */
  trim(through: number, options?: TrimOptions): Promise<number>;
  /** Deletes everything, so the numbers start again. Cost: 1 flush per 1,250 entries. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Returns the last number that was issued. Cost: one round trip. */
  explain(options?: CallOptions): Promise<SequenceExplanation>;
  /** Yields the result of `explain` now and after every change. */
  watch(options?: CallOptions): AsyncGenerator<SequenceExplanation, void>;
}

/** Returns the handle of a gap-free sequence. Does no I/O. Throws INVALID. */
export function sequence<T = unknown>(
  on: OnCommitment,
  name: Name,
  options: SequenceOptions = {},
): SequenceHandle<T> {
  const object = objectOf(on, SEQUENCE, name);
  requireKnownOptions(object.object, options, { start: true });
  const [{ prefix }, { start }] = [object, options];
  if (start !== undefined) object.requireCount("start", start);
  return {
    name: object.name,
    next: async (key, given = {}) => {
      requireId(object, "key", key);
      requireCallOptions(object.object, given, { data: true });
      const { data, ...call } = given;
      const copy = toJsonData(data, "data");
      if ("problem" in copy) throw notJsonError(object.object, copy);
      const step = { prefix, key, data: copy.value, start };
      return { ok: true, ...(await object.step(issue, step, call)) };
    },
    get: async (key, call) => {
      requireId(object, "key", key);
      const { kv } = await object.read(object.key(numberPart(key)), call);
      if (kv === undefined) return undefined;
      const found = await object.read(object.key(entryPart(keyRecord.decode(kv).number)), call);
      const entry = found.kv && entryOf<JsonOf<T>>(found.kv);
      // The sequence may have been deleted and used again between the two reads.
      return entry?.key === key ? entry : undefined;
    },
    list: (listing = {}) => listEntries(object, listing),
    trim: (through, given = {}) => trimEntries(object, through, given),
    delete: async (call) => {
      // The head goes last, so that no number is issued again while an entry has it.
      const bulk = [numberPart(""), ENTRIES].map((part) => rangeOfPrefix(object, object.key(part)));
      return deleteResult(object.object, await deleteObject(object, bulk, call));
    },
    explain: async (call) => explainHead(object, (await object.read(object.key(HEAD), call)).kv),
    watch: (call) => watchKey(object, object.key(HEAD), call, ({ kv }) => explainHead(object, kv)),
  };
}

function entryOf<T>(kv: KeyValue): SequenceEntry<T> {
  const { key, atMs, data } = entryRecord.decode(kv);
  const number = Number(kv.key.slice(kv.key.lastIndexOf("/") + 1));
  const entry = { number, key, state: "issued", issuedAt: dateOf(atMs) } as const;
  return data === undefined ? entry : { ...entry, data: data as T };
}

async function* listEntries<T>(
  object: PrimitiveObject,
  options: SequenceListOptions,
): AsyncGenerator<Listed<SequenceEntry<T>>, void> {
  requireCallOptions(object.object, options, { state: true, limit: true, after: true, from: true });
  const { from = 1, ...listing } = options;
  object.requireCount("from", from);
  const after = listing.after ?? encodeCursor(entryPart(from - 1) as KeyValue["key"]);
  yield* listItems(
    object,
    { ...listing, after },
    {
      states: ["issued"],
      part: ENTRIES,
      paging: { limit: 128, isSnapshot: false },
      mayBeLarge: true,
      read: (kvs) =>
        kvs.map((kv) => (isReadable(object, entryRecord, kv) ? entryOf<T>(kv) : undefined)),
    },
  );
}

async function trimEntries(
  object: PrimitiveObject,
  through: number,
  options: TrimOptions,
): Promise<number> {
  object.requireCount("through", through);
  requireCallOptions(object.object, options, { onProgress: true });
  const { onProgress, ...call } = options;
  for (let total = 0; ;) {
    const { count, more } = await object
      .run(trim, { prefix: object.prefix, through }, call)
      .catch((error: unknown) => Promise.reject(total > 0 ? asIndefinite(error) : error));
    total += count;
    onProgress?.(total);
    if (!more) return total;
  }
}

function explainHead(object: PrimitiveObject, kv: KeyValue | undefined): SequenceExplanation {
  if (kv === undefined) return { ...explanationOf("sequence", object, "no number yet"), kept: 0 };
  const { start, first, last } = headRecord.decode(kv);
  const summary = joinFacts(`last number ${last}`, first > start && `trimmed through ${first - 1}`);
  return { ...explanationOf("sequence", object, summary), last, kept: last - first + 1 };
}
