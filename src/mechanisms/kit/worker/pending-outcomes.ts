/**
 * The outcomes and progress that a worker has yet to store, oldest first.
 *
 * A turn succeeds or fails as a whole. If the backend refuses one, any of its items may be the cause:
 * a result can be too large, or write to a forbidden key. So the turn is halved until that item is alone.
 *
 * Invariants:
 * - I1 An item that is refused alone is set aside and tried again later, so it blocks no other item.
 * - I2 An outcome is replaced by a failure only if it can never be stored. Such progress is dropped.
 * - I3 An outcome ends its claim, so it is never sent before the progress of its attempt.
 */
import type { QuorateError } from "../../../base/errors.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import { estimateBytes } from "../../../contract/json-data.ts";
import { exceedsLimit } from "../records/batch.ts";
import { type Outcome, unstorableResult } from "./outcome.ts";
import { isTransient } from "../object/transient.ts";

/** The part of an `Attempt` that this file needs. */
interface Reporter {
  readonly outcome: Outcome<unknown> | undefined;
  progress: object | undefined;
  fail(error: unknown): void;
  muteProgress(error: QuorateError): void;
}

/** What one turn carries of an attempt. */
interface Item<A> {
  readonly attempt: A;
  readonly progress: object | undefined;
  readonly hasOutcome: boolean;
}

/** What one turn carries. */
export interface Cargo<A> {
  readonly items: readonly Item<A>[];
  /** The most tasks that the turn may claim, and the most failures that it may confirm. */
  readonly room: number;
}

const TURN_ITEMS_MAX = 128;
const TURN_BYTES_MAX = 1 << 20;
/** A limit that was lowered grows slowly, because on etcd a turn with too many items wastes many reads. */
const GROWTH = 1.02;
const RETRY_MS = 1_000;
/** A worker with this many refused outcomes takes no more work. */
const SET_ASIDE_MAX = 1_000;

export class PendingOutcomes<A extends Reporter> {
  readonly #clock: Clock;
  /** The attempts that have something to send. */
  readonly #queue = new Set<A>();
  /** The attempts that were refused alone, each with the code of that error. */
  readonly #setAside = new Map<A, string>();
  /** When the oldest of `#setAside` is tried again, by the monotonic clock. */
  #retryAt = 0;
  #limit = TURN_ITEMS_MAX;
  /**
   * After a refused turn, the next carries `only items`, so that its claims cannot be the cause again.
   * After an item was set aside, turns carry `no items` until one succeeds. That shows whether the
   * backend refuses everything, or only that item.
   */
  #next: "everything" | "only items" | "no items" = "everything";

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isFull(): boolean {
    return this.#setAside.size >= SET_ASIDE_MAX;
  }

  /** The monotonic time at which there is something to send. */
  get dueAt(): number {
    if (this.#queue.size > 0) return 0;
    return this.#setAside.size > 0 ? this.#retryAt : Infinity;
  }

  /** Call it when the attempt has new progress or an outcome. */
  add(attempt: A): void {
    if (!this.#setAside.has(attempt)) this.#queue.add(attempt);
  }

  delete(attempt: A): void {
    this.#queue.delete(attempt);
    this.#setAside.delete(attempt);
  }

  /** Chooses what the next turn carries. Call `stored` or `failed` with its result. */
  take(): Cargo<A> {
    const limit = Math.floor(this.#limit);
    if (this.#next === "no items") return { items: [], room: limit };
    const [refused] = this.#setAside.keys();
    if (refused !== undefined && this.#clock.monotonicMs() >= this.#retryAt) return alone(refused);

    const attempts = this.#oldest(limit);
    const [first] = attempts;
    const items = attempts.map(itemOf);
    if (first !== undefined && this.#next === "only items")
      return items.length === 1 ? alone(first) : { items, room: 0 };
    // If a turn claimed more than it stores, large results would pile up without limit.
    return { items, room: items.length < this.#queue.size ? items.length : limit };
  }

  stored({ items }: Cargo<A>): void {
    this.#next = "everything";
    this.#limit = Math.min(TURN_ITEMS_MAX, this.#limit * GROWTH);
    for (const { attempt, progress, hasOutcome } of items) {
      if (attempt.progress === progress) attempt.progress = undefined;
      if (hasOutcome) this.delete(attempt);
      else this.#moveToBack(attempt);
    }
  }

  /** Returns true if the next turn differs from this one in a way that can help, so it may follow at once. */
  failed({ items, room }: Cargo<A>, error: QuorateError): boolean {
    const [first] = items;
    if (isTransient(error) && error.code !== "QUOTA") return false;
    if (this.#next === "everything") this.#next = "only items";

    if (room > 0) {
      const mayClaimFewer = exceedsLimit(error) && this.#limit >= 2;
      if (mayClaimFewer) this.#limit /= 2;
      return mayClaimFewer || first !== undefined;
    }
    if (first !== undefined && items.length === 1) return this.#blame(first, error);
    this.#limit = items.length / 2;
    return true;
  }

  /** Drops the last progress of the attempts that have ended, so that their outcomes need not wait for it. */
  dropLastProgress(error: QuorateError): void {
    for (const attempt of [...this.#queue, ...this.#setAside.keys()]) {
      if (attempt.outcome === undefined || attempt.progress === undefined) continue;
      attempt.muteProgress(error);
      this.#moveToBack(attempt);
    }
  }

  /** Returns the attempts that fit into one turn, and at least one if any waits. */
  #oldest(limit: number): readonly A[] {
    const attempts: A[] = [];
    let bytes = 0;
    for (const attempt of this.#queue) {
      bytes += estimateBytes(attempt.outcome) + estimateBytes(attempt.progress);
      if (attempts.length === limit || (attempts.length > 0 && bytes > TURN_BYTES_MAX)) break;
      attempts.push(attempt);
    }
    return attempts;
  }

  /** Handles an item that was refused alone. Returns false if it keeps being refused. */
  #blame({ attempt, hasOutcome }: Item<A>, error: QuorateError): boolean {
    // The halving has found its cause, which says nothing about how many other items fit.
    this.#limit = TURN_ITEMS_MAX;
    this.#next = "everything";
    const isTooLarge = exceedsLimit(error);
    // A turn without this item has succeeded between the two refusals.
    const isRefusedAgain = this.#setAside.get(attempt) === error.code;
    const isForbidden = isRefusedAgain && error.code === "PERMISSION_DENIED";
    const hasResult = attempt.outcome?.is === "done" && attempt.outcome.data !== undefined;

    if (!hasOutcome && (isTooLarge || isRefusedAgain)) {
      attempt.muteProgress(error);
      this.#moveToBack(attempt);
    } else if (hasOutcome && hasResult && (isTooLarge || isForbidden)) {
      attempt.fail(unstorableResult(isTooLarge ? "it is too large" : error.failure.what));
      this.#moveToBack(attempt);
    } else {
      this.#putAside(attempt, error.code);
      return !isRefusedAgain;
    }
    return true;
  }

  #putAside(attempt: A, code: string): void {
    // A stream of new refusals must not keep postponing the older ones.
    const isNew = !this.#setAside.has(attempt);
    if (!isNew || this.#setAside.size === 0) this.#retryAt = this.#clock.monotonicMs() + RETRY_MS;
    this.delete(attempt);
    this.#setAside.set(attempt, code);
    this.#next = "no items";
  }

  /** Queues what is left of an attempt behind the others, so that frequent progress starves none. */
  #moveToBack(attempt: A): void {
    this.delete(attempt);
    if (attempt.progress !== undefined || attempt.outcome !== undefined) this.#queue.add(attempt);
  }
}

function itemOf<A extends Reporter>(attempt: A): Item<A> {
  return { attempt, progress: attempt.progress, hasOutcome: attempt.outcome !== undefined };
}

/** A refusal of this turn is blamed on its only item. So progress goes without its outcome. */
function alone<A extends Reporter>(attempt: A): Cargo<A> {
  const { progress } = attempt;
  return { items: [{ attempt, progress, hasOutcome: progress === undefined }], room: 0 };
}
