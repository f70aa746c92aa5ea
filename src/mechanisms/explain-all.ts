/**
 * Finds and explains the objects of all primitives in all namespaces. It writes nothing.
 *
 * Object names are found by scanning the keys. For primitives that need a session, only keys that
 * end with a lease id count. Locks with `etcdName` are not found, because their keys look like
 * those of any other program.
 *
 * Cost: one round trip per 1,000 keys, and one per name. The result is not a consistent snapshot.
 */
import type { Bytes } from "../base/bytes.ts";
import { after, text, utf8 } from "../base/bytes.ts";
import type { CallOptions } from "../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../contract/layer.ts";
import type { KeyValue } from "../contract/requests.ts";
import type { Explained, Primitive } from "./explain.ts";
import { explain, EXPLAINABLE } from "./explain.ts";
import type { Descriptor } from "./kit/descriptor.ts";
import { decodeKeyPart, prefixEnd } from "./kit/name.ts";

/** An explained object with its namespace. The namespace is "" at the top level. */
export type NamespacedExplanation = Explained & { readonly namespace: string };

/** Identifies an object by namespace, primitive and name. */
export interface ObjectLocation {
  readonly prefix: Bytes;
  readonly namespace: string;
  readonly primitive: Primitive;
  readonly name: string;
}

const NAMESPACE = "ns";
const KEYS_PER_READ = 1_000;
const CONCURRENCY = 64;
/** Matches `<lease in hex>[-<n>]`, the last segment of a holder's or waiter's key. */
const LEASE_SUFFIX = /(^|\/)[0-9a-f]{1,16}(-\d+)?$/;

/**
 * Explains every object, oldest first. A session-based object, such as a lock, is included only if
 * it has a holder or a waiter.
 */
export async function explainAll(
  on: OnCommitment,
  options: CallOptions = {},
  /** Restricts the result to this primitive. */
  only?: string,
): Promise<readonly NamespacedExplanation[]> {
  const locations = (await findObjects(on.commitment, options)).filter(
    ({ primitive }) => only === undefined || primitive === only,
  );
  const found: NamespacedExplanation[] = [];
  for (let at = 0; at < locations.length; at += CONCURRENCY) {
    const some = locations.slice(at, at + CONCURRENCY);
    const explained = some.map(async ({ prefix, namespace, primitive, name }) => {
      const scoped = { commitment: { ...on.commitment, prefix } };
      const all = await explain(scoped, name, { ...options, primitive });
      return all.map((each) => ({ ...each, namespace }));
    });
    found.push(...(await Promise.all(explained)).flat());
  }
  return found;
}

/** Returns the names that have keys, outside all namespaces. `only` restricts the primitive. */
export async function namesInUse(
  layer: CommitmentLayer,
  options: CallOptions,
  only?: string,
): Promise<readonly string[]> {
  const kinds = EXPLAINABLE.filter(({ name }) => only === undefined || name === only);
  const found = await scanKeys(layer, options, kinds.map(rootOf));
  return [...new Set(found.flatMap(({ key }) => parseKey(layer.prefix, key)?.name ?? []))].map(
    nameOf,
  );
}

function rootOf({ name, keyPrefix = name }: Descriptor): string {
  return keyPrefix;
}

/** Returns at least one key of each object whose first key segment is in `roots`. */
async function scanKeys(
  layer: CommitmentLayer,
  options: CallOptions,
  roots: readonly string[],
): Promise<readonly KeyValue[]> {
  const found: KeyValue[] = [];
  for (const root of roots) {
    const first = `${layer.prefix}${utf8(`${root}/`)}` as Bytes;
    const end = prefixEnd(first);
    for (let key = first, more = true; more;) {
      const range = {
        kind: "range",
        key,
        end,
        limit: KEYS_PER_READ,
        keysOnly: true,
        skipCount: true,
      } as const;
      const read = await layer.keyspace.call(range, options);
      found.push(...read.kvs);
      const last = read.kvs.at(-1);
      more = read.more && last !== undefined;
      if (last !== undefined) key = nextScanKey(layer.prefix, last.key);
    }
  }
  return found;
}

/** Returns the locations of all objects, sorted by the age of each object's oldest key. */
async function findObjects(
  layer: CommitmentLayer,
  options: CallOptions,
): Promise<readonly ObjectLocation[]> {
  const found = await scanKeys(layer, options, [...EXPLAINABLE.map(rootOf), NAMESPACE]);
  const locations = new Map<string, ObjectLocation>();
  for (const { key } of found.toSorted((a, b) => a.createRevision - b.createRevision)) {
    const location = locateKey(layer.prefix, key);
    if (location !== undefined)
      locations.set(`${location.prefix}${location.primitive}/${location.name}`, location);
  }
  return [...locations.values()];
}

/**
 * Returns the key at which the scan continues. Skips the rest of the current object's keys, because
 * a `limit` or `once` may have millions. Session-based objects, such as locks, are scanned in full.
 */
function nextScanKey(prefix: Bytes, key: Bytes): Bytes {
  const part = parseKey(prefix, key);
  if (part === undefined || part.descriptor.session === true) return after(key);
  return prefixEnd(key.slice(0, key.length - part.rest.length) as Bytes);
}

interface ParsedKey {
  readonly descriptor: Descriptor;
  /** The leading key segments that encode the namespaces. */
  readonly namespaceSegments: readonly string[];
  readonly name: string;
  /** The rest of the key after the object's name. */
  readonly rest: string;
}

function parseKey(prefix: Bytes, key: Bytes): ParsedKey | undefined {
  const parts = key.slice(prefix.length).split("/");
  let at = 0;
  while (parts[at] === NAMESPACE) at += 2;
  const descriptor = EXPLAINABLE.find(({ name, keyPrefix = name }) => keyPrefix === parts[at]);
  const [, name, ...rest] = parts.slice(at);
  if (descriptor === undefined || name === undefined || rest.length === 0) return undefined;
  return { descriptor, namespaceSegments: parts.slice(0, at), name, rest: rest.join("/") };
}

/**
 * Returns the location of the object that `key` belongs to, or undefined. For primitives that need
 * a session, only the keys of holders and waiters count.
 */
export function locateKey(prefix: Bytes, key: Bytes): ObjectLocation | undefined {
  const part = parseKey(prefix, key);
  if (part === undefined) return undefined;
  const { descriptor, namespaceSegments, name, rest } = part;
  // Other programs may use the same short key prefix. So count only keys of the exact form
  // `<prefix>/<name>/`.
  const isOurs = descriptor.keyPrefix === undefined || rest === "";
  if (descriptor.session === true ? !LEASE_SUFFIX.test(rest) : !isOurs) return undefined;
  const namespace = namespaceSegments.filter((_, index) => index % 2 === 1).map(nameOf);
  const namespacePrefix = namespaceSegments.map((each) => `${each}/`).join("");
  return {
    prefix: (prefix + namespacePrefix) as Bytes,
    namespace: namespace.join("/"),
    primitive: descriptor.name as Primitive,
    name: nameOf(name),
  };
}

function nameOf(part: string): string {
  return decodeKeyPart(text(part as Bytes));
}
