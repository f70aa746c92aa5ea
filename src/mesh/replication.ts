/**
 * The replicated objects and the presence of one member. Every member has both from its start, so
 * that it stores and passes on data that its own program never opens.
 */
import { fail } from "../base/errors.ts";
import { ID_LENGTH_MAX } from "../mechanisms/kit/values/arguments.ts";
import { nameText, type Name } from "../mechanisms/kit/values/name.ts";
import type { Refused } from "../mechanisms/kit/object/object.ts";
import { invalid } from "../structures/arguments.ts";
import type { Snapshots } from "./objects/snapshots.ts";
import { ObjectTable } from "./objects/table.ts";
import type { ObjectKey } from "./objects/object-key.ts";
import { PEERS, type HasPeers, type Peers } from "./peers.ts";
import { PresenceTable } from "./presence/table.ts";
import { listed } from "./view-log.ts";

/** The result of a leave. `objects` has the type and name of each, such as `pnCounter likes`. */
export type MeshLeft =
  | { readonly ok: true }
  | (Refused<"not-handed-over"> & { readonly objects: readonly string[] });

export interface Replication {
  readonly peers: Peers;
  readonly objects: ObjectTable;
  readonly snapshots: Map<ObjectKey, Snapshots>;
  readonly presence: PresenceTable;
}

/** A process may have the package twice, as ESM and as CommonJS. Both find the same services. */
const REPLICATION: unique symbol = Symbol.for("quorate.mesh.replication");

/** Starts both services, once for each member. They send nothing until they have data or a user. */
export function startReplication(peers: Peers): Replication {
  return ((peers as { [REPLICATION]?: Replication })[REPLICATION] ??= {
    peers,
    objects: new ObjectTable(peers),
    snapshots: new Map(),
    presence: new PresenceTable(peers),
  });
}

/** Says which objects of a member that has ended may have writes that nobody else has. */
export function resultOfLeave({ objects: table, snapshots }: Replication): MeshLeft {
  const keys = table.replicator.isHandedOver ? [] : table.tree.list("").map(({ key }) => key);
  const objects = keys.filter((key) => snapshots.get(key as ObjectKey)?.isSaved !== true).sort();
  if (objects.length === 0) return { ok: true };
  const why = `has left without a hand-over or a snapshot, so writes may be lost: ${listed(objects)}`;
  return { ok: false, reason: "not-handed-over", why, objects };
}

export function replicationOf(object: string, on: HasPeers): Replication {
  const peers = (on as Partial<HasPeers> | null | undefined)?.[PEERS];
  if (peers !== undefined) return startReplication(peers);
  throw invalid(object, "the first argument", on, "the result of await mesh()");
}

/** Returns a name as text. Names travel with every change, so their length is limited. */
export function shortName(object: string, name: Name): string {
  const text = nameText(name, object);
  if (text.length <= ID_LENGTH_MAX) return text;
  const what = `was given a name or key of ${text.length} characters`;
  throw fail("INVALID", { object, what, remedy: `Give at most ${ID_LENGTH_MAX}.` });
}
