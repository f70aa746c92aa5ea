/** A waiting call. It joins one `Line` for each of its locks, and receives their notifications. */
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { CallTime } from "../../kit/object/call-time.ts";
import { type Blocked, holderOf, type QueuePosition } from "./contenders.ts";
import { Line, type Seat } from "./line.ts";
import { QueueCopy } from "./queue-copy.ts";
import type { Ticket } from "./ticket.ts";

/** A `q.locks` call checks for a stall after 1/8 of the time it has waited, within these bounds. */
const REVIEW_MS_MIN = 250;
const REVIEW_MS_MAX = 10_000;

/** `review`: a `q.locks` call should run `findStall`. */
type News = "owns" | "defers" | "check" | "review";

export class Waiter {
  readonly #ticket: Ticket;
  readonly #joined: QueuePosition;
  readonly #joinedAt: number;
  readonly #lines: readonly Line[];
  /** The call's keys that still wait. */
  readonly #waiting: Set<string>;
  #mustCheck: boolean;
  #defers = false;
  #wake: (() => void) | undefined;

  /** A waiter that holds other locks begins with a `check`, which detects deadlocks. */
  constructor(ticket: Ticket, joined: QueuePosition, isNested: boolean) {
    const { layer, rule } = ticket.on;
    const created = Number(joined.created);
    [this.#ticket, this.#joined, this.#mustCheck] = [ticket, joined, isNested];
    this.#joinedAt = layer.clock.monotonicMs();
    this.#waiting = new Set(ticket.keys);
    this.#lines = ticket.prefixes.map((prefix, at) => {
      const key = prefix + ticket.id;
      const notify: Seat["notify"] = (news) => {
        if (news === "owns") this.#waiting.delete(key);
        this.#defers ||= news === "defers";
        this.#mustCheck ||= news === "check";
        this.#wake?.();
      };
      const kvs = joined.queues?.[at]?.map((kv) => ({
        ...kv,
        createRevision: kv.createRevision || created,
      }));
      return Line.join({ layer, prefix, rule }, { key, created, isNested, notify }, kvs);
    });
  }

  /** Returns the next news, or undefined when the time is up or `signal` aborts. */
  async next(signal: AbortSignal, time: CallTime): Promise<News | undefined> {
    const hasNews = (): boolean => this.#waiting.size === 0 || this.#mustCheck || this.#defers;
    if (this.#lines.length > 1) {
      const waitedMs = this.#ticket.on.layer.clock.monotonicMs() - this.#joinedAt;
      const pauseMs = Math.min(Math.max(REVIEW_MS_MIN, Math.ceil(waitedMs / 8)), REVIEW_MS_MAX);
      const { size } = this.#waiting;
      // Review as soon as the call becomes first in another queue. Otherwise each `q.locks` call in
      // that queue would block it for one more pause before yielding.
      const hasMoved = (): boolean => this.#waiting.size < size && waitedMs >= REVIEW_MS_MIN;
      if (pauseMs < time.waitMs) {
        await this.#until(() => hasNews() || hasMoved(), signal, pauseMs);
        if (!hasNews()) return "review";
      }
    }
    await this.#until(hasNews, signal, time.waitMs);
    // With many local waiters, wait for the shared copy of the queue instead of reading it. The
    // request timeout limits this wait.
    const catchUpMs = time.hasTimedOut ? 0 : time.requestTimeoutMs;
    await this.#until(() => hasNews() || !this.#isBehind, signal, catchUpMs);
    if (this.#waiting.size === 0) return "owns";
    if (this.#defers) return "defers";
    if (!this.#mustCheck) return undefined;
    this.#mustCheck = false;
    return "check";
  }

  /**
   * Detects a possible deadlock. Returns the index of a lock whose holder has blocked this call for
   * `patienceMs`. A lock counts only if this call also blocks a waiter that does not need that
   * lock, because the holder may be waiting for that waiter.
   */
  async findStall(patienceMs: number, call: CallOptions): Promise<number | undefined> {
    const { on, id, prefixes } = this.#ticket;
    const waitsAt = (prefix: string): boolean => this.#waiting.has(prefix + id);
    const stalled = prefixes.filter(
      (prefix, at) => waitsAt(prefix) && (this.#lines[at]?.stalledMs() ?? 0) >= patienceMs,
    );
    if (stalled.length === 0) return undefined;
    for (const prefix of prefixes.filter((each) => !waitsAt(each))) {
      // If the read fails, the next review repeats it.
      const copy = await QueueCopy.read({ ...on, prefix }, call).catch(() => undefined);
      for (const key of copy?.waiters.keys() ?? []) {
        const isIn = (queue: string): boolean =>
          this.#lines[prefixes.indexOf(queue)]?.copy?.get(queue + key.slice(prefix.length)) !==
          undefined;
        const found = stalled.find((each) => waitsAt(each) && !isIn(each));
        if (found !== undefined) return prefixes.indexOf(found);
      }
    }
    return undefined;
  }

  /** Returns the latest position that is known without a request. */
  get position(): QueuePosition {
    const elapsedMs = this.#ticket.on.layer.clock.monotonicMs() - this.#joinedAt;
    const blocked = this.#blocked(true) ?? this.#blocked(false);
    return { ...this.#joined, ...blocked, now: this.#joined.now + elapsedMs };
  }

  /**
   * True if the caller may use `position` instead of reading the queue. With many local waiters,
   * this saves one read for each waiter that times out.
   */
  get isCurrent(): boolean {
    return this.#blocked(true) !== undefined || this.#isBehind;
  }

  /** True if a queue has many local waiters and its copy does not yet include this call's key. */
  get #isBehind(): boolean {
    const created = Number(this.#joined.created);
    return this.#lines.some(({ isCrowded, copy }) => isCrowded && (copy?.revision ?? 0) < created);
  }

  leave(): void {
    for (const [at, key] of this.#ticket.keys.entries()) this.#lines[at]?.leave(key);
  }

  /**
   * Describes the first queue in which this call still waits. If `isCrowded` is true, checks only
   * queues with more than `CROWD` local callers. Otherwise checks only the other queues.
   */
  #blocked(isCrowded: boolean): Blocked | undefined {
    const at = this.#ticket.keys.findIndex((key, each) => {
      const line = this.#lines[each];
      return line?.isCrowded === isCrowded && line.copy?.waiters.has(key);
    });
    const copy = this.#lines[at]?.copy;
    if (copy === undefined) return undefined;
    const [first] = copy.holders.values();
    return { at, holder: holderOf(first?.kv, this.#joined.tokenBase), waiting: copy.waiters.size };
  }

  #until(condition: () => boolean, signal: AbortSignal, waitMs: number): Promise<void> | undefined {
    if (condition() || signal.aborted || waitMs <= 0) return undefined;
    return new Promise((resolve) => {
      const end = (): void => {
        for (const stop of stops) stop();
        this.#wake = undefined;
        resolve();
      };
      const stops = [onAbort(signal, end)];
      if (waitMs !== Infinity) stops.push(this.#ticket.on.layer.clock.after(waitMs, end));
      this.#wake = () => void (condition() && end());
    });
  }
}
