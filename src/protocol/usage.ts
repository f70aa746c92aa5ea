/**
 * Estimates what takes the space in a namespace, on any backend. It counts keys exactly, and reads
 * a few values of each class of keys for their size (stratified sampling).
 *
 * Invariants:
 * - I1 It reads only keys of the caller's namespace.
 * - I2 The number of requests does not grow with the store. It is about 100 for a typical one.
 */
import type { Bytes } from "../base/bytes.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { EXPLAINABLE } from "../mechanisms/explain.ts";
import { NAMESPACES, prefixEnd, prefixOf } from "../mechanisms/kit/values/name.ts";
import { scanNames } from "../mechanisms/list-objects.ts";

/** An object or a namespace. A part without a name is the sum of the rest of its kind. */
export interface Part {
  readonly kind: string;
  readonly name?: string | undefined;
  readonly keys: number;
  readonly bytes: number;
}

type Size = Pick<Part, "keys" | "bytes">;

interface Range {
  readonly key: Bytes;
  readonly end: Bytes;
}

const NAMED_PER_KIND = 32;
const PARTS_MAX = 10;
const SAMPLE = 4;
const CLASSES_MAX = 16;
/** Matches an object's prefix and one more byte, which tells a job's record from its index entry. */
const KEY_CLASS = /^(?:ns\/[^/]*\/)*[^/]*\/[^/]*\/./s;

/** Returns the largest parts, the largest first. */
export async function largestParts(on: OnCommitment): Promise<readonly Part[]> {
  const parts: (Part & { readonly range: Range })[] = [];
  for (const kind of [...EXPLAINABLE, { name: "namespace", keyPrefix: NAMESPACES }]) {
    for await (const { name, range } of rangesOf(on, kind.keyPrefix ?? kind.name))
      parts.push({ kind: kind.name, name, range, ...(await sample(on, range)) });
  }
  // A large object's first keys are not representative, so resample the largest parts by class.
  const most = (field: keyof Size) =>
    parts.toSorted((a, b) => b[field] - a[field]).slice(0, PARTS_MAX);
  const refined: Part[] = [];
  for (const { range, ...part } of new Set([...most("keys"), ...most("bytes")]))
    refined.push(part.keys <= SAMPLE ? part : { ...part, ...(await sampleByClass(on, range)) });
  return refined.sort((a, b) => b.bytes - a.bytes).slice(0, PARTS_MAX);
}

/** Yields the range of each of the first objects under `root`, and then one range for the rest. */
async function* rangesOf(
  on: OnCommitment,
  root: string,
): AsyncGenerator<{ readonly name?: string; readonly range: Range }> {
  const { prefix } = on.commitment;
  let count = 0;
  for await (const { name } of scanNames(on, [{ name: root }], {})) {
    const key = (prefix + prefixOf(root, name)) as Bytes;
    if (++count > NAMED_PER_KIND)
      return yield { range: { key, end: prefixEnd(`${prefix}${root}/` as Bytes) } };
    yield { name, range: { key, end: prefixEnd(key) } };
  }
}

async function sample({ commitment }: OnCommitment, range: Range): Promise<Size> {
  const { kvs, count } = await commitment.keyspace.call({ kind: "range", ...range, limit: SAMPLE });
  const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return { keys: count, bytes: Math.round((count * bytes) / Math.max(1, kvs.length)) };
}

async function sampleByClass(on: OnCommitment, { key, end }: Range): Promise<Size> {
  const total = { keys: 0, bytes: 0 };
  for (let classes = 1; key < end; classes++) {
    const next = { kind: "range", key, end, limit: 1, keysOnly: true, skipCount: true } as const;
    const [first] = (await on.commitment.keyspace.call(next)).kvs;
    if (first === undefined) break;
    const classEnd = prefixEnd((KEY_CLASS.exec(first.key)?.[0] ?? first.key) as Bytes);
    const until = classes < CLASSES_MAX && classEnd < end ? classEnd : end;
    const { keys, bytes } = await sample(on, { key, end: until });
    total.keys += keys;
    total.bytes += bytes;
    key = until;
  }
  return total;
}
