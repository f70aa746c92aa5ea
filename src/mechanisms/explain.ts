/**
 * Explains all objects with a given name: their holders, waiters and stored state. It writes
 * nothing. A claim made with `q.locks` appears under the lock of each name.
 */
import { text, type Bytes } from "../base/bytes.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { requireCallOptions } from "../contract/call-options.ts";
import { TROUBLE_PREFIX } from "../contract/deadline.ts";
import type { CallOptions } from "../contract/keyspace.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { type AnyExplanation, descriptors } from "./descriptors.ts";
import type { Descriptor } from "./kit/methods/descriptor.ts";
import { joinFacts } from "./kit/methods/explanation.ts";
import { type Name, prefixEnd } from "./kit/values/name.ts";
import { objectOf, type PrimitiveObject, withObjectName } from "./kit/object/object.ts";

/** The kind of an object, such as `queue`. */
export type Primitive = AnyExplanation["kind"];

/** The result of `explain()` on the handle of an object. `kind` tells which fields it has. */
export type Explained<K extends Primitive = Primitive> = AnyExplanation & { readonly kind: K };

/** The primitives that have objects of their own, in the order of all listings. */
export const EXPLAINABLE: readonly Descriptor[] = descriptors.filter(
  ({ inspectOptions }) => inspectOptions !== undefined,
);

export interface ExplainOptions<K extends Primitive = Primitive> extends CallOptions {
  /** Explains only the object of this kind. Default: all kinds. */
  readonly kind?: K | undefined;
}

/**
 * Explains the objects called `name`. Throws INVALID for an invalid name or an unknown kind.
 *
 * Cost: one round trip per kind, and one per object found.
 */
export async function explain<K extends Primitive = Primitive>(
  on: OnCommitment,
  name: Name,
  options: ExplainOptions<K> = {},
): Promise<readonly Explained<K>[]> {
  requireCallOptions(`explain ${String(name)}`, options, { kind: true });
  const { kind, ...call } = options;
  const found = selectKinds(`explain ${String(name)}`, kind).map(async (each) =>
    (await exists(on, each, name, call)) ? [await explainStored(on, each, name, call)] : [],
  );
  return (await Promise.all(found)).flat() as Explained<K>[];
}

/** Explains one object. Returns undefined if it does not exist. Cost: two round trips. */
export async function explainOne<K extends Primitive>(
  on: OnCommitment,
  kind: K,
  name: Name,
  options: CallOptions = {},
): Promise<Explained<K> | undefined> {
  return (await explain(on, name, { ...options, kind }))[0];
}

/** Returns the descriptor of `kind`, or all if it is undefined. Throws INVALID about `object`. */
export function selectKinds(object: string, kind: string | undefined): readonly Descriptor[] {
  const selected = EXPLAINABLE.filter(({ name }) => kind === undefined || name === kind);
  if (selected.length > 0) return selected;
  throw fail("INVALID", {
    object,
    what: `there is no kind ${String(kind)}`,
    remedy: `Use ${EXPLAINABLE.map(({ name }) => name).join(", ")}, or omit it for all kinds.`,
  });
}

/** Reports whether anything is stored for an object. Cost: one round trip. */
export async function exists(
  on: OnCommitment,
  descriptor: Descriptor,
  name: Name,
  options: CallOptions,
): Promise<boolean> {
  const object = objectOf(on, descriptor, name);
  if (descriptor.exists !== undefined) return await descriptor.exists(on, name, options);
  const key = object.withNamespace(object.prefix);
  const range = { key, end: prefixEnd(key), limit: 2, keysOnly: true, skipCount: true };
  const reply = object.layer.keyspace.call({ kind: "range", ...range }, options);
  const tombstone = descriptor.tombstone && key + descriptor.tombstone;
  return (await withObjectName(object, reply)).kvs.some((kv) => kv.key !== tombstone);
}

/** Explains an object without checking that it exists. */
export async function explainStored(
  on: OnCommitment,
  descriptor: Descriptor,
  name: Name,
  options: CallOptions,
): Promise<Explained> {
  const handle = descriptor.handle(on, name as never, descriptor.inspectOptions as never) as {
    explain(options: CallOptions): Promise<Explained>;
  };
  const [explained, why] = await Promise.all([
    handle.explain(options),
    deadlineTrouble(objectOf(on, descriptor, name), options),
  ]);
  return why === undefined
    ? explained
    : { ...explained, trouble: joinFacts(explained.trouble, why) };
}

/** Returns why a deadline of the object keeps failing, if one does and the caller may read that. */
async function deadlineTrouble(
  on: PrimitiveObject,
  options: CallOptions,
): Promise<string | undefined> {
  const key = on.withNamespace((TROUBLE_PREFIX + on.prefix) as Bytes);
  const range = { kind: "range", key, end: prefixEnd(key), limit: 1, skipCount: true } as const;
  try {
    const [note] = (await withObjectName(on, on.layer.keyspace.call(range, options))).kvs;
    return note && `a deadline is set aside: ${text(note.value).replace(/^\d+ /, "")}`;
  } catch (error) {
    if (QuorateError.is(error, "PERMISSION_DENIED")) return undefined;
    throw error;
  }
}
