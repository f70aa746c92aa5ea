/**
 * Dotted version vectors track the versions of a value that many clients write through a few
 * replicas. Each version has a dot, which pairs the replica that accepted the write with a counter.
 *
 * Invariants:
 * - I1 A replica drops a version if and only if it knows of a write whose context includes that
 *   version.
 * - I2 The context has one entry per replica, however many clients write.
 * - I3 Merging is commutative, associative and idempotent.
 *
 * Source: Almeida, Baquero, Gonçalves, Preguiça and Fonte, "Scalable and Accurate Causality
 * Tracking for Eventually Consistent Stores" (2014).
 */
import { invalid, requireInteger, requireText } from "../arguments.ts";
import { Counters, type Vector } from "./logical.ts";

export interface DottedVersion<T> {
  readonly replica: string;
  readonly counter: number;
  readonly value: T;
}

/**
 * The state that replicas store and exchange. It can be serialised as JSON if values of type `T`
 * can.
 */
export interface DottedState<T> {
  readonly context: Vector;
  readonly versions: readonly DottedVersion<T>[];
}

/**
 * One replica's copy of a value. It keeps all concurrent writes until a client reads and overwrites
 * them.
 */
export interface DottedVersions<T> {
  /**
   * Returns the values of all concurrent writes, and a version vector (`context`) to pass to `put`.
   */
  get(): { readonly values: T[]; readonly context: Vector };
  /**
   * Writes a value. Pass the `context` from a `get` at any replica to replace the values that this
   * `get` returned. Without `context`, all existing values are kept alongside the new value.
   */
  put(value: T, context?: Vector): void;
  /**
   * Merges the result of `toJSON()` from any replica. States may be merged in any order and more
   * than once. If `state` is invalid, throws INVALID and changes nothing.
   */
  merge(state: DottedState<T>): void;
  toJSON(): DottedState<T>;
}

const OBJECT = "dottedVersions";

/**
 * Creates the local copy of a replicated value for the replica named `replica`. It starts with no
 * versions. After a restart, either merge the replica's last state before writing or use a new
 * replica name.
 */
export function dottedVersions<T>(replica: string): DottedVersions<T> {
  requireText(OBJECT, "replica", replica);
  const known = new Counters();
  let versions: readonly DottedVersion<T>[] = [];
  return {
    get: () => ({ values: versions.map(({ value }) => value), context: known.toVector() }),
    put: (value, context = {}) => {
      const seen = Counters.parse(OBJECT, context);
      known.include(seen);
      const written = { replica, counter: known.increment(replica), value };
      versions = [...versions.filter((each) => isNewTo(seen, each)), written].sort(byDot);
    },
    merge: (state) => {
      const seen = parseContext(state);
      const theirs = new Set(state.versions.map(dotOf));
      const kept = versions.filter((each) => isNewTo(seen, each) || theirs.has(dotOf(each)));
      versions = [...kept, ...state.versions.filter((each) => isNewTo(known, each))].sort(byDot);
      known.include(seen);
    },
    toJSON: () => ({ context: known.toVector(), versions: [...versions] }),
  };
}

/**
 * Returns the version vector of `state`, after checking that the vector includes every version
 * stored in `state`.
 */
function parseContext(state: DottedState<unknown>): Counters {
  if (!Array.isArray(state?.versions))
    throw invalid(OBJECT, "state", state, "the result of toJSON()");
  const context = Counters.parse(OBJECT, state.context);
  for (const version of state.versions as (DottedVersion<unknown> | null)[]) {
    const replica = requireText(OBJECT, "the replica of a version", version?.replica);
    requireInteger(OBJECT, "the counter of a version", version?.counter, 1, context.get(replica));
  }
  return context;
}

function isNewTo(context: Counters, { replica, counter }: DottedVersion<unknown>): boolean {
  return counter > context.get(replica);
}

function dotOf({ replica, counter }: DottedVersion<unknown>): string {
  return `${counter} ${replica}`;
}

function byDot(a: DottedVersion<unknown>, b: DottedVersion<unknown>): number {
  return a.counter - b.counter || (a.replica < b.replica ? -1 : 1);
}
