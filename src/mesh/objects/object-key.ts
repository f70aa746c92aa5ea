/** The types of replicated objects, and the key that names an object on all members. */
import { Malformed } from "../../base/codec.ts";
import { ID_LENGTH_MAX } from "../../mechanisms/kit/values/arguments.ts";
import { GCounter, PNCounter } from "../../structures/convergence/counters.ts";
import type { Crdt, Replica } from "../../structures/convergence/crdt.ts";
import type { DotStore } from "../../structures/convergence/dot-store.ts";
import type { MapFieldType } from "../../structures/convergence/map-fields.ts";
import { OrMap } from "../../structures/convergence/or-map.ts";
import { OrSet } from "../../structures/convergence/or-set.ts";
import { LwwRegister, MvRegister } from "../../structures/convergence/registers.ts";
import { Sequence } from "../../structures/convergence/sequence.ts";

interface CrdtType {
  create(replica?: Replica): Crdt;
  /** Throws a `QuorateError` for the bytes of anything else. */
  fromBytes(bytes: Uint8Array): Crdt;
}

const typeOf = (
  type: { new (replica?: Replica): Crdt } & Pick<CrdtType, "fromBytes">,
): CrdtType => ({
  create: (replica) => new type(replica),
  fromBytes: (bytes) => type.fromBytes(bytes),
});

const mapOf = (of: MapFieldType): CrdtType => ({
  create: (replica) => new OrMap(of, replica),
  fromBytes: (bytes) => {
    const map = OrMap.fromBytes(bytes);
    if (map.of !== of) throw new Malformed("a map has values of another type");
    return map;
  },
});

export type TypeName = MapFieldType | "gCounter" | "fugueSequence" | `orMap(${MapFieldType})`;

export const TYPES: Readonly<Record<TypeName, CrdtType>> = {
  gCounter: typeOf(GCounter),
  pnCounter: typeOf(PNCounter),
  lwwRegister: typeOf(LwwRegister),
  mvRegister: typeOf(MvRegister),
  orSet: typeOf(OrSet),
  fugueSequence: typeOf(Sequence),
  "orMap(pnCounter)": mapOf("pnCounter"),
  "orMap(lwwRegister)": mapOf("lwwRegister"),
  "orMap(mvRegister)": mapOf("mvRegister"),
  "orMap(orSet)": mapOf("orSet"),
};

/**
 * The type and the name, such as `pnCounter likes`. Two types under one name are two objects, so
 * neither can damage the other.
 */
export type ObjectKey = `${TypeName} ${string}`;

/** Throws `Malformed` for a key of an unknown type. */
export function parseKey(key: string): { readonly type: TypeName; readonly name: string } {
  const [, type = "", name = ""] = /^(\S+) (.+)$/s.exec(key) ?? [];
  if (Object.hasOwn(TYPES, type) && name.length <= ID_LENGTH_MAX)
    return { type: type as TypeName, name };
  throw new Malformed("not the key of an object");
}

/** Returns the entries of a set or a map. */
export function storeOf(state: Crdt): DotStore | undefined {
  if (state instanceof OrSet) return OrSet.storeOf(state);
  return state instanceof OrMap ? OrMap.storeOf(state) : undefined;
}
