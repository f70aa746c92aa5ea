/**
 * A window is a time slice of the chaos test that uses fresh keys and is recorded and checked
 * separately. Windows bound the size of the history and the cost of the linearizability check.
 */
import { text, utf8 } from "../../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../../src/base/prng.ts";
import { connect, type Quorate } from "../../../../src/sdk/index.ts";
import type { Header } from "../../../../src/testing/checker/history/history.ts";
import { formatHistory } from "../../../../src/testing/checker/history/lines.ts";
import { until } from "../../../support/until.ts";
import { Recording } from "../recording.ts";
import {
  runCounter,
  counterKey,
  runEditor,
  runLocker,
  runWatchers,
  type Client,
  type IncrementCounts,
  type WindowContext,
} from "./clients.ts";
import type { Pacer } from "./pacer.ts";

/** The timeout for each final read, write or cleanup step after the clients have stopped. */
const END_MS = 60_000;
const MARGIN_MS = 200;

export interface ChaosClients {
  readonly editors: readonly Client[];
  readonly counters: readonly Client[];
  readonly lockers: readonly Client[];
  readonly watcher: Client;
}

export interface WindowResult {
  /** The history, in the input format of `quorate check`. */
  readonly lines: string;
  readonly operations: number;
  readonly indefinite: number;
  readonly ownerships: number;
  readonly told: number;
  readonly counted: IncrementCounts & { readonly found: number };
}

/** Connects all clients of the chaos test. */
export async function connectClients(
  url: string,
  random: Prng,
  sizes: { readonly editors: number; readonly counters: number; readonly lockers: number },
): Promise<ChaosClients> {
  const client = async (name: string): Promise<Client> => ({
    name,
    q: await connect(url, { service: name }),
    random: prng(random.u32()),
  });
  const several = (kind: string, count: number): Promise<Client[]> =>
    Promise.all(Array.from({ length: count }, (_, at) => client(`${kind}${at}`)));
  return {
    editors: await several("editor", sizes.editors),
    counters: await several("counter", sizes.counters),
    lockers: await several("locker", sizes.lockers),
    watcher: await client("watcher"),
  };
}

export async function closeClients({
  editors,
  counters,
  lockers,
  watcher,
}: ChaosClients): Promise<void> {
  const all = [...editors, ...counters, ...lockers, watcher];
  await Promise.all(all.map(({ q }) => q.close()));
}

export async function recordWindow(
  name: string,
  { editors, counters, lockers, watcher }: ChaosClients,
  pace: Pacer,
  isOver: () => boolean,
): Promise<WindowResult> {
  const prefix = `storm/${name}/`;
  const scope = { key: utf8(prefix), end: utf8(`storm/${name}0`) };
  const recording = new Recording();
  const context: WindowContext = { recording, prefix, scope, pace, isOver };
  const { keyspace } = watcher.q.commitment;
  const since = await currentRevision(watcher.q);
  const counted = { certainly: 0, perhaps: 0 };
  let seen = 0;
  const done = new AbortController();
  const watching = runWatchers(context, watcher, since + 1, {
    signal: done.signal,
    seen: (revision) => (seen = revision),
  });
  await Promise.all([
    ...editors.map((each) => runEditor(context, each)),
    ...counters.map((each) => runCounter(context, each, counted)),
    ...lockers.map((each) => runLocker(context, each)),
  ]);
  const last = await finish(watcher, context);
  await until(
    () => seen >= last,
    () => `the watch is at ${seen}, ${last} was written`,
    END_MS,
  );
  done.abort();
  await watching;
  const found = await keyspace.call({ kind: "range", key: counterKey(prefix) });
  await cleanUp(watcher.q, scope);
  const header: Header = { unitMs: 1, marginMs: MARGIN_MS, since, scope: [scope] };
  const count = (holds: (event: Recording["events"][number]) => boolean): number =>
    recording.events.filter(holds).length;
  return {
    lines: formatHistory(recording.events, header),
    operations: recording.completed,
    indefinite: count(({ type }) => type === "indefinite"),
    ownerships: count((each) => each.type === "invoke" && each.call.kind === "release"),
    told: count(({ type }) => type === "batch"),
    counted: {
      ...counted,
      found: Number(found.kvs[0] === undefined ? 0 : text(found.kvs[0].value)),
    },
  };
}

/** Returns the store's current revision. */
async function currentRevision(q: Quorate): Promise<number> {
  const { revision } = await retry(() =>
    q.commitment.keyspace.call({ kind: "range", key: utf8("storm/") }),
  );
  return revision;
}

/**
 * Writes a final key, reads all keys, and returns the revision of the write. A watch that reaches
 * this revision has seen every change.
 */
async function finish(
  { name, q }: Client,
  { recording, scope, prefix }: WindowContext,
): Promise<number> {
  const { keyspace } = q.commitment;
  const put = { kind: "put", key: utf8(`${prefix}end`), value: utf8("") } as const;
  const { revision } = await retry(() => recording.call(name, keyspace, put));
  await retry(() => recording.call(name, keyspace, { kind: "range", ...scope }));
  return revision;
}

/** Deletes the keys of a finished time slice and compacts the store to free the space. */
async function cleanUp(
  { commitment: { keyspace } }: Quorate,
  scope: WindowContext["scope"],
): Promise<void> {
  const { revision } = await retry(() => keyspace.call({ kind: "deleteRange", ...scope }));
  await retry(() => keyspace.call({ kind: "compact", revision }));
}

/** Retries `act` for up to `END_MS`, because an outage may outlast the timeout of one call. */
async function retry<T>(act: () => Promise<T | undefined>): Promise<T> {
  const end = performance.now() + END_MS;
  for (;;) {
    try {
      const result = await act();
      if (result !== undefined) return result;
    } catch (error) {
      if (performance.now() > end) throw error;
    }
    if (performance.now() > end) throw new Error(`no attempt succeeded within ${END_MS} ms`);
  }
}
