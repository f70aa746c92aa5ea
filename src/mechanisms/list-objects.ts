/**
 * Lists the objects and the namespaces of a store. It writes nothing.
 *
 * Names are found in the keys. Locks with `etcdName` are not found, because their keys look like
 * those of any other program.
 *
 * Invariants:
 * - I1 A scan reads at most `KEYS_PER_READ` keys of one object, and then skips the rest.
 * - I2 At most `BATCH` objects are explained before the caller asks for them.
 */
import { after, type Bytes, text, utf8 } from "../base/bytes.ts";
import { QuorateError } from "../base/errors.ts";
import { invalidValue, requireCallOptions } from "../contract/call-options.ts";
import type { CallOptions } from "../contract/keyspace.ts";
import type { OnCommitment } from "../contract/layer.ts";
import {
  EXPLAINABLE,
  type Explained,
  explainStored,
  type Primitive,
  selectKinds,
} from "./explain.ts";
import type { Descriptor } from "./kit/methods/descriptor.ts";
import { warn } from "./kit/object/warn.ts";
import { decodeCursor, encodeCursor, type Listed } from "./kit/object/list.ts";
import { decodeKeyPart, keyPart, NAMESPACES, prefixEnd, prefixOf } from "./kit/values/name.ts";
import { objectOf, withObjectName } from "./kit/object/object.ts";

export interface ListNamesOptions extends CallOptions {
  /** Lists only names that start with this text. */
  readonly prefix?: string | undefined;
  /** Lists at most this many. Default: all. */
  readonly limit?: number | undefined;
  /** To continue a listing, pass the `cursor` of its last item. */
  readonly after?: string | undefined;
}

export interface ListObjectsOptions<K extends Primitive = Primitive> extends ListNamesOptions {
  /** Lists only objects of this kind, such as `queue`. Default: all kinds. */
  readonly kind?: K | undefined;
}

type Names = ReturnType<typeof scanNames<Descriptor>>;

const KEYS_PER_READ = 128;
/** After an object has filled a read, its neighbours are probably large too. So short reads follow. */
const SHORT = { reads: 8, keys: 8 };
const BATCH = 32;
const LISTING = { prefix: true, limit: true, after: true } as const;

/**
 * Explains the objects in the namespace of `on`, ordered by kind and then by key. An object that
 * this version cannot read is logged and skipped. The listing is not a snapshot. Throws INVALID.
 * `select` can leave out objects before they are explained.
 *
 * Cost: one round trip per kind, and one or two per object. `timeoutMs` applies to each.
 */
export async function* listObjects<K extends Primitive = Primitive>(
  on: OnCommitment,
  options: ListObjectsOptions<K> = {},
  select: (names: Names) => Names = (all) => all,
): AsyncGenerator<Listed<Explained<K>>, void> {
  requireCallOptions("list", options, { ...LISTING, kind: true });
  const call = { signal: options.signal, timeoutMs: options.timeoutMs };
  const kinds = selectKinds("list", options.kind);
  const names = select(scanNames(on, kinds, options));
  let left = options.limit ?? Infinity;
  do {
    const batch = await take(names, Math.min(BATCH, left));
    if (batch.length === 0) return;
    const explained = batch.map(async ({ kind, name, cursor }) => {
      const object = await explainIfReadable(on, kind, name, call);
      return object === undefined ? [] : [{ ...(object as Explained<K>), cursor }];
    });
    const items = (await Promise.all(explained)).flat();
    left -= items.length;
    yield* items;
  } while (left > 0);
}

/**
 * Lists the namespaces directly inside the namespace of `on` that have any key. Throws INVALID.
 * Cost: at most one round trip per namespace.
 */
export async function* listNamespaces(
  on: OnCommitment,
  options: ListNamesOptions = {},
): AsyncGenerator<Listed<{ readonly name: string }>, void> {
  requireCallOptions("list", options, LISTING);
  let count = 0;
  for await (const { name, cursor } of scanNames(on, [{ name: NAMESPACES }], options)) {
    yield { name, cursor };
    if (++count === options.limit) return;
  }
}

/** Returns the kinds that have any key in the namespace of `on`. Cost: one round trip. */
export async function kindsInUse({ commitment }: OnCommitment): Promise<Primitive[]> {
  const first = { kind: "range", limit: 1, keysOnly: true, skipCount: true } as const;
  const keys = EXPLAINABLE.map((kind) => `${commitment.prefix}${rootOf(kind)}/` as Bytes);
  const success = keys.map((key) => ({ ...first, key, end: prefixEnd(key) }));
  const reply = commitment.keyspace.call({ kind: "txn", compare: [], success, failure: [] });
  const { responses } = await withObjectName({ object: "list" }, reply);
  const isUsed = responses.map((each) => each.kind === "range" && each.kvs.length > 0);
  return EXPLAINABLE.filter((_, at) => isUsed[at]).map(({ name }) => name as Primitive);
}

type Root = Pick<Descriptor, "name" | "keyPrefix" | "tombstone">;

/** Yields the names under each of `kinds` without explaining them. It does not apply `limit`. */
export async function* scanNames<R extends Root>(
  on: OnCommitment,
  kinds: readonly R[],
  options: ListNamesOptions,
): AsyncGenerator<Listed<{ readonly kind: R; readonly name: string }>, void> {
  const { prefix = "", limit = 1, signal, timeoutMs } = options;
  if (typeof prefix !== "string") throw invalidValue("list", "prefix", prefix, "Give text.");
  if (!Number.isSafeInteger(limit) || limit < 1)
    throw invalidValue("list", "limit", limit, "Give a positive whole number.");
  const last = options.after === undefined ? undefined : (decodeCursor(options.after) ?? "");
  const first = kinds.findIndex((kind) => last?.startsWith(`${rootOf(kind)}/`) ?? true);
  if (first < 0)
    throw invalidValue(
      "list",
      "after",
      options.after,
      "Give the cursor of an item of the same listing.",
    );

  const { keyspace, prefix: namespace } = on.commitment;
  for (const kind of kinds.slice(first)) {
    const root = rootOf(kind);
    let key = (namespace + utf8(`${root}/${keyPart(prefix)}`)) as Bytes;
    const end = prefixEnd(key);
    const skipTo = (next: Bytes): void => void (key = next > key ? next : key);
    if (last !== undefined && kind === kinds[first])
      skipTo(prefixEnd((namespace + utf8(last)) as Bytes));
    for (let more = true, shortReads = 0; more && key < end; shortReads--) {
      const count = shortReads > 0 ? SHORT.keys : KEYS_PER_READ;
      const range = { key, end, limit: count, keysOnly: true, skipCount: true };
      const reply = keyspace.call({ kind: "range", ...range }, { signal, timeoutMs });
      const read = await withObjectName({ object: "list" }, reply);
      more = read.more;
      for (const kv of read.kvs) {
        if (kv.key < key) continue;
        const name = nameIn(kv.key.slice(namespace.length), root);
        if (
          name === undefined ||
          (kind.tombstone && kv.key === namespace + prefixOf(root, name) + kind.tombstone)
        ) {
          skipTo(after(kv.key));
          continue;
        }
        const own = prefixOf(root, name);
        skipTo(prefixEnd((namespace + own) as Bytes));
        if (kv === read.kvs[0] && (read.kvs[KEYS_PER_READ - 1]?.key ?? key) < key)
          shortReads = SHORT.reads + 1;
        yield { kind, name, cursor: encodeCursor(own) };
      }
    }
  }
}

/** Returns the object that a key of the store belongs to, or undefined for any other key. */
export function locateKey(
  key: Bytes,
): Readonly<{ namespace: readonly string[]; kind: string; name: string }> | undefined {
  const outer = nameIn(key, NAMESPACES);
  if (outer !== undefined) {
    const inner = locateKey(key.slice(prefixOf(NAMESPACES, outer).length) as Bytes);
    return inner && { ...inner, namespace: [outer, ...inner.namespace] };
  }
  for (const kind of EXPLAINABLE) {
    const name = nameIn(key, rootOf(kind));
    if (name !== undefined) return { namespace: [], kind: kind.name, name };
  }
  return undefined;
}

function rootOf({ name, keyPrefix = name }: Root): string {
  return keyPrefix;
}

/** Returns the name in `<root>/<name>/…`, or undefined if no name is encoded in this way. */
function nameIn(key: string, root: string): string | undefined {
  const [, part = ""] = key.split("/", 2);
  const name = decodeKeyPart(text(part as Bytes));
  return name !== "" && key.startsWith(prefixOf(root, name)) ? name : undefined;
}

async function explainIfReadable(
  on: OnCommitment,
  kind: Descriptor,
  name: string,
  call: CallOptions,
): Promise<Explained | undefined> {
  try {
    if ((await kind.exists?.(on, name, call)) === false) return undefined;
    return await explainStored(on, kind, name, call);
  } catch (error) {
    if (!QuorateError.is(error) || error.code !== "LAYOUT") throw error;
    warn(objectOf(on, kind, name), "left out of the list", error);
    return undefined;
  }
}

/** Returns the next `count` items, or all that remain. Unlike a loop, it leaves `items` open. */
export async function take<T>(items: AsyncIterator<T, void>, count: number): Promise<readonly T[]> {
  const taken: T[] = [];
  do {
    const next = await items.next();
    if (next.done === true) break;
    taken.push(next.value);
  } while (taken.length < count);
  return taken;
}
