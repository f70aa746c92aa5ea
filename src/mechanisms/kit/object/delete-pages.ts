/** Deletes any number of an object's keys. One transaction may change only 10,000. */
import { after, type Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { prefixEnd } from "../values/name.ts";
import type { PrimitiveObject } from "./object.ts";
import { asIndefinite } from "./retry-waiting.ts";

/** Large enough to delete the last keys of a topic, two per partition, in one transaction. */
const KEYS_PER_PAGE = 2_500;

/** The keys in [key, end), with their namespace. */
export interface KeyRange {
  readonly key: Bytes;
  readonly end: Bytes;
}

/** Returns the range of the keys that start with `prefix`, which has no namespace. */
export function rangeOfPrefix(on: PrimitiveObject, prefix: Bytes): KeyRange {
  const key = on.withNamespace(prefix);
  return { key, end: prefixEnd(key) };
}

/**
 * Deletes a range, and returns its number of keys. The keys of `alsoOf(page)` are deleted in one step
 * with each page. Cost: two round trips and one flush per page.
 */
export async function deletePages(
  on: PrimitiveObject,
  range: KeyRange,
  { signal, timeoutMs }: CallOptions,
  alsoOf: (page: KeyRange) => readonly KeyRange[] = () => [],
): Promise<number> {
  const call = { signal, timeoutMs };
  const listing = { kind: "range", limit: KEYS_PER_PAGE, keysOnly: true, skipCount: true } as const;
  let count = 0;
  try {
    for (let { key } = range; key !== range.end;) {
      const { kvs, more } = await on.call({ ...listing, key, end: range.end }, call);
      const last = more ? kvs.at(-1) : undefined;
      const page = { key, end: last === undefined ? range.end : after(last.key) };
      const success = [page, ...alsoOf(page)].map((each) => ({
        kind: "deleteRange" as const,
        ...each,
      }));
      const request = { kind: "txn", compare: [], success, failure: [] } as const;
      const [response] = (await on.call(request, call)).responses;
      count += response?.kind === "deleteRange" ? response.deleted : 0;
      key = page.end;
    }
  } catch (error) {
    throw count > 0 ? asIndefinite(error) : error;
  }
  return count;
}

/**
 * Deletes all keys of an object, even unreadable ones, and reports whether there were any. A small
 * object is deleted in one step. For a large object, the ranges in `bulk` are deleted first, in
 * order, until it is small. List the ranges that can grow, and whose deletion leaves a valid
 * object.
 */
export async function deleteObject(
  on: PrimitiveObject,
  bulk: readonly KeyRange[],
  options: CallOptions = {},
): Promise<boolean> {
  const countKeys = (): Promise<number> => on.count(on.prefix, prefixEnd(on.prefix), options);
  let deleted = 0;
  try {
    // Writers may add keys meanwhile. Repeat until the object is small or `bulk` is empty.
    for (let before = -1; deleted > before;) {
      before = deleted;
      const excess = (await countKeys()) - KEYS_PER_PAGE;
      for (const range of bulk)
        if (deleted - before < excess) deleted += await deletePages(on, range, options);
    }
    return deleted + (await deletePages(on, rangeOfPrefix(on, on.prefix), options)) > 0;
  } catch (error) {
    throw deleted > 0 ? asIndefinite(error) : error;
  }
}
