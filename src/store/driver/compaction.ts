/**
 * Removes compacted versions from memory in time slices, and replies to requests that wait for the
 * removal.
 *
 * Invariant: only one removal runs at a time. A reader can pin a revision to keep its versions in
 * memory. The removal is retried when any pin is released.
 */
import type { Failure } from "../../base/errors.ts";
import type { Reply } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { runInSlices } from "./slices.ts";

export class Compaction {
  readonly #clock: Clock;
  readonly #failed: (error: unknown) => void;
  /** Called after waiting requests have received their replies. */
  readonly #onReplied: () => void;
  #base: Base;
  #running = false;
  /** Set if more versions may have become removable since the running removal began. */
  #mustRepeat = false;
  #compactedTo = 0;
  /**
   * Replies to compaction requests. Each reply waits until the compacted versions are removed from
   * memory.
   */
  #waiting: { readonly revision: number; readonly finish: (error?: Failure) => void }[] = [];

  constructor(base: Base, clock: Clock, onReplied: () => void, failed: (error: unknown) => void) {
    this.#base = base;
    this.#clock = clock;
    this.#onReplied = onReplied;
    this.#failed = failed;
    this.#watchPins(base);
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  replaceBase(base: Base): void {
    this.#base.onReleased = (): void => {};
    this.#base = base;
    this.#compactedTo = 0;
    this.#watchPins(base);
    this.#releaseReplies();
  }

  /**
   * Resumes removing old versions when a reader releases the revision that it pinned. The work is
   * deferred, because that reader may still be using `base`.
   */
  #watchPins(base: Base): void {
    base.onReleased = (): void => this.#clock.soon(() => this.#work());
  }

  /**
   * Starts removing old versions if the compacted revision has advanced. Call after log entries
   * were applied.
   */
  applied(): void {
    if (this.#base.compactRevision > this.#compactedTo) this.#work();
  }

  /**
   * Wraps `done` so that a successful reply waits until the history before `revision` is removed
   * from memory.
   */
  afterRemoval(revision: number, done: (reply: Reply) => void): (reply: Reply) => void {
    return (reply) => {
      if (!reply.ok) return done(reply);
      const finish = (error?: Failure): void =>
        done(error === undefined ? reply : { ok: false, failure: error });
      this.#waiting.push({ revision, finish });
      this.#releaseReplies();
    };
  }

  #releaseReplies(): void {
    if (this.#running) return;
    const gone = this.#base.versions.watchableFrom;
    const ready = this.#waiting.filter(({ revision }) => revision <= gone);
    if (ready.length === 0) return;
    this.#waiting = this.#waiting.filter(({ revision }) => revision > gone);
    for (const { finish } of ready) finish();
    this.#onReplied();
  }

  /** Removes the compacted versions that no reader still needs. */
  #work(): void {
    const base = this.#base;
    this.#mustRepeat = this.#running;
    if (this.#running || base.isCompactionDone) return;
    this.#running = true;
    this.#compactedTo = base.compactRevision;
    runInSlices(this.#clock, this.#stepsUntilReplaced(base)).then(() => {
      this.#running = false;
      this.#releaseReplies();
      if (this.#mustRepeat) this.#work();
      else this.applied();
    }, this.#failed);
  }

  /** Stops early for a replaced state, because the removal would keep that state in memory. */
  *#stepsUntilReplaced(base: Base): Generator<undefined, undefined> {
    const work = base.compactWork();
    while (base === this.#base && work.next().done !== true) yield;
    return undefined;
  }

  /** Fails all waiting requests with `reason`. */
  stop(reason: Failure): void {
    for (const { finish } of this.#waiting.splice(0)) finish(reason);
  }
}
