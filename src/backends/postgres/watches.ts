/**
 * The watches of one client. Each has a position, and moves on by notices or by reading the history.
 *
 * Invariants:
 * I1 a watch passes a revision only if it knows every change of that revision. So a lost notice costs a read, never an event.
 * I2 a watch whose next revision has been compacted ends with COMPACTED.
 * Cost: no round trip for changes of other keys and for deletions, if the notice names the keys. Else one, shared by all watches.
 */
import type { Bytes } from "../../base/bytes.ts";
import { EMPTY } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import { asFailure } from "../../base/errors.ts";
import type { WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import { OPEN_END } from "../../contract/requests.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Done } from "./commands.ts";
import { Command, int64 } from "./commands.ts";
import type { Row } from "./rows.ts";
import { bounds, keyValue, unescaped } from "./rows.ts";

/** Revisions whose notices are remembered: a new watch usually begins a little in the past. */
const REMEMBERED_MAX = 1_024;
const PROGRESS_MS = 1_000;

/** What a commit says about its revisions. The keys are left out if they do not fit. */
export type Notice = readonly [
  first: number,
  last: number,
  keys?: readonly (readonly [revision: number, key: string, isDeleted: boolean])[],
];

type Change = readonly [revision: number, key: string, after: Row | null, before: Row | null];

interface Watcher {
  readonly request: WatchRequest;
  readonly sink: WatchSink;
  /** It has been given everything up to this revision. */
  position: number;
  /** The revision and the time of its last batch. */
  told: { readonly revision: number; readonly at: number };
  isReading: boolean;
  isHeld: boolean;
}

export class Watches {
  readonly #clock: Clock;
  readonly #read: (command: Command) => Promise<Done>;
  readonly #watchers = new Set<Watcher>();
  readonly #noticed = new Map<number, { readonly key: Bytes; readonly isDeleted: boolean }[]>();
  /** The newest revision that is known to exist. */
  #head = 0;

  /** `read` tries until it has an answer. */
  constructor(clock: Clock, read: (command: Command) => Promise<Done>) {
    this.#clock = clock;
    this.#read = read;
  }

  get size(): number {
    return this.#watchers.size;
  }

  open(request: WatchRequest, sink: WatchSink): WatchHandle {
    const told = { revision: 0, at: -Infinity };
    const watcher: Watcher = { request, sink, position: 0, told, isReading: false, isHeld: false };
    this.#watchers.add(watcher);
    void this.#reading(watcher, this.#start(watcher));
    return {
      resume: () => {
        watcher.isHeld = false;
        this.#advance(watcher);
      },
      cancel: () => void this.#watchers.delete(watcher),
    };
  }

  notice([first, last, keys = []]: Notice): void {
    if (this.#noticed.has(first)) return;
    for (const [revision, key, isDeleted] of keys) {
      const changes = this.#noticed.get(revision) ?? [];
      changes.push({ key: unescaped(key), isDeleted });
      this.#noticed.set(revision, changes);
    }
    for (const revision of this.#noticed.keys()) {
      if (this.#noticed.size <= REMEMBERED_MAX) break;
      this.#noticed.delete(revision);
    }
    this.reach(last);
  }

  /** Brings every watch to `revision`, which exists. */
  reach(revision: number): void {
    this.#head = Math.max(this.#head, revision);
    for (const watcher of this.#watchers) this.#advance(watcher);
  }

  end(reason: Failure): void {
    for (const { sink } of this.#watchers) sink.ended(reason);
    this.#watchers.clear();
  }

  async #start(watcher: Watcher): Promise<void> {
    const { startRevision = 0 } = watcher.request;
    const known = Promise.resolve({ revision: this.#head });
    const { revision } = await (startRevision > 0 ? known : this.#read(new Command()));
    watcher.position = startRevision > 0 ? startRevision - 1 : revision;
    watcher.sink.started(revision);
  }

  #advance(watcher: Watcher): void {
    if (watcher.isReading || watcher.isHeld || !this.#watchers.has(watcher)) return;
    const { request } = watcher;
    const events: WatchEvent[] = [];
    let next = watcher.position + 1;
    for (; next <= this.#head; next++) {
      const wanted = this.#noticed
        .get(next)
        ?.filter(({ key, isDeleted }) => wants(request, key, isDeleted));
      if (wanted?.every(({ isDeleted }) => isDeleted && request.prevKv !== true) !== true) break;
      for (const { key } of wanted) events.push(deletion(key, next));
    }
    this.#deliver(watcher, events, next - 1);
    if (next <= this.#head) void this.#reading(watcher, this.#catchUp(watcher));
  }

  async #catchUp(watcher: Watcher): Promise<void> {
    const { request, position } = watcher;
    const command = new Command();
    const before = request.prevKv === true;
    command.step("changes", { ...bounds(request), after: int64(position), before });
    command.needRevision(request.key, position + 1);
    const { answers } = await this.#read(command);
    const { upTo, changes } = answers[0] as { upTo: number; changes: Change[] };
    const events = changes.map(eventOf).filter(({ kind }) => kind !== request.without);
    if (this.#watchers.has(watcher)) this.#deliver(watcher, events, upTo);
  }

  async #reading(watcher: Watcher, read: Promise<void>): Promise<void> {
    watcher.isReading = true;
    try {
      await read;
      watcher.isReading = false;
      this.#advance(watcher);
    } catch (error) {
      if (this.#watchers.delete(watcher)) watcher.sink.ended(asFailure(error, "watch"));
    }
  }

  #deliver(watcher: Watcher, events: readonly WatchEvent[], revision: number): void {
    const { request, sink, told } = watcher;
    watcher.position = revision;
    const hasMoved = revision > told.revision && revision <= this.#head;
    if (events.length === 0 && !(request.progress === true && hasMoved)) return;
    const at = this.#clock.monotonicMs();
    if (events.length === 0 && at - told.at < PROGRESS_MS) return;
    watcher.told = { revision, at };
    watcher.isHeld = !sink.batch({ revision, events, partial: false });
  }
}

function wants(request: WatchRequest, key: Bytes, isDeleted: boolean): boolean {
  if (request.without === (isDeleted ? "delete" : "put")) return false;
  if (request.end === undefined) return key === request.key;
  return key >= request.key && (request.end === OPEN_END || key < request.end);
}

function deletion(key: Bytes, modRevision: number): WatchEvent {
  const kv = { key, value: EMPTY, createRevision: 0, modRevision, version: 0, lease: 0n };
  return { kind: "delete", kv };
}

function eventOf([revision, key, after, before]: Change): WatchEvent {
  const event: WatchEvent =
    after === null ? deletion(unescaped(key), revision) : { kind: "put", kv: keyValue(after) };
  return before === null ? event : { ...event, prevKv: keyValue(before) };
}
