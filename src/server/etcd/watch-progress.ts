/**
 * Tracks progress on a watch stream. Handles progress requests for the whole stream, and periodic
 * notifications for idle watches.
 *
 * Invariants:
 * - I1 If a progress response reports revision R, every watch on the stream has received all its
 *   events up to R.
 * - I2 A watch that received events during the last interval gets no notification.
 */

/** The part of a watch that progress tracking needs. */
export interface TrackedWatch {
  /**
   * Asks the watch to report its progress. It delivers all pending events, followed by an empty
   * batch.
   */
  requestProgress(): void;
  /** Whether the client wants progress notifications for this watch. */
  readonly notify: boolean;
  /** The start revision. A watch that starts in the future has no pending events. */
  readonly from: number;
  /** Returns whether the watch has received all events dispatched so far. */
  complete(): boolean;
}

export class Progress<W extends TrackedWatch> {
  readonly #watches: () => Iterable<W>;
  readonly #respond: (revision: number) => void;
  /** Watches that have not yet confirmed their progress. */
  readonly #awaited = new Set<W>();
  readonly #notifying = new Set<W>();
  readonly #busy = new WeakSet<W>();
  #pendingRequests = 0;
  #revision = 0;
  /**
   * True during the first phase of a progress request, in which only one watch is asked for its
   * progress (see `#probe`).
   */
  #probing = false;

  /**
   * Calls `respond` once per progress request, with the revision that the whole stream has reached.
   */
  constructor(watches: () => Iterable<W>, respond: (revision: number) => void) {
    this.#watches = watches;
    this.#respond = respond;
  }

  /** Handles a client's progress request. `revision` is the store's current revision. */
  request(revision: number): void {
    this.#pendingRequests++;
    this.#revision = revision;
    this.#probe();
  }

  /** Requests progress for each idle watch that wants notifications. Called once per interval. */
  notifyIdle(): void {
    for (const watch of this.#watches()) {
      if (!watch.notify) continue;
      if (this.#busy.delete(watch)) continue;
      this.#notifying.add(watch);
      watch.requestProgress();
    }
  }

  /** Records that events were sent to `watch`. */
  delivered(watch: W): void {
    this.#busy.add(watch);
    this.#notifying.delete(watch);
  }

  /**
   * Records that `watch` has received all events up to `revision`. Returns true if the caller
   * should now send a progress notification for it.
   */
  confirmed(watch: W, revision: number): boolean {
    if (this.#awaited.delete(watch)) {
      this.#revision = Math.min(this.#revision, revision);
      this.#settle();
    }
    return this.#notifying.delete(watch);
  }

  remove(watch: W): void {
    this.#notifying.delete(watch);
    if (!this.#awaited.delete(watch)) return;
    if (this.#probing) this.#probe();
    else this.#settle();
  }

  /**
   * Asks a single watch for its progress. Its reply proves that the store has dispatched all
   * events. After that, only watches with undelivered events need to be asked. Asking every watch
   * would be expensive on a stream with many watches.
   */
  #probe(): void {
    this.#probing = true;
    for (const watch of this.#watches()) {
      if (watch.from > this.#revision) continue;
      this.#awaited.add(watch);
      watch.requestProgress();
      return;
    }
    this.#settle();
  }

  #requestFromIncomplete(): void {
    this.#probing = false;
    for (const watch of this.#watches()) {
      if (watch.from > this.#revision || watch.complete()) continue;
      this.#awaited.add(watch);
      watch.requestProgress();
    }
  }

  #settle(): void {
    if (this.#awaited.size === 0 && this.#probing) this.#requestFromIncomplete();
    if (this.#awaited.size > 0) return;
    for (; this.#pendingRequests > 0; this.#pendingRequests--) this.#respond(this.#revision);
  }
}
