/**
 * The watches of one client. Each watch advances through commit notifications or by
 * reading the history.
 *
 * Invariants:
 * - I1 A watch moves past a revision only when all changes of that revision are known. A lost
 *   notification causes an extra read, but no lost event.
 * - I2 A watch whose next revision has been compacted ends with COMPACTED.
 *
 * Cost: one round trip to read the changes, shared by all watches. If the notification lists the
 * changed keys, only puts whose values a watch wants need that read. If it lists ranges, only the
 * watches that overlap them need the read. Watches of single keys share one scan of the history.
 */
import { after as following, EMPTY, type Bytes } from "../../base/bytes.ts";
import { asFailure, fail, type Failure } from "../../base/errors.ts";
import type { WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import { OPEN_END } from "../../contract/requests.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { Command, int64, type Executed } from "./commands.ts";
import { bounds, keyValue, requireVersioned, type Dialect, type Row } from "./dialect.ts";
import { decodeNotice, type Notice, type Noticed } from "./notices.ts";

/**
 * The number of recent revisions whose notifications are cached. The cache helps because a new
 * watch usually starts a few revisions back.
 */
const CACHED_REVISIONS_MAX = 1_024;
const SHARED_KEYS_MAX = 256;
const PROGRESS_MS = 1_000;

type Change = readonly [revision: number, key: string, after: Row | null, before: Row | null];

interface Watcher {
  readonly request: WatchRequest;
  readonly sink: WatchSink;
  /** All events up to this revision have been delivered. */
  position: number;
  /** The revision and monotonic time of the last delivered batch. */
  lastBatch: { readonly revision: number; readonly at: number };
  isReading: boolean;
  isPaused: boolean;
}

interface Changes {
  readonly upTo: number;
  readonly events: readonly WatchEvent[];
}

/** One read of the history for several single keys. */
interface SharedRead {
  readonly keys: Bytes[];
  readonly changes: Promise<Changes>;
}

export class Watches {
  readonly #dialect: Dialect;
  readonly #clock: Clock;
  readonly #read: (command: Command) => Promise<Executed>;
  readonly #watchers = new Set<Watcher>();
  readonly #noticed = new Map<number, Noticed>();
  /** The shared reads that have not been sent, by position and `prevKv`. */
  readonly #shared = new Map<string, SharedRead>();
  /** The newest revision that is known to exist. */
  #head = 0;

  /** `read` must retry transient errors itself. */
  constructor(dialect: Dialect, clock: Clock, read: (command: Command) => Promise<Executed>) {
    this.#dialect = dialect;
    this.#clock = clock;
    this.#read = read;
  }

  get size(): number {
    return this.#watchers.size;
  }

  open(request: WatchRequest, sink: WatchSink): WatchHandle {
    const lastBatch = { revision: 0, at: -Infinity };
    const watcher: Watcher = {
      request,
      sink,
      position: 0,
      lastBatch,
      isReading: false,
      isPaused: false,
    };
    this.#watchers.add(watcher);
    void this.#awaitRead(watcher, this.#start(watcher));
    return {
      resume: () => {
        watcher.isPaused = false;
        this.#advance(watcher);
      },
      cancel: () => void this.#watchers.delete(watcher),
    };
  }

  handleNotice(notice: Notice): void {
    const [first, last] = notice;
    if (this.#noticed.has(first)) return;
    const noticed = decodeNotice(notice);
    if (noticed !== undefined && last - first < CACHED_REVISIONS_MAX)
      for (let revision = first; revision <= last; revision++) this.#noticed.set(revision, noticed);
    for (const revision of this.#noticed.keys()) {
      if (this.#noticed.size <= CACHED_REVISIONS_MAX) break;
      this.#noticed.delete(revision);
    }
    this.advanceTo(last);
  }

  /** Call it when the server may have changed. The new one may lack revisions of the old one. */
  forgetNotices(): void {
    this.#noticed.clear();
  }

  /** Advances every watch to `revision`, which must be committed. */
  advanceTo(revision: number): void {
    this.#head = Math.max(this.#head, revision);
    for (const watcher of this.#watchers) this.#advance(watcher);
  }

  end(reason: Failure): void {
    for (const { sink } of this.#watchers) sink.ended(reason);
    this.#watchers.clear();
  }

  /** Ends all watches and forgets the known revisions. Call it after the store has lost writes. */
  restart(reason: Failure): void {
    this.forgetNotices();
    this.#head = 0;
    this.end(reason);
  }

  async #start(watcher: Watcher): Promise<void> {
    const { key, end, startRevision = 0 } = watcher.request;
    requireVersioned(this.#dialect, key, end);
    if (end !== undefined && this.#dialect.mayHoldUnversioned?.(key, end) === true)
      throw fail("GUARANTEE", {
        object: "watch",
        what: `includes the keys of rate limits, whose changes ${this.#dialect.name} does not record`,
        remedy:
          "Watch a longer prefix that is outside of l/. To follow a limit, use its own watch.",
      });
    const known = Promise.resolve({ revision: this.#head });
    const { revision } = await (startRevision > 0 ? known : this.#read(new Command(this.#dialect)));
    watcher.position = startRevision > 0 ? startRevision - 1 : revision;
    watcher.sink.started(revision);
  }

  #advance(watcher: Watcher): void {
    if (watcher.isReading || watcher.isPaused || !this.#watchers.has(watcher)) return;
    const { request } = watcher;
    const events: WatchEvent[] = [];
    let next = watcher.position + 1;
    while (next <= this.#head) {
      const noticed = this.#noticed.get(next);
      if (noticed === undefined || noticed.ranges.some((range) => overlaps(request, range))) break;
      const from = next;
      const wanted = noticed.keys.filter(
        ({ revision, key, isDeleted }) => revision >= from && wants(request, key, isDeleted),
      );
      const needsValues = request.keysOnly !== true && wanted.some(({ isDeleted }) => !isDeleted);
      if (needsValues || (request.prevKv === true && wanted.length > 0)) break;
      for (const { key, revision, isDeleted } of wanted)
        events.push(keyEvent(isDeleted ? "delete" : "put", key, revision));
      next = noticed.last + 1;
    }
    this.#deliver(watcher, events, next - 1);
    if (next <= this.#head) void this.#awaitRead(watcher, this.#catchUp(watcher));
  }

  async #catchUp(watcher: Watcher): Promise<void> {
    const { request, position } = watcher;
    const { upTo, events } = await (request.end === undefined
      ? this.#readShared(request, position)
      : this.#readChanges(request, position));
    const wanted = events.filter(({ kind, kv }) => wants(request, kv.key, kind === "delete"));
    if (this.#watchers.has(watcher)) this.#deliver(watcher, wanted, upTo);
  }

  /** Reads one key's changes. Watches at the same position share one read within a tick. */
  #readShared({ key, prevKv }: WatchRequest, position: number): Promise<Changes> {
    const name = `${position} ${prevKv === true}`;
    let shared = this.#shared.get(name);
    if (shared === undefined || shared.keys.length === SHARED_KEYS_MAX) {
      const keys: Bytes[] = [];
      const changes = Promise.resolve().then(() => {
        this.#shared.delete(name);
        keys.sort();
        const range = { key: keys[0] as Bytes, end: following(keys.at(-1) as Bytes), prevKv };
        return this.#readChanges(range, position, keys);
      });
      this.#shared.set(name, (shared = { keys, changes }));
    }
    shared.keys.push(key);
    return shared.changes;
  }

  async #readChanges(
    range: WatchRequest,
    position: number,
    keys: readonly Bytes[] = [],
  ): Promise<Changes> {
    const command = new Command(this.#dialect);
    const fields = { after: int64(position), before: range.prevKv === true };
    command.step("changes", {
      ...bounds(this.#dialect, range),
      ...fields,
      keys: keys.map(this.#dialect.encode),
    });
    command.needRevision(range.key, position + 1);
    const { answers } = await this.#read(command);
    const { upTo, changes } = answers[0] as { upTo: number; changes: Change[] };
    return { upTo, events: changes.map((change) => eventOf(this.#dialect, change)) };
  }

  async #awaitRead(watcher: Watcher, read: Promise<void>): Promise<void> {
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
    const { request, sink, lastBatch } = watcher;
    watcher.position = revision;
    const hasMoved = revision > lastBatch.revision && revision <= this.#head;
    if (events.length === 0 && !(request.progress === true && hasMoved)) return;
    const at = this.#clock.monotonicMs();
    if (events.length === 0 && at - lastBatch.at < PROGRESS_MS) return;
    watcher.lastBatch = { revision, at };
    watcher.isPaused = !sink.batch({ revision, events, partial: false });
  }
}

function wants(request: WatchRequest, key: Bytes, isDeleted: boolean): boolean {
  if (request.without === (isDeleted ? "delete" : "put")) return false;
  if (request.end === undefined) return key === request.key;
  return key >= request.key && (request.end === OPEN_END || key < request.end);
}

function overlaps({ key, end }: WatchRequest, [low, high]: Noticed["ranges"][number]): boolean {
  if (end === undefined) return key >= low && key <= high;
  return key <= high && (end === OPEN_END || low < end);
}

function keyEvent(kind: WatchEvent["kind"], key: Bytes, modRevision: number): WatchEvent {
  const kv = { key, value: EMPTY, createRevision: 0, modRevision, version: 0, lease: 0n };
  return { kind, kv };
}

function eventOf(dialect: Dialect, [revision, key, after, before]: Change): WatchEvent {
  const event: WatchEvent =
    after === null
      ? keyEvent("delete", dialect.decode(key), revision)
      : { kind: "put", kv: keyValue(dialect, after) };
  return before === null ? event : { ...event, prevKv: keyValue(dialect, before) };
}
