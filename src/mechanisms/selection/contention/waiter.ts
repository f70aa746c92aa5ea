/** A waiting call. It joins one `Line` for each of its locks, and receives their notifications. */
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { CallTime } from "../../kit/call-time.ts";
import { type Blocked, holderOf, type QueuePosition } from "./contenders.ts";
import { Line, type Seat } from "./line.ts";
import type { Ticket } from "./ticket.ts";

export class Waiter {
  readonly #ticket: Ticket;
  readonly #joined: QueuePosition;
  readonly #joinedAt: number;
  readonly #lines: readonly Line[];
  /** The call's keys that still wait. */
  readonly #waiting: Set<string>;
  #mustCheck: boolean;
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
  async next(signal: AbortSignal, time: CallTime): Promise<"owns" | "check" | undefined> {
    const hasNews = (): boolean => this.#waiting.size === 0 || this.#mustCheck;
    await this.#until(hasNews, signal, time.waitMs);
    // With many local waiters, wait for the shared copy of the queue instead of reading it. The
    // request timeout limits this wait.
    const catchUpMs = time.hasTimedOut ? 0 : time.requestTimeoutMs;
    await this.#until(() => hasNews() || !this.#isBehind, signal, catchUpMs);
    if (this.#waiting.size === 0) return "owns";
    if (!this.#mustCheck) return undefined;
    this.#mustCheck = false;
    return "check";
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

  /** Describes the first queue that blocks the call. Checks only the lines with this `isCrowded`. */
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
