/**
 * The outcomes that a worker has yet to store. A turn succeeds or fails as a whole, so a refused
 * turn is halved until the refused outcome is alone.
 *
 * Invariants:
 * - I1 A refused outcome is deferred, so that it blocks neither other outcomes nor renewals.
 * - I2 An outcome is replaced by a failure only if it can never be stored.
 * - I3 Large outcomes wait for room in a window that the workers of a connection share. Turns go on
 *   without them, so that the wait costs no claim.
 * - I4 A refused turn renews no claim. So if a renewal is due, a turn without outcomes follows it.
 */
import type { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import {
  BatchLimit,
  bulkOf,
  type Bulky,
  SendWindow,
  totalBulk,
  type WindowCall,
} from "../../contract/send-window.ts";
import { type Outcome, unstorableResult } from "./outcome.ts";
import { isTransient } from "./transient.ts";

interface Ended {
  readonly outcome: Outcome<unknown> | undefined;
  fail(error: unknown): void;
}

/** One turn claims at most this many tasks, and carries at most this many outcomes. */
const TURN_MAX = 128;
/** Each successful turn raises a lowered limit by this factor. */
const GROWTH = 1.02;
const DEFER_MS = 1_000;
/** A worker with this many deferred outcomes takes no more work. */
const DEFERRED_MAX = 1_000;
/** Outcomes or payloads with at most this bulk in total need no room in a window. */
export const SMALL_BULK: number = 2 << 10;
/** A turn may wait for the batch before it, so a shorter delay does not show a full link. */
const TURN_DELAY_MS = 450;
const WINDOWS = new WeakMap<Keyspace, TurnWindows>();

type TurnWindows = Record<"outcomes" | "payloads", SendWindow>;

/** Returns the windows that the workers of a connection share, one for each direction. */
export function turnWindows(clock: Clock, connection: Keyspace): TurnWindows {
  const create = (): SendWindow => new SendWindow(clock, Infinity, TURN_DELAY_MS);
  const windows = WINDOWS.get(connection) ?? { outcomes: create(), payloads: create() };
  // An edge runtime may drop a worker, which then never frees its room.
  if (connection.spansRequests !== true) WINDOWS.set(connection, windows);
  return windows;
}

export class PendingOutcomes<A extends Ended> {
  readonly #clock: Clock;
  #fresh = new Map<A, Bulky>();
  readonly #batchLimit: BatchLimit;
  /** Each deferred attempt, with the value of `#successes` when it was refused. */
  readonly #deferred = new Map<A, number>();
  #deferredUntil = 0;
  #successes = 0;
  #limit = TURN_MAX;
  /** The largest outcome of a turn that was too large, and that turn's limit. It is sent alone. */
  #suspect: { readonly attempt: A; readonly limit: number } | undefined;
  #wasRefused = false;
  #onlyRenews = false;
  #sent: readonly A[] = [];
  #sentBulk = 0;
  #sentAt = 0;
  #isBehind = false;
  readonly #window: SendWindow;
  /** The place in the window for the first `count` fresh outcomes. */
  #place: (WindowCall & { readonly count: number }) | undefined;

  constructor(clock: Clock, connection: Keyspace) {
    this.#window = turnWindows(clock, connection).outcomes;
    this.#clock = clock;
    this.#batchLimit = new BatchLimit(clock);
  }

  get size(): number {
    return this.#fresh.size + this.#deferred.size;
  }

  get isFull(): boolean {
    return this.#deferred.size >= DEFERRED_MAX || this.lacksRoom;
  }

  get lacksRoom(): boolean {
    return this.#place !== undefined && this.#place.flight === undefined;
  }

  get #sendable(): [A, Bulky][] {
    const all = [...this.#fresh];
    return this.lacksRoom ? all.filter(([, { bulk }]) => bulk === 0) : all;
  }

  /** An estimate of how many items fit into one request. */
  get limit(): number {
    return this.#onlyRenews || this.#suspect !== undefined ? 1 : Math.floor(this.#limit);
  }

  get onlyRenews(): boolean {
    return this.#onlyRenews;
  }

  get bulkMax(): number {
    return this.#batchLimit.bytes;
  }

  /** How many tasks this turn may claim. On a slow link, more would pile up outcomes. */
  get claimsMax(): number {
    return this.#isBehind ? this.#sent.length : Infinity;
  }

  /** The monotonic time at which an outcome should be sent next. */
  get dueAt(): number {
    if ((this.lacksRoom ? this.#sendable.length : this.#fresh.size) > 0) return 0;
    return this.#deferred.size > 0 ? this.#deferredUntil : Infinity;
  }

  add(attempt: A): void {
    this.#fresh.set(attempt, { bulk: bulkOf(attempt.outcome) });
  }

  /** Asks for room for the next outcomes if they are large, and calls `send` when they have it. */
  reserve(send: () => void): void {
    if (this.#place !== undefined) return;
    const sizes = [...this.#fresh.values()];
    const count = this.#batchLimit.count(sizes, this.limit);
    const bytes = totalBulk(sizes.slice(0, count));
    if (bytes <= SMALL_BULK) return;
    const place = { bytes, count, send, isWanted: (): boolean => this.#place === place };
    this.#window.add((this.#place = place), this.#clock.monotonicMs());
  }

  release(hasReply = false): void {
    if (this.#place !== undefined) this.#window.remove(this.#place, hasReply);
    this.#place = undefined;
  }

  /** Returns the attempts for the next turn. Call `stored` or `refused` with its result. */
  take(renewAt: number): readonly A[] {
    this.#sentAt = this.#clock.monotonicMs();
    this.#onlyRenews = this.#wasRefused && this.#sentAt >= renewAt;
    this.#wasRefused = false;
    if (this.#onlyRenews) {
      [this.#isBehind, this.#sentBulk] = [true, 0];
      return (this.#sent = []);
    }
    const isDue = this.#deferred.size > 0 && this.#sentAt >= this.#deferredUntil;
    const [oldest] = isDue ? this.#deferred.keys() : [];
    const fresh = oldest === undefined ? this.#sendable : [];
    const sizes = fresh.map(([, size]) => size);
    const most = Math.min(this.limit, this.#place?.flight ? this.#place.count : Infinity);
    const count = this.#batchLimit.count(sizes, most);
    this.#isBehind = count < Math.min(sizes.length, this.limit);
    this.#sentBulk = totalBulk(sizes.slice(0, count));
    return (this.#sent = oldest === undefined ? fresh.slice(0, count).map(([a]) => a) : [oldest]);
  }

  stored(claimed: readonly Bulky[]): void {
    const bulk = Math.max(this.#sentBulk, totalBulk(claimed));
    this.#batchLimit.note(bulk, this.#clock.monotonicMs() - this.#sentAt, true);
    if (this.#sentBulk > 0) this.release(true);
    this.#successes++;
    this.#onlyRenews = false;
    this.#limit = Math.min(TURN_MAX, this.#limit * GROWTH);
    for (const attempt of this.#sent) this.#remove(attempt);
  }

  /** Returns true if the next turn is different, so that it can follow at once. */
  refused(error: QuorateError): boolean {
    const { code, failure } = error;
    if (!this.#sent.some((attempt) => this.#deferred.has(attempt))) this.release();
    this.#batchLimit.note(0, this.#clock.monotonicMs() - this.#sentAt, false);
    const isLarge = code === "TOO_LARGE" || code === "TOO_MANY_OPERATIONS";
    const isRefused = code === "QUOTA" || !isTransient(error);
    if (this.#onlyRenews) {
      this.#onlyRenews = false;
      return isRefused;
    }
    this.#wasRefused = isRefused;
    const [first, second] = this.#sent;
    // On backends where each read is a round trip, a turn with many items may always time out.
    if (this.limit >= 2 && (isLarge || code === "TIMEOUT" || (isRefused && second !== undefined))) {
      if (code === "TOO_LARGE") this.#isolateLargest();
      this.#limit /= 2;
      return isRefused;
    }
    if (!isRefused || first === undefined) return false;
    const hasData = first.outcome?.is === "done" && first.outcome.data !== undefined;
    // If other turns have succeeded since its last refusal, only this outcome lacks a permission.
    const isForbidden =
      code === "PERMISSION_DENIED" && this.#successes > (this.#deferred.get(first) ?? Infinity);
    // An outcome that is too large alone says nothing about how many others fit.
    if (isLarge && first === this.#suspect?.attempt) this.#limit = this.#suspect.limit;
    this.#remove(first);
    if (hasData && (isLarge || isForbidden)) {
      first.fail(unstorableResult(isLarge ? "it is too large" : failure.what));
      this.add(first);
      return true;
    }
    this.#deferred.set(first, this.#successes);
    this.#deferredUntil = this.#clock.monotonicMs() + DEFER_MS;
    return false;
  }

  /** Moves the largest outcome to the front. Halving alone would send it again at each step. */
  #isolateLargest(): void {
    const sizeOf = (attempt: A): number => this.#fresh.get(attempt)?.bulk ?? 0;
    const [attempt] = this.#sent.toSorted((a, b) => sizeOf(b) - sizeOf(a));
    if (attempt === undefined || sizeOf(attempt) <= SMALL_BULK) return;
    this.#suspect = { attempt, limit: this.#limit };
    this.#fresh = new Map([[attempt, { bulk: sizeOf(attempt) }], ...this.#fresh]);
  }

  #remove(attempt: A): void {
    if (attempt === this.#suspect?.attempt) this.#suspect = undefined;
    if (!this.#fresh.delete(attempt)) this.#deferred.delete(attempt);
  }
}
