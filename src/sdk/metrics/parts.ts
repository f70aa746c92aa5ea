/**
 * Divides a store into parts that a survey reads independently. The root and each outermost
 * namespace have one part for each kind that they hold. All namespaces inside an outermost one are
 * one more part. So a tenant has a bounded number of parts, whatever it stores.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { EXPLAINABLE, type Explained, type Primitive } from "../../mechanisms/explain.ts";
import { NAMESPACES, prefixEnd, prefixOf } from "../../mechanisms/kit/values/name.ts";
import { listNamespaces, listObjects } from "../../mechanisms/list-objects.ts";

/** How many levels of namespaces are read inside an outermost one. */
const DEPTH_MAX = 8;

/** Yields objects, and undefined for each namespace, because that costs reads too. */
export type Steps = AsyncGenerator<Explained | undefined, void>;

export interface Part {
  readonly id: string;
  readonly walk: () => Steps;
}

/** Yields the parts of the root, and then those of each outermost namespace. */
export async function* findParts(root: CommitmentLayer): AsyncGenerator<readonly Part[], void> {
  yield await partsOf(root, 0);
  for await (const layer of inside(root)) yield await partsOf(layer, DEPTH_MAX);
}

async function partsOf(commitment: CommitmentLayer, depth: number): Promise<readonly Part[]> {
  const roots = await rootsIn(commitment);
  const parts = EXPLAINABLE.filter(({ name, keyPrefix = name }) => roots.has(keyPrefix)).map(
    ({ name }): Part => ({
      id: commitment.prefix + name,
      walk: () => listObjects({ commitment }, { kind: name as Primitive }),
    }),
  );
  if (depth === 0 || !roots.has(NAMESPACES)) return parts;
  const id = commitment.prefix + NAMESPACES;
  return [...parts, { id, walk: () => walkInside(commitment, depth) }];
}

async function* walkInside(outer: CommitmentLayer, depth: number): Steps {
  for await (const layer of inside(outer)) {
    yield undefined;
    for (const { walk } of await partsOf(layer, depth - 1)) yield* walk();
  }
}

async function* inside(commitment: CommitmentLayer): AsyncGenerator<CommitmentLayer, void> {
  for await (const { name } of listNamespaces({ commitment }))
    yield { ...commitment, prefix: (commitment.prefix + prefixOf(NAMESPACES, name)) as Bytes };
}

/** Returns the first key segments in use. Each read skips all unused ones before the next key. */
async function rootsIn({ keyspace, prefix }: CommitmentLayer): Promise<ReadonlySet<string>> {
  const roots = [NAMESPACES, ...EXPLAINABLE.map(({ name, keyPrefix = name }) => keyPrefix)];
  const starts = roots.map((root) => `${prefix}${root}/` as Bytes).toSorted();
  const end = prefixEnd(starts.at(-1) as Bytes);
  const found = new Set<string>();
  let next: string | undefined = "";
  for (const key of starts) {
    if (next < key) {
      const range = { key, end, limit: 1, keysOnly: true, skipCount: true };
      next = (await keyspace.call({ kind: "range", ...range })).kvs[0]?.key;
    }
    if (next === undefined) break;
    if (next.startsWith(key)) found.add(key.slice(prefix.length, -1));
  }
  return found;
}
