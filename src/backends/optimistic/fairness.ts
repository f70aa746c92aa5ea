/**
 * Keeps a busy writer from starving others. The writer with the shortest round trip wins every
 * optimistic commit, and cannot see that others lose. So a starving queue stores a *pause request*
 * with hashes of its reads. Queues that would write to those keys pause until the request is deleted.
 *
 * Invariants:
 * - I1 Requests affect only timing. Every commit still validates its reads, and errors are ignored.
 * - I2 Queues pause only in every other slot of keyspace time. So they pause together, and for about
 *   half of the time at most. A slot is one second, or two for a distant writer.
 * - I3 A queue with a request pauses only for one that has starved much longer, so none wait for each other.
 * - I4 A request counts for two slots, even if its process dies.
 * - I5 A request names no key, because its readers may lack permission for that key.
 *   A hash can still confirm a guess.
 * - I6 A call that cannot pause passes the paused ones. A worker's turn sends heartbeats while it waits.
 *
 * Cost: a process that commits steadily makes five more reads a second. No commit waits for them.
 */
import type { Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import { type Clock, sleep } from "../../base/ports/clock.ts";
import { type Entropy, randomId } from "../../base/ports/entropy.ts";
import { HEARTBEAT, type Keyspace, type RunOptions } from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { Write } from "../../contract/procedure-tx.ts";
import type { Request, ResponseOf } from "../../contract/requests.ts";
import type { Read } from "./reads.ts";

/** The key of a request continues with its keyspace time and a random id. */
export const PAUSE_PREFIX = "quorate/pause/";
const PAUSE_MS = 1_000;
/** A commit can take four round trips, so a writer that needs this much gets longer slots. */
const DISTANT = { needsMs: 500, slotMs: 2_000 };
/** A call pauses for at most this share of its remaining time. */
const PAUSE_SHARE = 1 / 4;
/** A turn can risk more, because its worker repeats it after a timeout. */
const TURN_PAUSE_SHARE = 3 / 4;
const STEADY_MS = 2_000;
const POLL_MS = 200;
const PAUSED_POLL_MS = 10;
/** A request is ignored if its time differs by more than this from the time of its reader. */
const SKEW_MS = 5_000;
/** The next process that withdraws a request also deletes those of this age. */
const ORPHAN_MS = 60_000;
/** Longer than the time between two health checks of a rate limit. */
const CONTENDED_MS = 300;
const DENIED_MS = 60_000;
const LISTED_MAX = 64;
const HASH_MASK = 0xff_ffff;
const OPTIONS = { isUrgent: true, timeoutMs: 2 * PAUSE_MS };

interface Seen {
  readonly hashes: readonly number[];
  /** A shorter pause would not help. */
  readonly needsMs: number;
  /** The keyspace time of its first conflict. */
  readonly since: number;
  readonly expiresAt: number;
}

/** A call in a queue. */
export interface Waiter {
  /** The monotonic time at which the call times out. */
  readonly deadline: number;
  readonly mayPause: boolean;
  readonly heartbeat: RunOptions[typeof HEARTBEAT];
  /** True if the call timed out or was aborted. */
  abandoned: boolean;
}

/** The state of one queue. Times are monotonic, except `since`. */
export interface Contender {
  readonly jobs: readonly Waiter[];
  request?: (Pick<Seen, "since" | "expiresAt"> & { readonly withdraw: () => void }) | undefined;
  /** The start of its first pause in this slot. Later ones share its spare time. */
  pausedAt?: number;
}

export class Fairness {
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #now: () => number;
  #seen = new Map<Bytes, Seen>();
  #isPolling = false;
  #polledAt = -Infinity;
  #contendedAt = -Infinity;
  #deniedUntil = -Infinity;

  /** `now` returns a recent keyspace time. */
  constructor(keyspace: Keyspace, clock: Clock, entropy: Entropy, now: () => number) {
    [this.#keyspace, this.#clock, this.#entropy, this.#now] = [keyspace, clock, entropy, now];
  }

  /** Asks the writers of `reads` to pause. Returns true if it has made a new request. */
  request(
    queue: Contender,
    reads: readonly Read[],
    roundTripMs: number,
    starvedMs: number,
  ): boolean {
    // The commit that is in flight when the pause begins still conflicts.
    const needsMs = Math.ceil(2 * roundTripMs);
    if (needsMs > PAUSE_MS || this.#hasRequest(queue)) return false;
    const key = (this.#keyAt(0) + randomId(this.#entropy)) as Bytes;
    const since = Math.round(this.#now() - starvedMs);
    const value = [needsMs, since, ...new Set(reads.map(hashOf))].join(" ") as Bytes;
    const stored = this.#call({ kind: "put", key, value });
    this.withdraw(queue);
    const success = [
      { kind: "deleteRange", key },
      { kind: "deleteRange", key: PAUSE_PREFIX as Bytes, end: this.#keyAt(-ORPHAN_MS) },
    ] as const;
    const withdraw = (): void =>
      void stored.then(() => this.#call({ kind: "txn", compare: [], success, failure: [] }));
    queue.request = {
      expiresAt: this.#clock.monotonicMs() + 2 * slotMsFor(needsMs),
      since,
      withdraw,
    };
    return true;
  }

  withdraw(queue: Contender): void {
    queue.request?.withdraw();
    queue.request = undefined;
  }

  /** True if another client has just made this one wait, which shows that the backend works. */
  get isContended(): boolean {
    return this.#clock.monotonicMs() - this.#contendedAt < CONTENDED_MS;
  }

  noteContention(): void {
    this.#contendedAt = this.#clock.monotonicMs();
  }

  /**
   * Call it before each commit. Returns a pause if `writes` would starve another queue.
   * The pause ends early if the queue has a call that cannot pause.
   */
  pauseBefore(
    queue: Contender,
    batch: readonly Waiter[],
    writes: ReadonlyMap<Bytes, Write>,
  ): Promise<void> | undefined {
    const now = this.#clock.monotonicMs();
    // A process that commits rarely starves nobody.
    if (now - this.#polledAt > STEADY_MS) this.#polledAt = now;
    else if (now - this.#polledAt >= POLL_MS) void this.#poll();
    if (this.#seen.size === 0 || !batch.some((job) => job.mayPause)) return undefined;
    const live = [...this.#seen.values()].filter(({ expiresAt }) => now < expiresAt);
    const slotMs = slotMsFor(Math.max(...live.map(({ needsMs }) => needsMs)));
    const leftMs = slotMs - (this.#now() % (2 * slotMs));
    if (leftMs <= 0) return undefined;
    const { pausedAt = -Infinity } = queue;
    const from = now - pausedAt < slotMs ? pausedAt : now;
    const before = (queue.request?.since ?? Infinity) - PAUSE_MS;
    const written = new Set([...writes.keys()].flatMap((key) => prefixHashes(`${key}\0`)));
    const isUseful = (): boolean => {
      const until = Math.min(now + leftMs, from + spareMs(queue, from));
      return this.#clock.monotonicMs() < until && this.#starves(written, until - now, before);
    };
    if (!isUseful()) return undefined;
    queue.pausedAt = from;
    return this.#pause(queue, isUseful);
  }

  async #pause(queue: Contender, isUseful: () => boolean): Promise<void> {
    while (queue.jobs.every((job) => job.mayPause || job.abandoned)) {
      void this.#poll().then((hasReply) => hasReply && this.noteContention());
      await sleep(this.#clock, PAUSED_POLL_MS);
      await sendHeartbeats(queue);
      if (!isUseful()) return;
    }
  }

  #hasRequest({ request }: Contender): boolean {
    return request !== undefined && this.#clock.monotonicMs() < request.expiresAt;
  }

  #starves(written: ReadonlySet<number>, pauseMs: number, before: number): boolean {
    for (const { hashes, needsMs, since, expiresAt } of this.#seen.values()) {
      if (this.#clock.monotonicMs() >= expiresAt || needsMs > pauseMs || since >= before) continue;
      if (hashes.some((hash) => written.has(hash))) return true;
    }
    return false;
  }

  /** Lists the requests, and downloads each of them once. Returns true if the backend has replied. */
  async #poll(): Promise<boolean> {
    if (this.#isPolling) return false;
    [this.#isPolling, this.#polledAt] = [true, this.#clock.monotonicMs()];
    const range = { kind: "range", key: this.#keyAt(-SKEW_MS), end: this.#keyAt(SKEW_MS) } as const;
    const listed = await this.#call({ ...range, limit: LISTED_MAX, keysOnly: true });
    const entries = (listed?.kvs ?? []).map(
      async ({ key }) => [key, this.#seen.get(key) ?? (await this.#download(key))] as const,
    );
    this.#seen = new Map(await Promise.all(entries));
    this.#isPolling = false;
    return listed !== undefined;
  }

  async #download(key: Bytes): Promise<Seen> {
    const seenAt = this.#clock.monotonicMs();
    const [kv] = (await this.#call({ kind: "range", key }))?.kvs ?? [];
    const [needsMs = 0, since = 0, ...hashes] = kv?.value.split(" ").map(Number) ?? [];
    return { needsMs, since, hashes, expiresAt: seenAt + 2 * slotMsFor(needsMs) };
  }

  async #call<R extends Request>(request: R): Promise<ResponseOf[R["kind"]] | undefined> {
    if (this.#clock.monotonicMs() < this.#deniedUntil) return undefined;
    return await this.#keyspace.call(request, OPTIONS).catch((error: unknown) => {
      // etcd logs each request that it denies.
      if (QuorateError.is(error, "CONFIG"))
        this.#deniedUntil = this.#clock.monotonicMs() + DENIED_MS;
      return undefined;
    });
  }

  #keyAt(offsetMs: number): Bytes {
    const atMs = Math.max(0, Math.round(this.#now() + offsetMs));
    return `${PAUSE_PREFIX}${String(atMs).padStart(15, "0")}/` as Bytes;
  }
}

/**
 * Reports whether a call can wait for a starving writer. A deadline with `separate` cannot, because
 * it shares a queue with those of all objects. An urgent call may finish work whose claim is
 * about to expire, unless heartbeats renew that claim.
 */
export function mayPause<A>(procedure: Procedure<A, unknown>, options: RunOptions): boolean {
  return options.isUrgent
    ? options[HEARTBEAT]?.mayPause === true
    : procedure.separate === undefined;
}

/** Call it only between two commits of the queue. Returns true if it has sent any. */
export async function sendHeartbeats({ jobs }: Contender): Promise<boolean> {
  const sent = jobs.flatMap((job) => (job.abandoned ? [] : (job.heartbeat?.send(false) ?? [])));
  return (await Promise.all(sent)).includes(true);
}

function slotMsFor(needsMs: number): number {
  return needsMs >= DISTANT.needsMs ? DISTANT.slotMs : PAUSE_MS;
}

/** Returns how long the queue can pause, counted from the monotonic time `from`. */
function spareMs({ jobs }: Contender, from: number): number {
  const paused = jobs.filter((job) => job.mayPause && !job.abandoned);
  const spareOf = ({ heartbeat, deadline }: Waiter): number =>
    (heartbeat ? TURN_PAUSE_SHARE : PAUSE_SHARE) * (deadline - from);
  if (paused.length === 0) return 0;
  return paused.reduce((least, job) => Math.min(least, spareOf(job)), Infinity);
}

/** Returns a short FNV-1a hash of each prefix of `key`. A collision only causes a needless pause. */
function prefixHashes(key: string): number[] {
  let hash = 0x811c_9dc5;
  return key
    .split("")
    .map((byte) => (hash = Math.imul(hash ^ byte.charCodeAt(0), 0x100_0193)) & HASH_MASK);
}

/** Hashes the prefix that all keys of a read share. A zero byte marks the end of a single key. */
function hashOf({ key, end }: Read): number | undefined {
  if (end === undefined) return prefixHashes(`${key}\0`).at(-1);
  let length = 0;
  while (length < key.length && key[length] === end[length]) length++;
  return prefixHashes(key)[length - 1];
}
