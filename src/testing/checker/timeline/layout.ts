/**
 * Lays out a timeline. Picks a window around the violation, gives each event in it a column, and
 * puts overlapping operations in separate rows.
 *
 * Invariants:
 * - I1 The window covers at most `OPERATIONS_MAX` invocations, those nearest to the violation.
 * - I2 Columns show the order of events and are not to scale.
 * - I3 No two bars in a row overlap.
 */
import type { Fault, History, Operation, Indexed, WatchStream } from "../history/history.ts";

export const OPERATIONS_MAX = 2_000;
/** The fraction of the drawn operations that come after the violation. */
const FRACTION_AFTER = 0.25;

/** A bar from one column to another. */
export interface Bar {
  readonly operation: Operation;
  readonly from: number;
  readonly to: number;
  /** Whether the operation continues past `to` for an unknown time. */
  readonly open: boolean;
}
export interface Mark {
  readonly column: number;
  readonly kind: "batch" | "stands" | "ended" | "lost" | "observed" | "state";
  readonly label: string;
  readonly details: string;
}
export interface Lane {
  readonly name: string;
  readonly rows: readonly (readonly Bar[])[];
  readonly marks: readonly Mark[];
}
export interface Band {
  readonly what: string;
  readonly from: number;
  readonly to: number;
}
export interface Layout {
  readonly lanes: readonly Lane[];
  readonly bands: readonly Band[];
  /** The labels of the time axis. */
  readonly ticks: readonly { readonly column: number; readonly at: number }[];
  readonly columns: number;
  readonly failure: number | undefined;
  readonly shown: number;
  readonly all: number;
}

const TICKS = 8;

/**
 * Lays out the part of the history around the event index `failure`. Without `failure`, lays out
 * the end of the history. Each process has a horizontal lane, and the lanes named in `first` go on
 * top.
 */
export function layout(
  history: History,
  failure: number | undefined,
  first: ReadonlySet<string>,
): Layout {
  const window = windowOf(history, failure ?? history.events);
  const chosen = history.operations.filter((each) => overlaps(each, window));
  const columns = columnsOf(history, chosen, window);
  const end = columns.size;
  const lanes = (all: readonly Lane[]): readonly Lane[] => [
    ...all.filter(({ name }) => first.has(name)),
    ...all.filter(({ name }) => !first.has(name)),
  ];
  const column = (place: number): number =>
    columns.get(place) ?? (place < window.from ? 0 : Math.max(0, end - 1));
  return {
    lanes: lanes(lanesOf(history, chosen, column, (place) => columns.has(place), end)),
    bands: bandsOf(history.faults, window, column, end),
    ticks: [...columns]
      .filter(([, at]) => at % TICKS === 0)
      .map(([place, at]) => ({ column: at, at: history.times[place] ?? 0 })),
    columns: end,
    failure: failure === undefined ? undefined : column(failure),
    shown: chosen.length,
    all: history.operations.length,
  };
}

interface Window {
  readonly from: number;
  readonly to: number;
}

/** Returns the event index at which the operation's bar ends. */
function drawnTo(operation: Operation): number {
  return Number.isFinite(operation.returned)
    ? operation.returned
    : (operation.failed ?? operation.invoked);
}

function overlaps(operation: Operation, { from, to }: Window): boolean {
  return operation.invoked <= to && drawnTo(operation) >= from;
}

/** Returns a window of at most `OPERATIONS_MAX` invocations around `failure`. */
function windowOf({ operations, events }: History, failure: number): Window {
  if (operations.length <= OPERATIONS_MAX) return { from: 0, to: events };
  const near = operations.findIndex(({ invoked }) => invoked > failure);
  const middle = near < 0 ? operations.length : near;
  const wanted = Math.min(operations.length, middle + Math.floor(OPERATIONS_MAX * FRACTION_AFTER));
  const first = Math.max(0, wanted - OPERATIONS_MAX);
  const last = Math.min(operations.length, first + OPERATIONS_MAX);
  const to = last === operations.length ? events : (operations[last]?.invoked ?? events) - 1;
  // Do not extend the window back to the start of operations that are still pending. That could
  // make the window too large.
  return { from: operations[first]?.invoked ?? 0, to };
}

function columnsOf(
  history: History,
  chosen: readonly Operation[],
  { from, to }: Window,
): ReadonlyMap<number, number> {
  const places = [
    ...chosen.flatMap((each) => [each.invoked, drawnTo(each)]),
    ...history.watches.flatMap(({ requested, confirmed, batches, ended }) =>
      [requested, confirmed, ...batches, ended].flatMap((each) => each?.place ?? []),
    ),
    ...[history.losses, history.observations, history.states, history.faults].flatMap((all) =>
      all.map(({ place }) => place),
    ),
  ].filter((place) => place >= from && place <= to);
  const sorted = [...new Set(places)].sort((a, b) => a - b);
  return new Map(sorted.map((place, at) => [place, at]));
}

function bandsOf(
  faults: readonly Indexed<Fault>[],
  { from, to }: Window,
  column: (place: number) => number,
  end: number,
): readonly Band[] {
  const open = new Map<string, Indexed<Fault>>();
  const bands: Band[] = [];
  const add = (begin: Indexed<Fault>, last: number): void => {
    if (begin.place > to || last < from) return;
    bands.push({ what: begin.what, from: column(begin.place), to: last > to ? end : column(last) });
  };
  for (const fault of faults) {
    const begun = open.get(fault.fault);
    if (fault.phase === "once") add(fault, fault.place);
    else if (fault.phase === "begin") open.set(fault.fault, begun ?? fault);
    else if (begun !== undefined) {
      open.delete(fault.fault);
      add(begun, fault.place);
    }
  }
  for (const fault of open.values()) add(fault, Number.POSITIVE_INFINITY);
  return bands;
}

function lanesOf(
  history: History,
  chosen: readonly Operation[],
  column: (place: number) => number,
  inside: (place: number) => boolean,
  end: number,
): readonly Lane[] {
  const bars = new Map<string, Bar[]>();
  for (const operation of chosen) {
    const open = !Number.isFinite(operation.returned);
    const from = column(operation.invoked);
    const to = Math.max(column(drawnTo(operation)), from + 1);
    const bar = { operation, from, to: open ? Math.min(to + 2, end + 1) : to, open };
    const own = bars.get(operation.process);
    if (own === undefined) bars.set(operation.process, [bar]);
    else own.push(bar);
  }
  const marks = marksOf(history, column, inside);
  const names = [...new Set([...bars.keys(), ...marks.keys()])].sort(byName);
  return names.map((name) => ({
    name,
    rows: rowsOf(bars.get(name) ?? []),
    marks: marks.get(name) ?? [],
  }));
}

/** Compares names in natural order, so that `c2` sorts before `c10`. */
function byName(a: string, b: string): number {
  const [left, right] = [a, b].map((name) =>
    name.replaceAll(/\d+/g, (digits) => digits.padStart(8, "0")),
  ) as [string, string];
  return left < right ? -1 : left > right ? 1 : 0;
}

function rowsOf(bars: readonly Bar[]): readonly (readonly Bar[])[] {
  const rows: Bar[][] = [];
  for (const bar of bars) {
    const free = rows.find((row) => (row.at(-1) as Bar).to <= bar.from);
    if (free === undefined) rows.push([bar]);
    else free.push(bar);
  }
  return rows;
}

function marksOf(
  { watches, losses, observations, states }: History,
  column: (place: number) => number,
  inside: (place: number) => boolean,
): Map<string, Mark[]> {
  const marks = new Map<string, Mark[]>();
  const put = (
    lane: string,
    place: number,
    kind: Mark["kind"],
    label: string,
    details: string,
  ): void => {
    if (!inside(place)) return;
    const own = marks.get(lane);
    const mark = { column: column(place), kind, label, details };
    if (own === undefined) marks.set(lane, [mark]);
    else own.push(mark);
  };
  for (const watch of watches) putWatch(watch, put);
  for (const { process, place, name, token } of losses)
    put(process, place, "lost", "✕", `${process} lost ${name}, token ${token}`);
  for (const { process, place, name, token } of observations)
    put(
      process,
      place,
      "observed",
      String(token ?? "–"),
      `${process} observed the leader of ${name}: token ${token ?? "none"}`,
    );
  for (const { member, place, revision, hash } of states)
    put(
      `member ${member}`,
      place,
      "state",
      String(revision),
      `${member} at revision ${revision}: ${hash}`,
    );
  return marks;
}

function putWatch(
  { requested, confirmed, batches, ended }: WatchStream,
  put: (lane: string, place: number, kind: Mark["kind"], label: string, details: string) => void,
): void {
  const lane = `watch ${requested.watch}`;
  const from = requested.from === undefined ? "from now on" : `from revision ${requested.from}`;
  put(lane, requested.place, "stands", "▷", `${lane} of ${requested.process}, requested ${from}`);
  if (confirmed !== undefined)
    put(lane, confirmed.place, "stands", "▶", `confirmed at revision ${confirmed.revision}`);
  for (const { place, revision, events } of batches) {
    const lines = events.map(({ kind, kv }) => `${kind} ${kv.key} @${kv.modRevision} ${kv.value}`);
    const label = events.length === 0 ? "·" : String(events.length);
    put(lane, place, "batch", label, [`up to revision ${revision}`, ...lines].join("\n"));
  }
  if (ended !== undefined) put(lane, ended.place, "ended", "■", `ended: ${ended.code ?? "closed"}`);
}
