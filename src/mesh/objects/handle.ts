/**
 * What the handles of all replicated objects have in common. A handle holds nothing: it looks its
 * object up at each call, so any number of handles agree.
 *
 * Rules: REPL-1 to REPL-14.
 */
import { fail } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { plural } from "../../base/plural.ts";
import { requireCallOptions, requireKnownOptions } from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import { YEAR_MS } from "../../mechanisms/kit/values/arguments.ts";
import {
  explanationOf,
  joinFacts,
  type Explanation,
} from "../../mechanisms/kit/methods/explanation.ts";
import type { Name } from "../../mechanisms/kit/values/name.ts";
import type { Accepted } from "../../mechanisms/kit/object/results.ts";
import { invalid, requireInteger } from "../../structures/arguments.ts";
import type { Crdt } from "../../structures/convergence/crdt.ts";
import type { Synced, SyncOptions } from "../anti-entropy/replicator.ts";
import type { HasPeers } from "../peers.ts";
import { replicationOf, shortName, type Replication } from "../replication.ts";
import { ifChanged, subscribe } from "../subscribe.ts";
import { SnapshotStore } from "./snapshot-store.ts";
import { Snapshots } from "./snapshots.ts";
import { conflictText, DESTROYED, TOO_LARGE } from "./table.ts";
import { parseKey, type ObjectKey, type TypeName } from "./object-key.ts";

export interface ReplicatedOptions {
  /** A connection to a backend. The object is saved there, and restored from there. */
  readonly snapshots?: OnCommitment | undefined;
  /** A change is saved within this time, if the backend answers. Default: 10,000. */
  readonly snapshotEveryMs?: number | undefined;
}

export interface ReplicatedExplanation extends Explanation<"replicated", never, never> {
  /** Such as `pnCounter` or `orMap(orSet)`. */
  readonly type: string;
  /** `unknown` if this member has not heard of any write. */
  readonly state: "unknown" | "present" | "destroyed";
  /** The size of the serialised state. Computing it takes time in proportion. */
  readonly sizeBytes: number;
  /** The other types that are used under this name. */
  readonly conflicts: readonly string[];
}

/**
 * A CRDT of which every member has a copy. Reads and writes use this member's copy, and never wait.
 * A write throws INVALID for an invalid argument, CLOSED after this member has left, and
 * KEY_NOT_FOUND if the object was destroyed. All are definite.
 */
export interface Replicated<Value> {
  /** A copy of the current value. */
  readonly value: Value;
  /**
   * Yields the current value, and then the latest value after each change. It ends when `signal`
   * aborts, this member leaves, or the object is destroyed.
   */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<Value, void>;
  /**
   * Compares all objects with every member of the view, and waits for this object's snapshot to be
   * restored. With `ok`, this member has all that they had at the call, and they have all that it
   * had. Cost: at least one round trip to each member.
   */
  sync(options?: SyncOptions): Promise<Synced>;
  /**
   * Merges this copy with its snapshot now. Needs `snapshots`. Throws the backend's errors.
   * `timeoutMs` limits each request.
   */
  save(options?: CallOptions): Promise<void>;
  /** Deletes the object on all members and in its snapshot, for good. Concurrent writes are lost. */
  destroy(): Accepted;
  explain(): ReplicatedExplanation;
}

/** How the methods of one type reach the object. */
export interface Access<C> {
  readonly read: () => C;
  /** `values` are the user's data in this write. */
  readonly write: (mutate: (state: C) => Crdt, ...values: unknown[]) => void;
}

const VALUE_LENGTH_MAX = 256 * 1024;

/** Returns the common methods together with `methodsOf`, whose getters stay getters. */
export function handleOf<C extends Crdt, Methods extends object>(
  type: TypeName,
  [on, given, options = {}]: readonly [HasPeers, Name, (ReplicatedOptions | undefined)?],
  methodsOf: (access: Access<C>) => Methods,
): Replicated<C["value"]> & Methods {
  const name = shortName(type, given);
  const key: ObjectKey = `${type} ${name}`;
  const replication = replicationOf(key, on);
  const { objects } = replication;
  const { replicator } = objects;
  requireKnownOptions(key, options, { snapshots: true, snapshotEveryMs: true });
  const rivals = objects.get(key) === undefined ? objects.rivalsOf(key) : [];
  if (rivals.length > 0) {
    const what = `the name is already used for ${rivals.join(" and ")}`;
    throw fail("INVALID", { object: key, what, remedy: "Use that type, or another name." });
  }
  keepSnapshots(replication, key, options);
  replicator.start();
  const snapshots = (): Snapshots | undefined => replication.snapshots.get(key);
  const read = (): C => objects.stateOf(key) as C;

  const common: Replicated<unknown> = {
    get value() {
      return read().value;
    },
    watch: (watching = {}) => {
      requireKnownOptions(key, watching, { signal: true });
      return watch(replication, key, watching.signal);
    },
    sync: (syncing) => {
      const kept = snapshots();
      return replicator.sync(key, syncing, kept && (() => kept.restore()));
    },
    save: async (saving) => {
      requireCallOptions(key, saving, {});
      const kept = snapshots();
      if (kept === undefined) throw invalid(key, "snapshots", undefined, "a connection to save to");
      await kept.save(saving);
    },
    destroy: () => {
      replicator.requireMember(key);
      const duplicate = objects.get(key) === DESTROYED;
      objects.destroy(key);
      return { ok: true, duplicate };
    },
    explain: () => explain(replication, key, snapshots()),
  };
  const write: Access<C>["write"] = (mutate, ...values) => {
    replicator.requireMember(key);
    requireShort(key, values);
    objects.write(key, (state) => mutate(state as C));
  };
  const methods = Object.getOwnPropertyDescriptors(methodsOf({ read, write }));
  return Object.defineProperties(common, methods) as Replicated<C["value"]> & Methods;
}

function watch(
  { peers, objects }: Replication,
  key: ObjectKey,
  signal: AbortSignal | undefined,
): AsyncGenerator<unknown, void> {
  const destroyed = new AbortController();
  if (objects.get(key) === DESTROYED) destroyed.abort();
  const listen = (push: (changed: true) => void): Cancel => {
    push(true);
    return objects.listen(key, () =>
      objects.get(key) === DESTROYED ? destroyed.abort() : push(true),
    );
  };
  const ends = { closing: peers.signal, signals: [signal, destroyed.signal] };
  const read = ifChanged(() => objects.stateOf(key).value);
  return subscribe({ listen, unreadMax: 1, ...ends }, read);
}

function keepSnapshots(replication: Replication, key: ObjectKey, options: ReplicatedOptions): void {
  const { snapshots: backend, snapshotEveryMs } = options;
  if (backend === undefined && snapshotEveryMs === undefined) return;
  if (backend?.commitment === undefined)
    throw invalid(key, "snapshots", backend, "the result of await connect()");
  const everyMs = requireInteger(key, "snapshotEveryMs", snapshotEveryMs ?? 10_000, 1, YEAR_MS);
  const { peers, objects, snapshots: all } = replication;
  const kept = all.get(key);
  const { type, name } = parseKey(key);
  const store = kept?.settings.store.isIn(backend)
    ? kept.settings.store
    : new SnapshotStore(backend, peers.mesh, type, name);
  if (kept === undefined) all.set(key, new Snapshots(peers, objects, key, { store, everyMs }));
  else kept.use({ store, everyMs });
}

function explain(
  { objects }: Replication,
  key: ObjectKey,
  snapshots: Snapshots | undefined,
): ReplicatedExplanation {
  const { type, name } = parseKey(key);
  const held = objects.get(key);
  const state = held === undefined ? "unknown" : held === DESTROYED ? held : "present";
  const sizeBytes = typeof held === "object" ? held.toBytes().length : 0;
  const conflicts = [...new Set([...objects.rivalsOf(key), ...(snapshots?.rivals ?? [])])];
  const trouble = joinFacts(
    conflicts.length > 0 && conflictText(conflicts),
    objects.isTooLarge(key) && TOO_LARGE,
    snapshots?.problem !== undefined && `snapshots fail: ${snapshots.problem}`,
    objects.refused > 0 && `this member has refused ${plural(objects.refused, "change")}`,
  );
  const summary = `${type}, ${state === "present" ? plural(sizeBytes, "byte") : state}`;
  const explanation = explanationOf("replicated", { name }, summary, trouble);
  return { ...explanation, type, state, sizeBytes, conflicts };
}

/** A write must fit into one message. Values that are not JSON are left for the CRDT to refuse. */
function requireShort(object: string, values: readonly unknown[]): void {
  let length = 0;
  try {
    length = values.length === 0 ? 0 : JSON.stringify(values).length;
  } catch {
    return;
  }
  if (length <= VALUE_LENGTH_MAX) return;
  const what = `was given ${length} characters of JSON in one write`;
  const remedy = `Give at most ${VALUE_LENGTH_MAX}. Store a large value elsewhere, and its key here.`;
  throw fail("INVALID", { object, what, remedy });
}
