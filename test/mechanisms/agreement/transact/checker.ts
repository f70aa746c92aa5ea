/**
 * Checks that transactions over lists are strictly serializable.
 *
 * Each key holds a list, and a transaction reads lists and appends values that are unique for their
 * key. A read therefore shows the order of all writes before it. That order gives the dependencies
 * between transactions, and the history is valid if they form no cycle. No search is needed.
 *
 * Invariants:
 * - I1 The check is exact. It finds a violation if and only if no serial order explains the history.
 * - I2 A transaction with an unknown outcome counts as committed if a committed one saw its writes.
 *
 * Source: Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental
 * Observations" (VLDB 2020). Rules: SERIAL-1 to SERIAL-4.
 */
import { must } from "../../../../src/base/assert.ts";
import { DependencyGraph } from "./dependency-graph.ts";

export type ListOperation =
  | { readonly kind: "append"; readonly key: string; readonly value: number }
  | { readonly kind: "read"; readonly key: string; readonly values: readonly number[] };

export interface ListTransaction {
  /** Names the transaction in messages. */
  readonly name: string;
  readonly outcome: "committed" | "aborted" | "unknown";
  readonly begunAt: number;
  /** Ignored unless the outcome is `committed`. It must not be before `begunAt`. */
  readonly endedAt: number;
  readonly operations: readonly ListOperation[];
}

export interface Anomaly {
  readonly rule: "SERIAL-1" | "SERIAL-2" | "SERIAL-3" | "SERIAL-4";
  readonly what: string;
}

/** The transaction that appended each value, by key. */
type Writers = ReadonlyMap<string, ReadonlyMap<number, ListTransaction>>;

interface Read {
  readonly by: ListTransaction;
  readonly key: string;
  readonly values: readonly number[];
  /** What the reader itself had appended to the key by then. */
  readonly own: readonly number[];
}

/** Returns the first anomaly, or undefined if `history` is strictly serializable. */
export function checkTransactions(history: readonly ListTransaction[]): Anomaly | undefined {
  const writers = writersOf(history);
  const committed = committedOf(history, writers);
  const reads = [...committed].flatMap(readsOf);
  /** For each key, the longest read. */
  const orders = new Map<string, Read>();
  for (const read of reads)
    if (read.values.length >= (orders.get(read.key)?.values.length ?? 0))
      orders.set(read.key, read);
  for (const read of reads) {
    const anomaly = checkRead(read, must(orders.get(read.key), "the key was read"), writers);
    if (anomaly !== undefined) return anomaly;
  }
  const graph = new DependencyGraph<ListTransaction>();
  addDataDependencies(graph, { committed, reads, orders, writers });
  addRealTimeOrder(graph, committed);
  const cycle = graph.findCycle();
  if (cycle === undefined) return undefined;
  const steps = cycle.map(({ from, label }) => `${from.name} -${label}-> `).join("");
  return { rule: "SERIAL-4", what: `no serial order exists: ${steps}${cycle[0]?.from.name}` };
}

function writersOf(history: readonly ListTransaction[]): Writers {
  const writers = new Map<string, Map<number, ListTransaction>>();
  for (const transaction of history)
    for (const each of transaction.operations)
      if (each.kind === "append")
        writers.set(each.key, (writers.get(each.key) ?? new Map()).set(each.value, transaction));
  return writers;
}

function committedOf(
  history: readonly ListTransaction[],
  writers: Writers,
): ReadonlySet<ListTransaction> {
  const committed = new Set(history.filter(({ outcome }) => outcome === "committed"));
  // The loop also visits the transactions that it adds.
  for (const transaction of committed)
    for (const { key, values } of readsOf(transaction))
      for (const value of values) {
        const writer = writers.get(key)?.get(value);
        if (writer?.outcome === "unknown") committed.add(writer);
      }
  return committed;
}

function readsOf(by: ListTransaction): readonly Read[] {
  return by.operations.flatMap((each, at) =>
    each.kind === "read"
      ? [{ by, key: each.key, values: each.values, own: appended(by, each.key, at) }]
      : [],
  );
}

/** Returns what the first `count` operations of a transaction append to `key`. */
function appended({ operations }: ListTransaction, key: string, count?: number): number[] {
  return operations
    .slice(0, count)
    .flatMap((each) => (each.kind === "append" && each.key === key ? [each.value] : []));
}

function checkRead(read: Read, longest: Read, writers: Writers): Anomaly | undefined {
  const { by, key, values, own } = read;
  const anomaly = (rule: Anomaly["rule"], problem: string): Anomaly => ({
    rule,
    what: `${by.name} read [${values.join()}] from ${key}, but ${problem}`,
  });
  const seen = new Map<ListTransaction, number>();
  for (const value of values) {
    const writer = writers.get(key)?.get(value);
    if (writer === undefined) return anomaly("SERIAL-1", `nobody appended ${value}`);
    if (writer.outcome === "aborted") return anomaly("SERIAL-1", `${writer.name} was aborted`);
    const [all, count] = [appended(writer, key), seen.get(writer) ?? 0];
    if (all[count] !== value) return anomaly("SERIAL-1", `${writer.name} appended [${all.join()}]`);
    seen.set(writer, count + 1);
  }
  if ((seen.get(by) ?? 0) !== own.length || (own.length > 0 && values.at(-1) !== own.at(-1)))
    return anomaly("SERIAL-2", `it had itself appended [${own.join()}]`);
  if (values.some((value, at) => value !== longest.values[at]))
    return anomaly("SERIAL-3", `${longest.by.name} read [${longest.values.join()}]`);
  return undefined;
}

interface Observed {
  readonly committed: ReadonlySet<ListTransaction>;
  readonly reads: readonly Read[];
  readonly orders: ReadonlyMap<string, Read>;
  readonly writers: Writers;
}

/** Adds write-write (ww), write-read (wr) and read-write (rw) dependencies. */
function addDataDependencies(
  graph: DependencyGraph<ListTransaction>,
  { committed, reads, orders, writers }: Observed,
): void {
  /** For each key, the writers at each position. Those that nobody saw share the last one. */
  const positions = new Map<string, readonly (readonly ListTransaction[])[]>();
  for (const [key, byValue] of writers) {
    const order = orders.get(key)?.values ?? [];
    const seen = new Set(order);
    const unseen = [...byValue].filter(([value, by]) => !seen.has(value) && committed.has(by));
    const all = [
      ...order.map((value) => [must(byValue.get(value), "checkRead found the writer")]),
      unseen.map(([, by]) => by),
    ];
    positions.set(key, all);
    for (const [at, later] of all.entries()) graph.addAll(all[at - 1] ?? [], later, `ww(${key})`);
  }
  for (const { by, key, values } of reads) {
    const all = positions.get(key) ?? [];
    graph.addAll(all[values.length - 1] ?? [], [by], `wr(${key})`);
    graph.addAll([by], all[values.length] ?? [], `rw(${key})`);
  }
}

/** Orders each transaction after those that ended before it began. Omits edges that are implied. */
function addRealTimeOrder(
  graph: DependencyGraph<ListTransaction>,
  committed: ReadonlySet<ListTransaction>,
): void {
  const events = [...committed]
    .flatMap((of) => [
      { of, at: of.begunAt, isEnd: false },
      ...(of.outcome === "committed" ? [{ of, at: of.endedAt, isEnd: true }] : []),
    ])
    .sort((a, b) => a.at - b.at || Number(a.isEnd) - Number(b.isEnd));
  let latest: readonly ListTransaction[] = [];
  for (const { of, isEnd } of events)
    if (isEnd) latest = [...latest.filter(({ endedAt }) => endedAt >= of.begunAt), of];
    else graph.addAll(latest, [of], "time");
}
