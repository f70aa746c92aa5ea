/** Lists the items of an object, with the same options for every primitive. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { PrimitiveObject } from "./object.ts";
import { readPages, type Paging } from "./pages.ts";
import { warn } from "./warn.ts";
import type { StoredRecord } from "../records/record.ts";

export interface ListOptions<S extends string = string> extends CallOptions {
  /** Lists only items in this state. Default: all states. */
  readonly state?: S | undefined;
  /** Lists at most this many items. Default: all. */
  readonly limit?: number | undefined;
  /** To continue a listing, pass the `cursor` of its last item. Keep any filter the same. */
  readonly after?: string | undefined;
}

/**
 * An item of a listing. Its `cursor` is opaque, needs no quoting in a shell or URL, and stays valid
 * after the item is deleted.
 */
export type Listed<T> = T & { readonly cursor: string };

interface Source<T> {
  readonly states: readonly string[];
  /** The prefix of the items' keys, relative to the object's prefix. */
  readonly part: string;
  readonly paging?: Paging;
  /** Set if an item can be large. Pages then start small, and grow only while their items are small. */
  readonly mayBeLarge?: true;
  /** Returns one item for each key of a page, or undefined to skip that key. */
  read(kvs: readonly KeyValue[], call: CallOptions): Page<T> | Promise<Page<T>>;
}

type Page<T> = readonly (T | undefined)[];

const FIRST_PAGE = 2;
const PAGE_GROWTH = 4;
/** The length of JSON that a page of large items aims at. */
const PAGE_LENGTH = 500_000;

/**
 * Validates list options. Throws INVALID for an unknown option, an invalid `limit`, or a `state`
 * that is not in `states`.
 */
export function requireListOptions(
  on: PrimitiveObject,
  options: ListOptions,
  states: readonly string[],
): void {
  requireCallOptions(on.object, options, { state: true, limit: true, after: true });
  const { state, limit = 1 } = options;
  on.requireCount("limit", limit);
  if (state !== undefined && !states.includes(state))
    throw on.invalidValue("state", state, `Use ${states.join(", ")}.`);
}

/** Yields the items in the order of their keys. */
export async function* listItems<T extends { readonly state: string }>(
  on: PrimitiveObject,
  options: ListOptions,
  source: Source<T>,
): AsyncGenerator<Listed<T>, void> {
  const { states, part, paging, mayBeLarge } = source;
  requireListOptions(on, options, states);
  const { state, limit, after, signal, timeoutMs } = options;
  const call = { signal, timeoutMs };
  const afterPart = after === undefined ? part : decodeCursor(after);
  if (afterPart === undefined || !afterPart.startsWith(part))
    throw on.invalidValue("after", after, "Give the cursor of an item of the same listing.");
  const { length } = on.withNamespace(on.prefix);
  let count = 0;
  const sized = mayBeLarge && paging && { ...paging, limit: FIRST_PAGE };
  for await (const { kvs } of readPages(on, part, call, sized ?? paging, afterPart)) {
    const items = await source.read(kvs, call);
    if (sized && paging) sized.limit = Math.min(nextPageSize(items), paging.limit);
    for (const [index, { key }] of kvs.entries()) {
      const item = items[index];
      if (item === undefined || item.state !== (state ?? item.state)) continue;
      yield { ...item, cursor: encodeCursor(key.slice(length) as Bytes) };
      if (++count === limit) return;
    }
  }
}

function nextPageSize(items: Page<unknown>): number {
  try {
    const growth = Math.min(PAGE_GROWTH, PAGE_LENGTH / JSON.stringify(items).length);
    return Math.max(1, Math.floor(items.length * growth));
  } catch {
    // The output of a user's schema need not be JSON data.
    return items.length * PAGE_GROWTH;
  }
}

/** Encodes a key as hexadecimal between two markers. The last marker exposes a truncated cursor. */
export function encodeCursor(key: Bytes): string {
  return `c1_${key.replaceAll(/./gs, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0"))}z`;
}

/** Returns the key in a cursor, or undefined if `cursor` is not a cursor. */
export function decodeCursor(cursor: unknown): string | undefined {
  const hex = typeof cursor === "string" ? /^c1_((?:[0-9a-f]{2})*)z$/.exec(cursor)?.[1] : undefined;
  if (hex === undefined) return undefined;
  return text(
    hex.replaceAll(/../g, (pair) => String.fromCharCode(Number.parseInt(pair, 16))) as Bytes,
  );
}

/** Logs the key of an unreadable record, so that a listing can name it and go on. */
export function isReadable(
  on: PrimitiveObject,
  record: Pick<StoredRecord<object>, "read">,
  kv: KeyValue,
): boolean {
  if (record.read(kv) !== undefined) return true;
  warn(on, "skipped a record that this version cannot read", text(kv.key));
  return false;
}
