/**
 * Acquires several locks at once: all or none, with one token.
 *
 * A call joins all queues in one transaction, so any two calls have the same order in every queue
 * and cannot deadlock each other. A call can still block code that nests the same locks. It then
 * yields: it leaves all queues but one, and joins them again later (see `acquire.ts`).
 *
 * Cost: one round trip and one flush for any number of names, and one key per name.
 */
import { must } from "../../../base/assert.ts";
import { fail } from "../../../base/errors.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { type Name, nameText, prefixOf } from "../../kit/values/name.ts";
import { type Kind, relatedObject, requireGuarantee } from "../../kit/object/object.ts";
import { Held } from "../../kit/holds/session-hold.ts";
import { requireSlowMs } from "../../kit/methods/slowness.ts";
import { acquirable } from "../contention/acquire.ts";
import type { Acquirable, ContenderOptions } from "../contention/api.ts";
import { NAMES_MAX } from "../contention/contenders.ts";
import { explain, type LockExplanation } from "../contention/explain.ts";
import { type Leasable, leasable } from "../contention/lease.ts";
import type { LockObject, Queues } from "../contention/lock-object.ts";
import { LOCK } from "../lock/lock.ts";

export const LOCKS: Kind = {
  name: "locks",
  keyPrefix: "lock",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface LocksOptions extends ContenderOptions {}

/** Acquires all of the named locks, or none. It has no `watch`: watch each lock instead. */
export interface LocksHandle extends Acquirable, Leasable {
  readonly names: readonly string[];
  /**
   * Returns the holder and the waiters of each lock. To follow changes, use `q.lock(name).watch()`.
   * Cost: one round trip per name.
   */
  explain(options?: CallOptions): Promise<readonly LockExplanation[]>;
}

/**
 * Returns a handle for the locks `names`, without I/O. Throws INVALID unless there are 1 to 16
 * distinct, valid names. Throws GUARANTEE if the backend lacks a required guarantee.
 */
export function locks(
  on: OnCommitment,
  names: readonly Name[],
  options: LocksOptions = {},
): LocksHandle {
  requireKnownOptions("locks", options, { label: true, slowMs: true });
  const parsed = parseNames(names);
  const object = `locks ${parsed.join(", ")}`;
  const layer = requireGuarantee(on.commitment, LOCKS.requires, object);
  const { label, slowMs } = options;
  const prefixes = parsed.map((name) => prefixOf("lock", name));
  const prefix = must(prefixes[0], "there is at least one name");
  const rule = { kind: "first" } as const;
  const queues: Queues = {
    layer,
    object,
    primitive: LOCKS.name,
    prefix,
    rule,
    etcdName: false,
    names: parsed,
    prefixes,
  };
  const lockOf = (name: string): LockObject =>
    Object.assign(relatedObject(layer, LOCK, name), {
      primitive: LOCK.name,
      rule,
      etcdName: false,
    });
  requireSlowMs(object, slowMs);
  return {
    names: parsed,
    ...acquirable<Held, unknown>({
      on: queues,
      claimOptions: {},
      parseClaim: () => ({ label, slowMs }),
      newHold: (acquired) => new Held(acquired),
    }),
    ...leasable(queues, {}, () => ({ label, slowMs })),
    explain: (given) => Promise.all(parsed.map((name) => explain(lockOf(name), given))),
  };
}

function parseNames(names: readonly Name[]): readonly string[] {
  if (!Array.isArray(names)) {
    const remedy = "Give a list of names; q.lock is for one.";
    throw invalid("locks", `has a ${typeof names} as its names`, remedy);
  }
  const number = names.find((each) => typeof each === "number");
  if (number !== undefined && names.some((each) => typeof each === "string")) {
    const remedy = 'Give each name in its own list, such as [["order", 42]] or [["order"], [42]].';
    throw invalid("locks", `has ${number}, which may be a name or a part of one`, remedy);
  }
  const parsed = names.map((each: Name) => nameText(each, "locks"));
  if (parsed.length === 0 || parsed.length > NAMES_MAX)
    throw invalid("locks", `has ${parsed.length} names`, `Give 1 to ${NAMES_MAX} names.`);
  const repeated = parsed.find((each, at) => parsed.indexOf(each) !== at);
  if (repeated === undefined) return parsed;
  throw invalid(`locks ${parsed.join(", ")}`, `names ${repeated} twice`, "Name each lock once.");
}

function invalid(object: string, what: string, remedy: string): Error {
  return fail("INVALID", { object, what, remedy });
}
