/**
 * A line is the waiters of one connection in one queue. They share a copy of the queue and one
 * watch, and learn from these that they hold the lock. So no waiter has to read the queue.
 *
 * Invariants:
 * - I1 The copy is the queue at one revision. It advances only by watches of the whole queue, each
 *   of which starts where the last one stopped. If a watch fails, the line reads the queue again.
 * - I2 A waiter holds the lock if its key is a holder in the copy. In any doubt, it runs `check`.
 * - I3 A line with few waiters, all far from the front, watches only one key ahead of them. So a
 *   release does not wake every process. A semaphore's line always watches the whole queue.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import type { WatchEvent } from "../../../contract/keyspace.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { isTemporary } from "../../kit/object/retry-waiting.ts";
import type { Stored } from "./contenders.ts";
import { QueueCopy, type QueueName } from "./queue-copy.ts";
import { isTooHeavy } from "./rules.ts";
import { FINISHED, waitForEvents } from "./wake-up.ts";

/**
 * After watching a single key, the line rereads the queue if more contenders than this were ahead.
 * Catching up by watch would replay about two events for each contender.
 */
export const AHEAD_MAX = 16;

/** A line with more waiters than this keeps its copy current, so that they can all rely on it. */
export const CROWD = 16;

/** A waiter's place in a line. */
export interface Seat {
  readonly key: string;
  readonly created: number;
  /** True if the waiter holds other locks, so that it can be in a deadlock. */
  readonly isNested: boolean;
  /**
   * `seen`: the copy has the waiter's key. `defers`: the waiter is first, but must let an older call
   * pass. Both `owns` and `defers` remove the waiter from the line.
   */
  notify(news: "seen" | "owns" | "defers" | "check"): void;
}

/** The lines in which a connection has waiters, by `idOf`. */
class Lines extends Map<string, Line> {}

function idOf({ layer, prefix, rule }: QueueName): string {
  return `${rule.kind} ${layer.prefix.length} ${layer.prefix}${prefix}`;
}

export class Line {
  /** Undefined while the queue has to be read. */
  copy: QueueCopy | undefined;
  readonly #name: QueueName;
  readonly #seats = new Map<string, Seat>();
  /** Ends the current read or watch. */
  #step = new AbortController();
  /** The only key that the line watches at the moment (I3). */
  #awaited: string | undefined;
  /** The oldest holder, and when the line first saw it. Only set once `stalledMs` was called. */
  #front: { readonly key: string | undefined; readonly seenAt: number } | undefined;

  private constructor(name: QueueName) {
    this.#name = name;
  }

  /** Returns the line of a queue, if the connection has waiters in it. */
  static of(name: QueueName): Line | undefined {
    return name.layer.state.of(Lines).get(idOf(name));
  }

  /** Adds a waiter. `kvs` are the keys of the queue when it joined, if it knows them. */
  static join(name: QueueName, seat: Seat, kvs: readonly Stored[] | undefined): Line {
    const known = Line.of(name);
    const line = known ?? new Line(name);
    if (known === undefined) {
      line.copy = kvs && new QueueCopy(name, kvs, seat.created);
      name.layer.state.of(Lines).set(idOf(name), line);
    }
    line.#add(seat);
    if (known === undefined) void line.#run();
    return line;
  }

  get isCrowded(): boolean {
    return this.#seats.size > CROWD;
  }

  /**
   * Returns for how long the line has seen the same holder. The first call starts that measurement,
   * and makes the line follow the whole queue.
   */
  stalledMs(): number {
    const [[key], now] = [this.copy?.holders.keys() ?? [], this.#name.layer.clock.monotonicMs()];
    if (key === undefined || this.#front?.key !== key) this.#front = { key, seenAt: now };
    this.#reconsider();
    return now - this.#front.seenAt;
  }

  /** Removes a waiter. Idempotent. The line ends with its last waiter. */
  leave(key: string): void {
    if (!this.#seats.delete(key)) return;
    if (this.#seats.size > 0) return this.#reconsider();
    this.#name.layer.state.of(Lines).delete(idOf(this.#name));
    this.#step.abort(FINISHED);
  }

  #add(seat: Seat): void {
    const { copy } = this;
    this.#seats.set(seat.key, seat);
    if (copy !== undefined && copy.revision >= seat.created) {
      if (copy.get(seat.key) !== undefined) this.#judge(copy, seat);
      else {
        // The key was deleted, or the store has gone back to an earlier revision.
        this.copy = undefined;
        this.#step.abort(FINISHED);
      }
    }
    this.#reconsider();
  }

  /** Ends the watch of a single key if it no longer suits the waiters. */
  #reconsider(): void {
    if (this.#awaited !== undefined && this.#awaited !== this.#findAwaited()?.key)
      this.#step.abort(FINISHED);
  }

  async #run(): Promise<void> {
    const backoff = new Backoff(this.#name.layer);
    while (this.#seats.size > 0) {
      const { signal } = (this.#step = new AbortController());
      try {
        if (this.copy === undefined) await this.#read(signal);
        else await this.#follow(this.copy, signal, backoff);
      } catch (error) {
        this.copy = undefined;
        if (signal.aborted) continue;
        // Make each waiter run `check`, so that its own request reports the permanent error.
        if (!isTemporary(error)) for (const seat of this.#seats.values()) seat.notify("check");
        await backoff.pause(signal);
      }
    }
  }

  async #read(signal: AbortSignal): Promise<void> {
    const joined = new Set(this.#seats.values());
    const copy = (this.copy = await QueueCopy.read(this.#name, { signal }));
    for (const seat of this.#seats.values())
      if (joined.has(seat) || seat.created <= copy.revision) this.#judge(copy, seat, true);
  }

  /** Follows the queue until the line should watch a single key, or a watch has failed. */
  async #follow(copy: QueueCopy, signal: AbortSignal, backoff: Backoff): Promise<void> {
    const { layer, prefix } = this.#name;
    const from = { startRevision: copy.revision + 1 };
    const awaited = this.#findAwaited();
    if (awaited !== undefined) {
      this.#awaited = awaited.key;
      const deletion = { key: (layer.prefix + awaited.key) as Bytes, without: "put" } as const;
      const isGone = await waitForEvents(layer, { ...deletion, ...from }, signal, backoff);
      this.#awaited = undefined;
      if (signal.aborted) return;
      if (!isGone || awaited.isFar) return void (this.copy = undefined);
    }
    const canPause = (events: readonly WatchEvent[]): boolean => {
      this.#apply(copy, events);
      const hasCaughtUp = awaited === undefined || copy.get(awaited.key) === undefined;
      return hasCaughtUp && this.#findAwaited() !== undefined;
    };
    const key = (layer.prefix + prefix) as Bytes;
    const all = { key, end: prefixEnd(key), ...from };
    if (!(await waitForEvents(layer, all, signal, backoff, canPause))) this.copy = undefined;
  }

  #apply(copy: QueueCopy, events: readonly WatchEvent[]): void {
    const { rule } = copy;
    const changed = copy.apply(events);
    // A lower number of permits can cause a deadlock.
    const isResized = copy.rule !== rule;
    for (const key of isResized ? this.#seats.keys() : changed) {
      const seat = this.#seats.get(key);
      if (seat !== undefined && seat.created <= copy.revision) this.#judge(copy, seat, isResized);
    }
  }

  #judge(copy: QueueCopy, seat: Seat, mayBeDeadlocked = false): void {
    const own = copy.get(seat.key);
    if (own?.created !== seat.created) return seat.notify("check");
    if (copy.holders.has(seat.key)) {
      this.leave(seat.key);
      return seat.notify(copy.owesTurn(own) ? "defers" : "owns");
    }
    const isInDoubt = isTooHeavy(copy.rule, own) || (mayBeDeadlocked && seat.isNested);
    seat.notify(isInDoubt ? "check" : "seen");
  }

  /**
   * Returns the single key to watch, or undefined if the line must watch the whole queue (I3). A
   * reader watches the last writer ahead of it. Any other waiter watches the key two places ahead,
   * so that it follows the queue before its turn comes.
   */
  #findAwaited(): { readonly key: string; readonly isFar: boolean } | undefined {
    const { copy } = this;
    if (copy === undefined || copy.rule.kind === "permits" || this.isCrowded) return undefined;
    if (this.#front !== undefined) return undefined;
    if (![...this.#seats.keys()].some((key) => copy.waiters.has(key))) return undefined;
    const ahead = [...copy.holders.values()];
    for (const each of copy.waiters.values()) {
      if (this.#seats.has(each.key)) {
        const awaited = each.shared ? ahead.findLast(({ shared }) => !shared) : ahead.at(-2);
        return awaited && { key: awaited.key, isFar: ahead.length > AHEAD_MAX };
      }
      ahead.push(each);
    }
    return undefined;
  }
}
