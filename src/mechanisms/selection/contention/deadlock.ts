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
 *   and then the latest waits of holders.
 * - I5 The search reads queues only if wait records lead to a lock that the caller holds. So locks
 *   that are nested in one order cost no more in a longer queue.
 *
 * Limits: the search reads 28 objects. A deadlock that needs more is not reported, and lasts until
 * `waitMs` ends.
 *
 * Source: Holt, Some Deadlock Properties of Computer Systems (Computing Surveys 1972), reduction of
 * general resource graphs.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { tokenBase } from "../../kit/holds/token.ts";
import { contenderOf, readQueue } from "./contenders.ts";
import { decodeRecord, describe, objectName, prefixOfKey } from "./layout.ts";
import { decodePermits, permitsKey } from "./permits.ts";
import { type Contender, findBlocker, type Rule } from "./rules.ts";
import { type Place, readWaits } from "./wait-records.ts";

const OBJECTS_MAX = 28;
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
  readonly after: readonly Place[];
}

/** A queue that the search has not read yet. Queues with a lower `rank` are read first (I4). */
interface Lead {
  readonly prefix: string;
  readonly rule: Rule;
  readonly rank: number;
}

interface Reached extends Lead {
  /** The waits of the object's holders, by the holder's key. The latest is first. */
  readonly waits: ReadonlyMap<string, readonly Place[]>;
}

interface Visited {
  readonly rule: Rule;
  /** The contenders, in the order in which they get the lock. */
  readonly byAge: readonly Node[];
}

/** Throws DEADLOCK (definite) if the caller is the youngest waiter in a cycle. */
export function refuseDeadlock(tx: Tx, caller: Caller): void {
  const reached = followWaits(tx, caller);
  if (!caller.held.some((key) => reached.has(prefixOfKey(key)))) return;
  const { prefix: own = "" } = caller.places[0] ?? {};
  const permits = caller.rule.kind === "permits" ? tx.get(permitsKey(own)) : undefined;
  const isIgnored = ({ prefix, created }: Node): boolean =>
    created > caller.created && (prefix === own || created > (permits?.modRevision ?? 0));
  const graph = new Graph(isIgnored);
  for (const each of reached.values()) graph.read(tx, each);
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

/** Follows the wait records from the caller's queues (I4). Returns the objects by their prefix. */
function followWaits(tx: Tx, { places, rule, held }: Caller): ReadonlyMap<string, Reached> {
  const open = new Map<string, Lead>(
    places.map(({ prefix }) => [prefix, { prefix, rule, rank: -1 }]),
  );
  const [holding, reached] = [new Set<string>(held.map(prefixOfKey)), new Map<string, Reached>()];
  while (open.size > 0 && reached.size < OBJECTS_MAX) {
    const lead = [...open.values()].reduce((best, each) => (each.rank < best.rank ? each : best));
    const waits = new Map<string, Place[]>();
    open.delete(lead.prefix);
    reached.set(lead.prefix, { ...lead, waits });
    for (const { held, places, rule } of readWaits(tx, lead.prefix as Bytes)) {
      const after = waits.get(held) ?? [];
      waits.set(held, after);
      for (const { prefix, key } of places) {
        const rank = holding.has(prefix) ? 0 : lead.rank + 2 + after.length;
        after.push({ prefix, key });
        if (!reached.has(prefix) && rank < (open.get(prefix)?.rank ?? Infinity))
          open.set(prefix, { prefix, rule, rank });
      }
    }
  }
  return reached;
}

class Graph {
  readonly #isIgnored: (node: Node) => boolean;
  readonly #objects = new Map<string, Visited>();
  /** The contenders that are not known to get their lock, by key. */
  readonly #blocked = new Map<string, Node>();
  readonly #released = new Set<string>();
  #work = 0;

  constructor(isIgnored: (node: Node) => boolean) {
    this.#isIgnored = isIgnored;
  }

  /** Reads an object's queue. If none of its holders waits, the object cannot be in a cycle. */
  read(tx: Tx, { prefix, rule, waits }: Reached): void {
    if (waits.size === 0) return;
    const { kvs, present } = readQueue(tx, prefix);
    const byAge = present.map((kv): Node => {
      return Object.assign(contenderOf(kv), { kv, prefix, after: waits.get(kv.key) ?? [] });
    });
    for (const node of byAge) if (!this.#isIgnored(node)) this.#blocked.set(node.key, node);
    const stored = kvs.find(({ key }) => rule.kind === "permits" && key === permitsKey(prefix));
    this.#objects.set(prefix, { rule: (stored && decodePermits(stored)) ?? rule, byAge });
  }

  /**
   * Marks each contender that could get its locks and then release them. Such a contender is not
   * deadlocked. Repeats until no more can be marked.
   */
  reduce(): void {
    for (let before = Infinity; this.#blocked.size < before && this.#work <= WORK_MAX;) {
      before = this.#blocked.size;
      for (const object of this.#objects.values()) this.#serve(object);
    }
  }

  /** Serves a queue in its order, up to the first contender that stays blocked. */
  #serve({ rule, byAge }: Visited): void {
    // To a waiter, all holders that cannot release are like one contender.
    let stuck: Contender | undefined;
    for (const node of byAge) {
      this.#work += 1 + node.after.length;
      if (this.#released.has(node.key)) continue;
      if (stuck !== undefined && findBlocker(rule, [stuck, node], 1) !== undefined) return;
      this.#blocked.delete(node.key);
      if (node.after.some(({ key }) => this.#blocked.has(key)))
        stuck = { ...node, weight: node.weight + (stuck?.weight ?? 0) };
      else this.#released.add(node.key);
    }
  }

  /** Returns the contenders that block `waiting` and can never release. */
  #blockers(waiting: Node): readonly Node[] {
    const { rule, byAge = [] } = this.#objects.get(waiting.prefix) ?? {};
    const older = byAge.slice(0, byAge.indexOf(waiting));
    this.#work += older.length;
    const reads = rule?.kind === "phase" && waiting.shared;
    const last = reads ? older.findLastIndex((each) => !each.shared) : older.length - 1;
    return older.slice(0, last + 1).filter((each) => !this.#released.has(each.key));
  }

  /** Returns the shortest chain of blockers from `place` to a contender that matches `isEnd`. */
  findPath(place: Place, isEnd: (node: Node) => boolean): readonly Node[] | undefined {
    const first = this.#blocked.get(place.key);
    if (first === undefined) return undefined;
    const seen = new Set<Node>([first]);
    const open: { readonly at: Node; readonly path: readonly Node[] }[] = [{ at: first, path: [] }];
    for (let step = open.shift(); step !== undefined; step = open.shift()) {
      for (const blocker of this.#blockers(step.at)) {
        const path = [...step.path, blocker];
        this.#work += path.length + blocker.after.length;
        if (this.#work > WORK_MAX) return undefined;
        if (isEnd(blocker)) return path;
        for (const next of blocker.after) {
          const at = this.#blocked.get(next.key);
          if (at === undefined || seen.has(at)) continue;
          seen.add(at);
          open.push({ at, path });
        }
      }
    }
    return undefined;
  }
}
