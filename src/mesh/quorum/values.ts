/**
 * Turns a user's values into bytes and back, and resolves siblings. Replicas never look into a value.
 *
 * Invariant: a CRDT that a read returns has a replica id that no other change has used, unless it
 * contains every change that was made under that id. A read can be stale, and a CRDT that has missed
 * its own change would number the next one the same.
 */
import { fromArray, text, toArray, utf8, type Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import { JSON_REMEDY, toJsonData } from "../../contract/json-data.ts";
import {
  validateWithSchema,
  type StandardSchema,
} from "../../mechanisms/kit/values/standard-schema.ts";
import { invalid } from "../../structures/arguments.ts";
import type { Crdt } from "../../structures/convergence/crdt.ts";
import { requireSchema } from "../arguments.ts";

/** Creates an empty CRDT: `orSet`, or `(options) => orMap("pnCounter", options)`. */
export type CreateCrdt<C> = (options: { readonly replica: string }) => C;

/** The class of every CRDT reads what its `toBytes` wrote. */
interface CrdtClass {
  fromBytes(bytes: Uint8Array): Crdt;
}

export interface ValueOptions {
  readonly schema?: StandardSchema | undefined;
  readonly merge?: ((siblings: never[]) => unknown) | undefined;
  readonly crdt?: CreateCrdt<Crdt> | undefined;
}

export interface Values {
  readonly isCrdt?: true;
  encode(value: unknown): Promise<Bytes>;
  decode(bytes: Bytes): Promise<unknown>;
  /** Returns the merged value. It is absent if the store does not resolve siblings. */
  merge?(siblings: readonly unknown[]): unknown;
  /** Returns what `change` makes of the merged value, encoded. */
  update(key: string, siblings: readonly unknown[], change: Change): Promise<Bytes>;
}
type Change = (value: unknown) => unknown;

export function valuesOf(object: string, options: ValueOptions, random: Entropy): Values {
  const { schema, merge, crdt } = options;
  if (schema !== undefined) requireSchema(object, "schema", schema);
  if (merge !== undefined && typeof merge !== "function")
    throw invalid(object, "merge", merge, "a function from the siblings to one value");
  if (crdt === undefined) return jsonValues(object, options);
  if (!isMergeable(crdt)) {
    const accepted =
      'a CRDT that has merge(), such as orSet or (options) => orMap("orSet", options)';
    throw invalid(object, "crdt", crdt, accepted);
  }
  if ((schema ?? merge) === undefined) return crdtValues(object, crdt, random);
  const what = "was given crdt together with merge or schema";
  throw fail("INVALID", { object, what, remedy: "Give only crdt, or leave it out." });
}

function jsonValues(object: string, { schema, merge }: ValueOptions): Values {
  const validated = async (data: unknown, what: string): Promise<unknown> => {
    const result = await validateWithSchema(schema, data);
    if ("value" in result) return result.value;
    const remedy = "Correct the value, or the schema.";
    throw fail("INVALID", {
      object,
      what: `${what} does not fit the schema: ${result.problem}`,
      remedy,
    });
  };
  const encode = async (value: unknown): Promise<Bytes> => {
    const json = toJsonData(value, "value");
    if ("problem" in json)
      throw fail("INVALID", { object, what: json.problem, remedy: JSON_REMEDY });
    if (json.value === undefined) throw invalid(object, "the value", undefined, "JSON data");
    await validated(json.value, "the value");
    return utf8(JSON.stringify(json.value));
  };
  const decode = async (bytes: Bytes): Promise<unknown> =>
    await validated(
      parsed(object, (): unknown => JSON.parse(text(bytes))),
      "a stored value",
    );
  if (merge === undefined) {
    const [what, remedy] = ["cannot update without resolving siblings", "Give merge or crdt."];
    return {
      encode,
      decode,
      update: () => Promise.reject(fail("INVALID", { object, what, remedy })),
    };
  }
  const resolve = (siblings: readonly unknown[]): unknown =>
    siblings.length > 1 ? merge([...siblings] as never[]) : siblings[0];
  return {
    encode,
    decode,
    merge: resolve,
    update: async (_key, siblings, change) => await encode(await change(resolve(siblings))),
  };
}

/** The total size of the last updates that a member remembers, to continue their replica ids. */
const REMEMBERED_BYTES_MAX = 16 * 1024 * 1024;

function crdtValues(object: string, crdt: CreateCrdt<Crdt>, random: Entropy): Values {
  const type = classOf(crdt);
  const updates = new Map<string, { readonly replica: string; readonly bytes: Bytes }>();
  let rememberedBytes = 0;
  const forget = (key: string): void => {
    const last = updates.get(key);
    if (updates.delete(key)) rememberedBytes -= sizeOf(key, last?.bytes ?? "");
  };
  const decode = (bytes: Bytes): Crdt => parsed(object, () => type.fromBytes(toArray(bytes)));
  const join = (siblings: readonly unknown[], replica = id63(random).toString(36)): Crdt => {
    const joined = crdt({ replica });
    for (const sibling of siblings) joined.merge(sibling as Crdt);
    return joined;
  };
  // `merge` throws INVALID for anything but a CRDT of this type.
  const encode = (value: unknown): Bytes => fromArray(join([value]).toBytes());
  return {
    isCrdt: true,
    encode: async (value) => encode(value),
    decode: async (bytes) => decode(bytes),
    merge: (siblings) => join(siblings),
    update: async (key, siblings, change) => {
      const last = updates.get(key);
      // A concurrent update of this key must not find the same id.
      forget(key);
      const canContinue = last !== undefined && !join(siblings).merge(decode(last.bytes));
      const replica = canContinue ? last.replica : id63(random).toString(36);
      const value = join(siblings, replica);
      const returned = await change(value);
      // A delta of `value` changes nothing here. Another replica would otherwise be dropped.
      if (returned !== value && returned instanceof value.constructor)
        value.merge(returned as Crdt);
      const bytes = fromArray(value.toBytes());
      forget(key);
      updates.set(key, { replica, bytes });
      rememberedBytes += sizeOf(key, bytes);
      for (const oldest of updates.keys()) {
        if (rememberedBytes <= REMEMBERED_BYTES_MAX) break;
        forget(oldest);
      }
      return bytes;
    },
  };
}

function isMergeable(crdt: CreateCrdt<Crdt>): boolean {
  try {
    const hasMerge = typeof crdt({ replica: "reader" }).merge === "function";
    return hasMerge && typeof classOf(crdt).fromBytes === "function";
  } catch {
    return false;
  }
}

function classOf(crdt: CreateCrdt<Crdt>): CrdtClass {
  return crdt({ replica: "reader" })?.constructor as unknown as CrdtClass;
}

function sizeOf(key: string, bytes: string): number {
  return key.length + bytes.length + 128;
}

function parsed<T>(object: string, parse: () => T): T {
  try {
    return parse();
  } catch (cause) {
    const what = "has a stored value of another type";
    throw fail(
      "INVALID",
      { object, what, remedy: "Give every member the same option crdt." },
      cause,
    );
  }
}
