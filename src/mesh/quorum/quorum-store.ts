/**
 * The quorum store: keys that n members of a mesh store, without a leader. It belongs to the intent
 * layer. It loses no acknowledged write, but it cannot say "only if": concurrent writes all succeed.
 *
 * Sources: DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store" (2007). Preguiça et
 * al., "Dotted Version Vectors: Logical Clocks for Optimistic Replication" (2010).
 */
import type { JsonOf } from "../../contract/json-data.ts";
import { nameText, type Name } from "../../mechanisms/kit/values/name.ts";
import type { StandardSchema } from "../../mechanisms/kit/values/standard-schema.ts";
import { invalid } from "../../structures/arguments.ts";
import type { Crdt } from "../../structures/convergence/crdt.ts";
import { PEERS, type HasPeers } from "../peers.ts";
import type {
  CrdtQuorumStore,
  MergingQuorumStore,
  QuorumStore,
  QuorumStoreOptions,
} from "./api.ts";
import { Handle } from "./handle.ts";
import { parseSettings } from "./settings.ts";
import { valuesOf, type CreateCrdt, type ValueOptions } from "./values.ts";

/**
 * Opens the quorum store `name` on this member. A replica first reads its storage, and then serves.
 * Siblings are resolved by `merge`, which must not depend on their order, or by the CRDT `crdt`.
 * Throws CONFIG (definite) if `storage` holds the data of another replica.
 */
export function quorumStore<C extends Crdt>(
  mesh: HasPeers,
  name: Name,
  options: QuorumStoreOptions & {
    /** Creates the CRDT that each value is, such as `orSet`. Reads then merge the siblings. */
    readonly crdt: CreateCrdt<C>;
  },
): Promise<CrdtQuorumStore<C>>;
export function quorumStore<In, Out = JsonOf<In>>(
  mesh: HasPeers,
  name: Name,
  options: QuorumStoreOptions & {
    /** The schema of a value, from any library that implements Standard Schema. */
    readonly schema?: StandardSchema<In, Out> | undefined;
    /** Combines the siblings of a read into one value. It must not depend on their order. */
    readonly merge: (siblings: Out[]) => Out;
  },
): Promise<MergingQuorumStore<unknown extends In ? Out : In, Out>>;
export function quorumStore<In = unknown, Out = JsonOf<In>>(
  mesh: HasPeers,
  name: Name,
  options: QuorumStoreOptions & { readonly schema?: StandardSchema<In, Out> | undefined },
): Promise<QuorumStore<In, Out>>;
export async function quorumStore(
  mesh: HasPeers,
  given: Name,
  options: QuorumStoreOptions & ValueOptions,
): Promise<QuorumStore> {
  const name = nameText(given, "quorum store");
  const object = `quorum store ${name}`;
  const peers = mesh?.[PEERS];
  if (peers === undefined)
    throw invalid(object, "the first argument", mesh, "the result of await mesh()");
  const settings = parseSettings(object, peers.me.name, options);
  const store = new Handle(peers, name, settings, valuesOf(object, options, peers.random));
  await store.open();
  if (settings.storage !== undefined && !options.replicas.includes(peers.me.name))
    peers.warn(
      `${object} has storage, but ${peers.me.name} is not one of its replicas, so it only hands its data over. If it should be one, correct the member's name.`,
    );
  return store;
}
