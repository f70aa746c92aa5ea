/**
 * The wait graph of a namespace: which process waits for which, and where they form a cycle. It
 * covers locks, read/write locks and semaphores. Candidates of an election wait by design.
 *
 * `deadlock.ts` breaks the cycles that callers declare with `within`. This graph shows the others,
 * from the queues alone.
 *
 * Invariants:
 * - I1 It writes nothing.
 * - I2 Its cost and its size have fixed limits. A result that met a limit has `truncated`.
 */
import { after, type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { decodeKeyPart, prefixEnd } from "../../kit/values/name.ts";
import { withObjectName } from "../../kit/object/object.ts";
import { lock } from "../lock/lock.ts";
import { rwlock } from "../rwlock/rwlock.ts";
import { semaphore } from "../semaphore/semaphore.ts";
import type { LockExplanation, LockParty, Waiter } from "./explain.ts";
import { describe } from "./layout.ts";
import { findCycles, type ProcessWait } from "./wait-cycles.ts";

const KEYS_PER_READ = 2_000;
/** The most keys to scan for each kind. It also bounds the contenders that are read afterwards. */
const KEYS_MAX = 50_000;
const OBJECTS_MAX = 500;
const OBJECTS_AT_ONCE = 32;
/** The limit on the edges that are searched for cycles. */
const SEARCHED_MAX = 5_000;
const EDGES_MAX = 500;
/** The number of edges that the summary of a deadlock names. */
const NAMED_MAX = 4;

const HANDLES = {
  lock,
  rwlock,
  semaphore: (on: OnCommitment, name: string) => semaphore(on, name, { permits: 1 }),
} as const;

/** A process that waits, or that holds something for which another waits. */
export interface WaitNode {
  /** Such as `billing@pod-7 (pid 12)`. Edges and deadlocks name a node by this text. */
  readonly who: string;
  /** True if the process is in one of the graph's `deadlocks`. */
  readonly deadlocked: boolean;
}

/** The process `waiter` waits for an object, and the process `holder` is in its way. */
export interface WaitEdge {
  readonly waiter: string;
  /** Equals `waiter` if two calls of one process compete. */
  readonly holder: string;
  readonly kind: "lock" | "rwlock" | "semaphore";
  readonly name: string;
  /** How long the process has waited for the object, in ms. */
  readonly sinceMs?: number | undefined;
  /** True if the edge is in one of the graph's `deadlocks`. */
  readonly deadlocked: boolean;
}

/**
 * Processes that have waited for each other for at least a second. This is probably a deadlock, but not certainly: in each
 * process, the call that holds may be independent of the call that waits.
 */
export interface Deadlock {
  readonly who: readonly string[];
  /** One sentence that names the processes and the objects. */
  readonly summary: string;
}

export interface WaitGraph {
  readonly nodes: readonly WaitNode[];
  /** The edges in deadlocks come first, then the longest waits. */
  readonly edges: readonly WaitEdge[];
  readonly deadlocks: readonly Deadlock[];
  /** True if a limit was reached, so that some waits are missing. */
  readonly truncated: boolean;
}

type Contended = Pick<WaitEdge, "kind" | "name">;
type Wait = ProcessWait & Contended;

/** A list that a limit may have cut short. */
interface Bounded<T> {
  readonly items: readonly T[];
  readonly truncated: boolean;
}

/**
 * Reads the wait graph of the namespace of `on`. It is not a snapshot.
 *
 * Limits: 50,000 keys of each kind, 500 objects with several contenders, the first 100 holders and
 * waiters of each, and 500 edges in the result.
 *
 * Cost: one round trip for each 2,000 keys, and one for each object with several contenders.
 * `timeoutMs` applies to each.
 */
export async function waitGraph(on: OnCommitment, options: CallOptions = {}): Promise<WaitGraph> {
  requireCallOptions("wait graph", options, {});
  const kinds = Object.keys(HANDLES) as Contended["kind"][];
  const scans = await Promise.all(kinds.map((kind) => findContended(on, kind, options)));
  const objects = scans.flatMap(({ items }) => items);
  const waits = await readWaits(on, objects.slice(0, OBJECTS_MAX), options);
  const graph = graphOf(waits.items);
  const isCut = [...scans, waits, graph].some(({ truncated }) => truncated);
  return { ...graph, truncated: isCut || objects.length > OBJECTS_MAX };
}

/** Finds the objects with at least two contenders. No other object has a waiter. */
async function findContended(
  { commitment: { keyspace, prefix } }: OnCommitment,
  kind: Contended["kind"],
  options: CallOptions,
): Promise<Bounded<Contended>> {
  const names = new Set<string>();
  let key = `${prefix}${kind}/` as Bytes;
  const end = prefixEnd(key);
  let previous: string | undefined;
  let more = true;
  for (let count = 0; more && count < KEYS_MAX; count += KEYS_PER_READ) {
    const range = { key, end, limit: KEYS_PER_READ, keysOnly: true, skipCount: true };
    const reply = keyspace.call({ kind: "range", ...range }, options);
    const page = await withObjectName({ object: "wait graph" }, reply);
    for (const kv of page.kvs) {
      key = after(kv.key);
      const [, part = "", ...rest] = kv.key.slice(prefix.length).split("/");
      if (part === "" || rest.length !== 1) continue;
      if (part === previous) names.add(decodeKeyPart(text(part as Bytes)));
      previous = part;
    }
    more = page.more;
  }
  return { items: [...names].map((name) => ({ kind, name })), truncated: more };
}

async function readWaits(
  on: OnCommitment,
  objects: readonly Contended[],
  options: CallOptions,
): Promise<Bounded<Wait>> {
  const items: Wait[] = [];
  let [edges, truncated] = [0, false];
  const read = async (object: Contended): Promise<readonly Wait[]> => {
    try {
      const state = await HANDLES[object.kind](on, object.name).explain(options);
      const listed = state.holders.length + state.waiters.length;
      truncated ||= state.waiting > 0 && listed < state.holding + state.waiting;
      return waitsFor(object, state);
    } catch (error) {
      if (!QuorateError.is(error, "LAYOUT")) throw error;
      truncated = true;
      return [];
    }
  };
  for (let at = 0; at < objects.length; at += OBJECTS_AT_ONCE) {
    const some = await Promise.all(objects.slice(at, at + OBJECTS_AT_ONCE).map(read));
    for (const wait of some.flat()) {
      edges += wait.blockers.size;
      if (edges > SEARCHED_MAX) return { items, truncated: true };
      items.push(wait);
    }
  }
  return { items, truncated };
}

/** Returns one wait for each process in the queue of an object: that of its first waiter. */
function waitsFor(object: Contended, state: LockExplanation): readonly Wait[] {
  const waits = new Map<string, Wait>();
  for (const each of state.waiters) {
    const waiter = processOf(each);
    if (waits.has(waiter)) continue;
    const blockers = new Map<string, number>();
    for (const blocker of blockersOf(each, state)) {
      const who = processOf(blocker);
      blockers.set(who, (blockers.get(who) ?? 0) + (blocker.weight ?? 1));
    }
    const slack = state.permits === undefined ? 0 : Math.max(0, state.permits - (each.weight ?? 1));
    waits.set(waiter, { ...object, waiter, sinceMs: each.sinceMs, blockers, slack });
  }
  return [...waits.values()];
}

/** A reader that waits while others read is kept out by the writer at the front of the queue. */
function blockersOf(waiter: Waiter, { holders, waiters }: LockExplanation): readonly LockParty[] {
  return waiter.mode === "read" && holders[0]?.mode === "read" ? waiters.slice(0, 1) : holders;
}

/** Names the process of a contender. The label is left out, because it belongs to one handle. */
function processOf({ who, service, host, pid }: LockParty): string {
  return service === undefined ? who : describe({ service, host, pid }, "");
}

function graphOf(waits: readonly Wait[]): WaitGraph {
  const cycleOf = findCycles(waits);
  const all = waits.flatMap((wait) =>
    [...wait.blockers.keys()].map((holder) => {
      const { waiter, kind, name, sinceMs } = wait;
      const cycle = cycleOf(wait, holder);
      return {
        cycle,
        edge: { waiter, holder, kind, name, sinceMs, deadlocked: cycle !== undefined },
      };
    }),
  );
  const shown = all
    .sort(
      ({ edge: a }, { edge: b }) =>
        Number(b.deadlocked) - Number(a.deadlocked) || (b.sinceMs ?? 0) - (a.sinceMs ?? 0),
    )
    .slice(0, EDGES_MAX);
  const cycles = new Map<number, WaitEdge[]>();
  for (const { cycle, edge } of shown)
    if (cycle !== undefined) cycles.set(cycle, [...(cycles.get(cycle) ?? []), edge]);
  const edges = shown.map(({ edge }) => edge);
  const deadlocks = [...cycles.values()].map(deadlockOf);
  const stuck = new Set(deadlocks.flatMap(({ who }) => who));
  const nodes = processesOf(edges).map((who) => ({ who, deadlocked: stuck.has(who) }));
  return { nodes, edges, deadlocks, truncated: shown.length < all.length };
}

function deadlockOf(edges: readonly WaitEdge[]): Deadlock {
  const steps = edges
    .slice(0, NAMED_MAX)
    .map(
      ({ waiter, kind, name, holder }) => `${waiter} waits for ${kind} ${name} behind ${holder}`,
    );
  if (edges.length > NAMED_MAX) steps.push(`and ${edges.length - NAMED_MAX} more`);
  return { who: processesOf(edges), summary: `probably a deadlock: ${steps.join("; ")}` };
}

function processesOf(edges: readonly WaitEdge[]): readonly string[] {
  return [...new Set(edges.flatMap(({ waiter, holder }) => [waiter, holder]))];
}
