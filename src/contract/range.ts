/**
 * Evaluates range requests with all options of etcd's Range.
 *
 * The rules follow etcd v3:
 * - Without a sort, keys are returned in ascending order, and only the first `limit` matches are
 *   collected.
 * - With a sort, all keys are fetched, filtered and sorted before `limit` applies.
 * - `count` ignores the limit and the filters, so the whole range is read unless `skipCount` is set.
 * - A sort without an order is ascending.
 */
import { EMPTY, printable, type Bytes } from "../base/bytes.ts";
import { fail, failure, type Failure } from "../base/errors.ts";
import { sortWork } from "../base/incremental-sort.ts";
import { spend, STEP_BYTES } from "./budget.ts";
import { OPEN_END, type KeyValue, type RangeRequest, type RangeResponse } from "./requests.ts";

/** A range read pauses for other work each time it has converted this many results. */
const RESULTS_PER_STEP = 1_024;

/** The memory that a key takes in a reply while it is encoded, in addition to its bytes. */
const RESULT_BYTES = 256;

/** The data that a range request reads, at a fixed revision. */
export interface RangeSource {
  get(key: Bytes): KeyValue | undefined;
  scan(from: Bytes, end: Bytes | undefined, visit: (kv: KeyValue) => boolean): boolean;
  /**
   * `find` and `walk` are versions of `get` and `scan` that can pause for other work. A source
   * omits them if its reads are small or must not pause. The `visit` of `walk` returns the cost of
   * its work, or undefined to stop.
   */
  find?(key: Bytes): Generator<undefined, KeyValue | undefined>;
  walk?(
    from: Bytes,
    end: Bytes | undefined,
    visit: (kv: KeyValue) => number | undefined,
  ): Generator<undefined, undefined>;
}

/**
 * Converts etcd's `end` to the exclusive upper bound of a scan. Returns undefined for an open
 * range.
 */
export function scanEnd(end: Bytes): Bytes | undefined {
  return end === OPEN_END ? undefined : end;
}

/** Returns the range of all keys that start with `prefix`. */
export function prefixRange(prefix: Bytes): { readonly key: Bytes; readonly end: Bytes } {
  let last = prefix.length - 1;
  while (last >= 0 && prefix.charCodeAt(last) === 0xff) last--;
  if (last < 0) return { key: prefix === "" ? OPEN_END : prefix, end: OPEN_END };
  const end = prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
  return { key: prefix, end: end as Bytes };
}

/** Returns an error if `revision` is in the future or has been compacted. */
export function checkRevision(
  key: Bytes,
  revision: number | undefined,
  now: { readonly revision: number; readonly compactRevision: number },
): Failure | undefined {
  if (revision === undefined || revision <= 0) return undefined;
  if (revision > now.revision) {
    return failure("FUTURE_REVISION", {
      object: `key ${printable(key)}`,
      what: `was requested at revision ${revision}, the newest is ${now.revision}`,
      remedy: "Use a revision from an earlier response.",
      details: { revision: now.revision },
    });
  }
  if (revision >= now.compactRevision) return undefined;
  return failure("COMPACTED", {
    object: `key ${printable(key)}`,
    what: `revision ${revision} has been compacted, the oldest is ${now.compactRevision}`,
    remedy: "Read the current state and continue from its revision.",
    details: { compactRevision: now.compactRevision },
  });
}

/**
 * Evaluates `request` against `source`. Pauses regularly so that other work can run. `revision` is
 * the store's current revision. Throws TOO_LARGE as soon as the result exceeds `bytesMax`.
 */
export function* rangeWork(
  source: RangeSource,
  request: RangeRequest,
  revision: number,
  bytesMax: number = Infinity,
  pageBytes: number = Infinity,
): Generator<undefined, RangeResponse> {
  if (request.end === undefined) {
    const kv =
      source.find === undefined ? source.get(request.key) : yield* source.find(request.key);
    return singleKeyResponse(kv, request, revision);
  }
  const wanted = filterOf(request);
  const sorted =
    request.sort !== undefined &&
    (request.sort.order === "descend" || request.sort.target !== "key");
  const limit = request.limit === undefined || request.limit <= 0 ? Infinity : request.limit;
  let stopAt = sorted ? Infinity : limit;
  const found: KeyValue[] = [];
  let count = 0;
  let matching = 0;
  let bytes = 0;
  let valueBytes = 0;
  const convert = (kv: KeyValue): KeyValue => {
    const result = toResult(kv, request);
    if ((bytes += resultBytes(result)) > bytesMax) throw rangeTooLarge(request, bytesMax);
    return result;
  };
  const visit = (kv: KeyValue): number | undefined => {
    count++;
    if (request.countOnly === true || !wanted(kv)) return 0;
    matching++;
    if (found.length < stopAt) found.push(sorted ? kv : convert(kv));
    if (!sorted && (valueBytes += kv.value.length) >= pageBytes) stopAt = found.length;
    return request.skipCount === true && matching > stopAt ? undefined : 0;
  };
  const end = scanEnd(request.end);
  if (source.walk === undefined) source.scan(request.key, end, (kv) => visit(kv) === 0);
  else yield* source.walk(request.key, end, visit);
  const kvs = sorted ? yield* sortAndLimit(found, request, limit, convert) : found;
  return { revision, kvs, more: matching > kvs.length, count };
}

export function resultBytes({ key, value }: KeyValue): number {
  return key.length + value.length + RESULT_BYTES;
}

function rangeTooLarge({ key }: RangeRequest, bytesMax: number): Error {
  return fail("TOO_LARGE", {
    object: `range from key ${printable(key.slice(0, 200) as Bytes)}`,
    what: `would return more than the ${bytesMax} bytes that remain for its request`,
    remedy: "Set a limit, and read in pages at one revision.",
  });
}

/** Sorts the keys, applies the limit, and converts the keys to their response form. */
function* sortAndLimit(
  found: KeyValue[],
  request: RangeRequest,
  limit: number,
  convert: (kv: KeyValue) => KeyValue,
): Generator<undefined, KeyValue[]> {
  const kvs = yield* sortWork(found, comparatorOf(request));
  if (kvs.length > limit) kvs.length = limit;
  for (let at = 0; at < kvs.length; at++) {
    kvs[at] = convert(kvs[at] as KeyValue);
    if ((at + 1) % RESULTS_PER_STEP === 0) yield;
  }
  return kvs;
}

function singleKeyResponse(
  kv: KeyValue | undefined,
  request: RangeRequest,
  revision: number,
): RangeResponse {
  if (kv === undefined) return { revision, kvs: [], more: false, count: 0 };
  const isIncluded = request.countOnly !== true && filterOf(request)(kv);
  return { revision, kvs: isIncluded ? [toResult(kv, request)] : [], more: false, count: 1 };
}

function toResult(kv: KeyValue, request: RangeRequest): KeyValue {
  return request.keysOnly === true ? { ...toKeyValue(kv), value: EMPTY } : toKeyValue(kv);
}

function filterOf(request: RangeRequest): (kv: KeyValue) => boolean {
  const minMod = request.minModRevision ?? 0;
  const maxMod = request.maxModRevision || Infinity;
  const minCreate = request.minCreateRevision ?? 0;
  const maxCreate = request.maxCreateRevision || Infinity;
  if (minMod === 0 && minCreate === 0 && maxMod === Infinity && maxCreate === Infinity)
    return () => true;
  return (kv) =>
    kv.modRevision >= minMod &&
    kv.modRevision <= maxMod &&
    kv.createRevision >= minCreate &&
    kv.createRevision <= maxCreate;
}

function comparatorOf(request: RangeRequest): (a: KeyValue, b: KeyValue) => number {
  const sign = request.sort?.order === "descend" ? -1 : 1;
  const field = sortField(request);
  return (a, b) => {
    const [left, right] = [field(a), field(b)];
    if (typeof left === "string") spend(left.length / STEP_BYTES);
    return left < right ? -sign : left > right ? sign : 0;
  };
}

function sortField(request: RangeRequest): (kv: KeyValue) => string | number {
  switch (request.sort?.target) {
    case "version":
      return (kv) => kv.version;
    case "create":
      return (kv) => kv.createRevision;
    case "mod":
      return (kv) => kv.modRevision;
    case "value":
      return (kv) => kv.value;
    case "key":
    case undefined:
      return (kv) => kv.key;
  }
}

/** Runs a generator to completion synchronously. Use it only for small amounts of work. */
export function runToCompletion<T>(work: Generator<undefined, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** Copies the public fields of a key version, so that internal fields do not leave the keyspace. */
export function toKeyValue(version: KeyValue): KeyValue {
  return {
    key: version.key,
    value: version.value,
    createRevision: version.createRevision,
    modRevision: version.modRevision,
    version: version.version,
    lease: version.lease,
  };
}

/** Filters, sorts and limits `kvs`, which a backend has read for `request` in key order. */
export function selectRange(
  kvs: readonly KeyValue[],
  request: RangeRequest,
  revision: number,
): RangeResponse {
  const source: RangeSource = { get: () => kvs[0], scan: (_from, _end, visit) => kvs.every(visit) };
  return runToCompletion(rangeWork(source, request, revision));
}
