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
 * - I6 Renewals and deadlines never pause.
 *
 * Cost: a process that commits steadily makes five more reads a second. No commit waits for them.
 */
import type { Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import { type Clock, sleep } from "../../base/ports/clock.ts";
import { type Entropy, randomId } from "../../base/ports/entropy.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import type { Write } from "../../contract/procedure-tx.ts";
import type { Request, ResponseOf } from "../../contract/requests.ts";
import type { CallQueue, QueuedCall } from "./call-queue.ts";
import type { Read } from "./reads.ts";

/** The key of a request continues with its keyspace time and a random id. */
export const PAUSE_PREFIX = "quorate/pause/";
const PAUSE_MS = 1_000;
/** A commit can take four round trips, so a writer that needs this much gets longer slots. */
const DISTANT = { needsMs: 500, slotMs: 2_000 };
/** A call pauses for at most this share of its remaining time. */
const PAUSE_SHARE = 1 / 4;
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
const OPTIONS = { timeoutMs: 2 * PAUSE_MS };

interface Seen {
  readonly hashes: readonly number[];
  /** A shorter pause would not help. */
  readonly needsMs: number;
  /** The keyspace time of its first conflict. */
  readonly since: number;
  readonly expiresAt: number;
}

/** The state of one queue. Times are monotonic, except `since`. */
export interface Contender {
  readonly queue: CallQueue;
  request?:
    | { readonly since: number; readonly renewAt: number; readonly withdraw: () => void }
    | undefined;
  /** The start of its first pause in this slot. Later ones share its spare time. */
  pausedAt?: number;
}

export class Fairness {
  readonly #backend: Pick<Keyspace, "call">;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #now: () => number;
  #seen = new Map<Bytes, Seen>();
  #isPolling = false;
  #polledAt = -Infinity;
  #contendedAt = -Infinity;
  #deniedUntil = -Infinity;

  /** `now` returns a recent keyspace time. */
  constructor(backend: Pick<Keyspace, "call">, clock: Clock, entropy: Entropy, now: () => number) {
    this.#backend = backend;
    this.#clock = clock;
    this.#entropy = entropy;
    this.#now = now;
  }

  /** Asks the writers of `reads` to pause. Returns true if it has made a new request. */
  request(
    contender: Contender,
    reads: readonly Read[],
    roundTripMs: number,
    starvedMs: number,
  ): boolean {
    // The commit that is in flight when the pause begins still conflicts.
    const needsMs = Math.ceil(2 * roundTripMs);
    if (needsMs > PAUSE_MS || this.#hasRequest(contender)) return false;
    const key = (this.#keyAt(0) + randomId(this.#entropy)) as Bytes;
    const since = Math.round(this.#now() - starvedMs);
    const value = [needsMs, since, ...new Set(reads.map(hashOf))].join(" ") as Bytes;
    const stored = this.#call({ kind: "put", key, value });
    this.withdraw(contender);
    const success = [
      { kind: "deleteRange", key },
      { kind: "deleteRange", key: PAUSE_PREFIX as Bytes, end: this.#keyAt(-ORPHAN_MS) },
    ] as const;
    const withdraw = (): void =>
      void stored.then(() => this.#call({ kind: "txn", compare: [], success, failure: [] }));
    contender.request = {
      // Writers need several round trips to see a request. So the next one must overlap with this one.
      renewAt: this.#clock.monotonicMs() + slotMsFor(needsMs),
      since,
      withdraw,
    };
    return true;
  }

  withdraw(contender: Contender): void {
    contender.request?.withdraw();
    contender.request = undefined;
  }

  /** True if another client has just made this one wait, which shows that the backend works. */
  get isContended(): boolean {
    return this.#clock.monotonicMs() - this.#contendedAt < CONTENDED_MS;
  }

  noteContention(): void {
    this.#contendedAt = this.#clock.monotonicMs();
  }

  /** Call it before each commit. Returns a pause if `writes` would starve another queue. */
  pauseBefore(contender: Contender, writes: ReadonlyMap<Bytes, Write>): Promise<void> | undefined {
    const now = this.#clock.monotonicMs();
    // A process that commits rarely starves nobody.
    if (now - this.#polledAt > STEADY_MS) this.#polledAt = now;
    else if (now - this.#polledAt >= POLL_MS) void this.#poll();
    if (this.#seen.size === 0) return undefined;
    const live = [...this.#seen.values()].filter(({ expiresAt }) => now < expiresAt);
    const slotMs = slotMsFor(Math.max(...live.map(({ needsMs }) => needsMs)));
    const leftMs = slotMs - (this.#now() % (2 * slotMs));
    if (leftMs <= 0) return undefined;
    const { pausedAt = -Infinity } = contender;
    const from = now - pausedAt < slotMs ? pausedAt : now;
    const before = (contender.request?.since ?? Infinity) - PAUSE_MS;
    const written = new Set([...writes.keys()].flatMap((key) => prefixHashes(`${key}\0`)));
    const isUseful = (): boolean => {
      const until = Math.min(now + leftMs, from + spareMs(contender, from));
      return this.#clock.monotonicMs() < until && this.#starves(written, until - now, before);
    };
    if (!isUseful()) return undefined;
    contender.pausedAt = from;
    return this.#pause(isUseful);
  }

  async #pause(isUseful: () => boolean): Promise<void> {
    do {
      void this.#poll().then((hasReply) => hasReply && this.noteContention());
      await sleep(this.#clock, PAUSED_POLL_MS);
    } while (isUseful());
  }

  #hasRequest({ request }: Contender): boolean {
    return request !== undefined && this.#clock.monotonicMs() < request.renewAt;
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
    this.#isPolling = true;
    this.#polledAt = this.#clock.monotonicMs();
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
    return await this.#backend.call(request, OPTIONS).catch((error: unknown) => {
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

export function isDistant(roundTripMs: number): boolean {
  return 2 * roundTripMs >= DISTANT.needsMs;
}

function slotMsFor(needsMs: number): number {
  return needsMs >= DISTANT.needsMs ? DISTANT.slotMs : PAUSE_MS;
}

/** Returns how long the queue can pause, counted from the monotonic time `from`. */
function spareMs({ queue }: Contender, from: number): number {
  const calls = queue.calls.filter((call) => !call.isAbandoned);
  if (calls.length === 0 || !calls.every(mayPause)) return 0;
  const deadline = calls.reduce((earliest, call) => Math.min(earliest, call.deadline), Infinity);
  return PAUSE_SHARE * (deadline - from);
}

/**
 * A paused renewal could lose its claim. A deadline, which has `separate`, shares its queue with
 * those of all other objects, and would hold them up.
 */
function mayPause({ isRenewal, procedure }: QueuedCall): boolean {
  return !isRenewal && procedure.separate === undefined;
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
