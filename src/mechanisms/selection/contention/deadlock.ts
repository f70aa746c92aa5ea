/**
 * Detects deadlocks by reducing the wait graph at one revision.
 *
 * The reduction repeatedly removes each contender that could get its locks and then release them.
 * If the caller is still blocked afterwards, the search follows the chain of contenders that block
 * it. The caller is deadlocked if that chain leads to a key that the caller holds. The result is
 * also exact for semaphores, where any holder can free a permit.
 *
 * Invariants:
 * - I1 There are no false positives. The graph contains only waits that callers have declared. A
 *   contender that the search did not read is assumed to make progress.
 * - I2 Only the youngest waiter in a cycle gets the error. Each waiter checks after joining, and
 *   ignores waiters that joined later.
 * - I3 Lowering `permits` can also cause a deadlock. Only the semaphore's waiters check again. So
 *   their check includes every waiter of another object that joined before the change.
 * - I4 The search reads first what is most likely to be in a cycle: the locks that the caller holds,
 *   then the latest waits of holders, and last the other locks of waiters.
 *
 * Limits: the search reads 28 objects, and 256 contenders per object. A deadlock that needs more is
 * not reported, and lasts until `waitMs` ends.
 *
 * Source: Holt, Some Deadlock Properties of Computer Systems (Computing Surveys 1972), reduction of
 * general resource graphs.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { tokenBase } from "../../kit/token.ts";
import { contenderOf, readQueue } from "./contenders.ts";
import { decodeRecord, describe, objectName, prefixOfKey } from "./layout.ts";
import { decodePermits, permitsKey } from "./permits.ts";
import { type Contender, countHolders, findBlocker, type Rule } from "./rules.ts";
import { type Place, readWaits } from "./wait-records.ts";

const OBJECTS_MAX = 28;
export const CONTENDERS_MAX = 256;
/**
 * The search gives up after it has examined this many contenders, and reports no deadlock. Without
 * a bound, its time would grow with the cube of the graph's size.
 */
const WORK_MAX = 5_000_000;

/**
 * The waiter that checks for a deadlock: the queues in which it waits, and the keys that it holds.
 */
export interface Caller {
  readonly places: readonly Place[];
  readonly rule: Rule;
  readonly held: readonly string[];
  /** The revision at which the caller joined. Later waiters are ignored. */
  readonly created: number;
}

interface Node extends Contender {
  readonly kv: KeyValue;
  readonly prefix: string;
  /** The other locks that this contender must acquire before it releases this lock. */
  readonly after: readonly (Place & { readonly rule: Rule })[];
}

/** A queue that the search has not read yet. Queues with a lower `rank` are read first (I4). */
interface Lead {
  readonly prefix: string;
  readonly rule: Rule;
  readonly rank: number;
}

interface Visited {
  readonly rule: Rule;
  /** The contenders, in the order in which they get the lock. */
  readonly byAge: readonly Node[];
}

/** Throws DEADLOCK (definite) if the caller is the youngest waiter in a cycle. */
export function refuseDeadlock(tx: Tx, caller: Caller): void {
  const { prefix: own = "" } = caller.places[0] ?? {};
  const permits = caller.rule.kind === "permits" ? tx.get(permitsKey(own)) : undefined;
  const isIgnored = ({ prefix, created }: Node): boolean =>
    created > caller.created && (prefix === own || created > (permits?.modRevision ?? 0));
  const graph = new Graph(tx, isIgnored);
  graph.visit(caller);
  graph.reduce();
  for (const place of caller.places) {
    const path = graph.findPath(place, (node) => caller.held.includes(node.key));
    if (path !== undefined) throw deadlockError(tx, place, path);
  }
}

function deadlockError(tx: Tx, place: Place, path: readonly Node[]): Error {
  const base = tokenBase(tx);
  const steps = path.map(({ prefix, kv }) => {
    const who = describe(decodeRecord(kv), kv.key);
    return `${objectName(prefix)} of ${who} (token ${base + kv.createRevision})`;
  });
  const first = path[0]?.kv;
  const cycle = steps.join(", which waits for ");
  return fail("DEADLOCK", {
    object: objectName(place.prefix),
    what: `waiting would never end: it waits for ${cycle}, which waits for this`,
    remedy:
      "Release your locks and retry after a random delay. Pass `within` wherever you nest locks.",
    holder: first === undefined ? undefined : describe(decodeRecord(first), first.key),
    details: { cycle, length: path.length },
  });
}

class Graph {
  readonly #tx: Tx;
  readonly #isIgnored: (node: Node) => boolean;
  readonly #objects = new Map<string, Visited | undefined>();
  readonly #released = new Set<string>();
  #work = 0;

  constructor(tx: Tx, isIgnored: (node: Node) => boolean) {
    this.#tx = tx;
    this.#isIgnored = isIgnored;
  }

  /**
   * Reads the caller's queues, and then the queues for which their contenders wait, recursively.
   * Reads the lead with the lowest rank first (I4).
   */
  visit({ places, rule, held }: Caller): void {
    const open = new Map<string, Lead>(
      places.map(({ prefix }) => [prefix, { prefix, rule, rank: -1 }]),
    );
    const holding = new Set(held.map(prefixOfKey));
    while (open.size > 0 && this.#objects.size < OBJECTS_MAX) {
      const lead = [...open.values()].reduce((best, each) => (each.rank < best.rank ? each : best));
      const object = this.#read(lead);
      open.delete(lead.prefix);
      this.#objects.set(lead.prefix, object);
      if (object === undefined) continue;
      const holders = countHolders(object.rule, object.byAge);
      for (const [at, node] of object.byAge.entries()) {
        if (this.#isIgnored(node)) continue;
        const first = lead.rank + 2 + (at < holders ? 0 : OBJECTS_MAX);
        for (const [nth, { prefix, rule }] of node.after.entries()) {
          const rank = holding.has(prefix as Bytes) ? 0 : first + nth;
          if (!this.#objects.has(prefix) && rank < (open.get(prefix)?.rank ?? Infinity))
            open.set(prefix, { prefix, rule, rank });
        }
      }
    }
  }

  #read({ prefix, rule }: Lead): Visited | undefined {
    // A semaphore has one more key, for its number of permits.
    const { kvs, present, all } = readQueue(this.#tx, prefix, CONTENDERS_MAX + 1);
    if (!all || present.length > CONTENDERS_MAX) return undefined;
    const waits = readWaits(this.#tx, prefix as Bytes);
    const byAge = present.map((kv): Node => {
      const noted = waits.filter(({ held }) => held === kv.key);
      const declared = noted.flatMap((wait) =>
        wait.places.map((place) => ({ ...place, rule: wait.rule })),
      );
      return {
        ...contenderOf(kv),
        kv,
        prefix,
        after: [...declared, ...siblings(kv, prefix, rule)],
      };
    });
    const stored = kvs.find(({ key }) => rule.kind === "permits" && key === permitsKey(prefix));
    return { rule: (stored && decodePermits(stored)) ?? rule, byAge };
  }

  /**
   * Marks each contender that could get its locks and then release them. Such a contender is not
   * deadlocked. Repeats until no more can be marked.
   */
  reduce(): void {
    for (let before = -1; before < this.#released.size;) {
      before = this.#released.size;
      for (const object of this.#objects.values()) {
        for (const node of object?.byAge ?? []) {
          if (this.#work > WORK_MAX) return;
          if (this.#released.has(node.key) || !this.#isServed(object, node)) continue;
          if (node.after.every((place) => this.#waiting(place) === undefined))
            this.#released.add(node.key);
        }
      }
    }
  }

  #isServed(object: Visited | undefined, node: Node): boolean {
    if (object === undefined) return true;
    this.#work += object.byAge.length;
    const left = object.byAge.filter((each) => each === node || !this.#released.has(each.key));
    return findBlocker(object.rule, left, left.indexOf(node)) === undefined;
  }

  /**
   * Returns the waiter with this key if it is still blocked. Ignores waiters that were not read or
   * that joined after the caller.
   */
  #waiting({ prefix, key }: Place): Node | undefined {
    const object = this.#objects.get(prefix);
    this.#work += 1 + (object?.byAge.length ?? 0);
    if (this.#work > WORK_MAX) return undefined;
    const node = object?.byAge.find((each) => each.key === key);
    if (node === undefined || this.#isIgnored(node)) return undefined;
    return this.#isServed(object, node) ? undefined : node;
  }

  /** Returns the contenders that block `waiting` and can never release. */
  #blockers(waiting: Node): readonly Node[] {
    const { rule, byAge = [] } = this.#objects.get(waiting.prefix) ?? {};
    const older = byAge.slice(0, byAge.indexOf(waiting));
    const reads = rule?.kind === "phase" && waiting.shared;
    const last = reads ? older.findLastIndex((each) => !each.shared) : older.length - 1;
    return older.slice(0, last + 1).filter((each) => !this.#released.has(each.key));
  }

  /** Returns the shortest chain of blockers from `place` to a contender that matches `isEnd`. */
  findPath(place: Place, isEnd: (node: Node) => boolean): readonly Node[] | undefined {
    const first = this.#waiting(place);
    if (first === undefined) return undefined;
    const seen = new Set<Node>([first]);
    const open: { readonly at: Node; readonly path: readonly Node[] }[] = [{ at: first, path: [] }];
    for (let step = open.shift(); step !== undefined; step = open.shift()) {
      for (const blocker of this.#blockers(step.at)) {
        const path = [...step.path, blocker];
        this.#work += path.length;
        if (this.#work > WORK_MAX) return undefined;
        if (isEnd(blocker)) return path;
        for (const next of blocker.after) {
          const at = this.#waiting(next);
          if (at === undefined || seen.has(at)) continue;
          seen.add(at);
          open.push({ at, path });
        }
      }
    }
    return undefined;
  }
}

/**
 * Returns the other queue entries of the `q.locks` call that wrote `kv`. Such a call has one entry
 * per lock.
 */
function siblings(kv: KeyValue, prefix: string, rule: Rule): Node["after"] {
  const others = decodeRecord(kv).with ?? [];
  const suffix = kv.key.slice(prefix.length);
  return others
    .filter((each) => each !== prefix)
    .map((each) => ({ prefix: each, key: each + suffix, rule }));
}
