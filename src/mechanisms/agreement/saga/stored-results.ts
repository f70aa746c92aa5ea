/** Reads the results of steps for a client or a worker. Those of items are stored apart from the run. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { fanOutPart, type Item, itemRecord } from "./item-layout.ts";
import { type Earlier, earlierOf, type Progress, type Run, runPart, runRecord } from "./layout.ts";

const [PAGE_BYTES, PAGE_ITEMS] = [1_048_576, 1_000];
/** A worker keeps the data of at least this many steps, and of more while their size allows it. */
const CACHED_MIN = 32;
const [CACHE_BYTES, ENTRY_BYTES] = [33_554_432, 4_096];

/** Throws LAYOUT if the run is unreadable. `id` is in its stored form. */
export async function readRun(
  on: PrimitiveObject,
  id: string,
  call?: CallOptions,
): Promise<Run | undefined> {
  const { kv } = await on.read((on.prefix + runPart(id)) as Bytes, call);
  return kv && runRecord.decode(kv);
}

/** Returns the start of the keys of a step's items, and how many of them fit into a page. */
export function itemRange(nonce: string, step: string, { largestBytes }: Progress) {
  const limit = Math.min(PAGE_ITEMS, Math.ceil(PAGE_BYTES / largestBytes));
  return {
    part: text(`${fanOutPart({ nonce, step })}i` as Bytes),
    paging: { limit, isSnapshot: false },
  };
}

/** Returns undefined if items are missing, because the run was deleted. Cost: one round trip per 1,000 items. */
export async function readStepResult(
  on: PrimitiveObject,
  nonce: string,
  { name, kind, result, items }: Earlier,
  call: CallOptions = {},
): Promise<{ readonly value: unknown } | undefined> {
  if (items === undefined) return { value: result };
  const { count, counts, collects, resultBytes } = items;
  let all: Pick<Item, "isOk" | "result" | "error">[] = [];
  if (resultBytes === 0 && (!collects || (counts["done"] ?? 0) === count))
    all = Array.from({ length: count }, () => ({ isOk: true }));
  else {
    const read = async (largestBytes: number): Promise<void> => {
      const { part, paging } = itemRange(nonce, name, { ...items, largestBytes });
      all = [];
      for await (const { kvs } of readPages(on, part, call, paging))
        for (const kv of kvs) all.push(itemRecord.decode(kv));
    };
    // Try the average size first, so that one large item does not make all pages short.
    await read(resultBytes / count).catch((error: unknown) => {
      if (!QuorateError.is(error, "TOO_LARGE")) throw error;
      return read(items.largestBytes);
    });
  }
  if (all.length !== count) return undefined;
  if (kind === "child") return { value: all[0]?.result };
  const outcomeOf = ({ isOk, result: value = null, error = "skipped" }: (typeof all)[number]) =>
    !collects ? value : isOk ? { ok: true, result: value } : { ok: false, error };
  return { value: all.map(outcomeOf) };
}

/** Returns the results of a run's steps by name, or undefined if the run was deleted meanwhile. */
export async function readResults(
  on: PrimitiveObject,
  { nonce, steps }: Pick<Run, "nonce" | "steps">,
  call?: CallOptions,
): Promise<Record<string, unknown> | undefined> {
  const results: Record<string, unknown> = {};
  for (const step of earlierOf(steps)) {
    const found = await readStepResult(on, nonce, step, call);
    if (found === undefined) return undefined;
    if (found.value !== undefined) results[step.name] = found.value;
  }
  return results;
}

/** Lets the items and rounds in one worker share data that no longer changes. */
export class SharedData {
  readonly #on: PrimitiveObject;
  readonly #cache = new Map<string, { data?: Promise<unknown>; bytes: number }>();
  #bytes = 0;

  constructor(on: PrimitiveObject) {
    this.#on = on;
  }

  /**
   * `load` returns the data, and an estimate of its size. If `signal` aborts before that, the next
   * caller loads the data again, because a user's schema may hang.
   */
  get<T>(
    name: string,
    load: () => Promise<readonly [T, number]>,
    signal?: AbortSignal,
  ): Promise<T> {
    // Include the epoch: if the backend has lost writes, a step may have rerun with a new result.
    const [cache, key] = [this.#cache, `${epochOf(this.#on.layer)} ${name}`];
    const entry = cache.get(key) ?? { bytes: 0 };
    cache.delete(key);
    cache.set(key, entry);
    for (const oldest of cache.keys()) {
      if (cache.size <= CACHED_MIN || this.#bytes <= CACHE_BYTES) break;
      this.#drop(oldest);
    }
    const dropIfLoading = (): void => {
      if (entry.bytes === 0 && cache.get(key) === entry) this.#drop(key);
    };
    if (entry.bytes === 0) signal?.addEventListener("abort", dropIfLoading);
    entry.data ??= load().then(
      ([data, bytes]) => {
        if (cache.get(key) === entry) this.#bytes += entry.bytes = ENTRY_BYTES + bytes;
        return data;
      },
      (error: unknown) => {
        dropIfLoading();
        throw error;
      },
    );
    return entry.data as Promise<T>;
  }

  #drop(key: string): void {
    this.#bytes -= this.#cache.get(key)?.bytes ?? 0;
    this.#cache.delete(key);
  }
}

/** Estimates the size of the results of a step's items. */
export function itemBytesOf({ items }: Earlier): number {
  return items ? items.resultBytes + 32 * items.count + 1_024 * (items.counts["failed"] ?? 0) : 0;
}

/** Returns `stored`, and all objects and arrays in it. */
export function objectsIn(stored: readonly unknown[]): readonly object[] {
  const found: object[] = [stored];
  for (const each of found)
    for (const value of Object.values(each) as unknown[])
      if (typeof value === "object" && value !== null) found.push(value);
  return found;
}

/**
 * Freezes the plain objects and arrays in the output of a schema. `again` is a second output for the
 * same value. An object that is in both stays as it is, because it may belong to the application.
 */
export function freezeUnshared(output: unknown, again: unknown): void {
  const pairs = new Map<unknown, unknown>([[output, again]]);
  for (const [own, other] of pairs) {
    if (own === other || !isPlain(own) || !isPlain(other)) continue;
    Object.freeze(own);
    for (const [name, value] of Object.entries(own))
      if (typeof value === "object" && !pairs.has(value)) pairs.set(value, other[name]);
  }
}

function isPlain(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === Array.prototype || prototype === null;
}
