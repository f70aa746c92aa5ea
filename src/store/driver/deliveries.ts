/**
 * Schedules watch deliveries for a replica. Delivery starts soon after entries are applied. It runs
 * in steps, at a lower priority than writes and replies.
 */
import type { Failure } from "../../base/errors.ts";
import type { Identity } from "../../contract/auth.ts";
import type { WatchRequest } from "../../contract/keyspace.ts";
import { isServing, movedFailure } from "../../contract/move.ts";
import { openAuthorizedWatch } from "../keyspace/auth/authorized-watch.ts";
import type { Base } from "../keyspace/base.ts";
import type { Change } from "../keyspace/effects.ts";
import { WatchHub } from "../keyspace/watch-hub.ts";
import type { HubHandle } from "../keyspace/watcher.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import type { Clock } from "../../base/ports/clock.ts";

/** Interval between progress notifications while the store is changing. */
const PROGRESS_MS = 60_000;
/**
 * A shorter interval between progress notifications. It applies once the last reported revision has
 * been compacted.
 */
const PROGRESS_AFTER_COMPACTION_MS = 1_000;

export class Deliveries {
  readonly #clock: Clock;
  readonly #hub: WatchHub;
  #isScheduled = false;
  /** The time and revision of the last progress notification. */
  #progressMs: number;
  #progressRevision: number;

  constructor(base: Base, clock: Clock) {
    this.#clock = clock;
    this.#progressMs = clock.monotonicMs();
    this.#progressRevision = base.revision;
    this.#hub = new WatchHub(base, () => this.schedule());
  }

  /** Number of open watches. */
  get count(): number {
    return this.#hub.count;
  }

  open(request: WatchRequest, identity: Identity, sink: WatchSink): HubHandle {
    return openAuthorizedWatch(this.#hub, { request, identity }, sink);
  }

  hint(changes: readonly Change[]): void {
    this.#hub.hint(changes);
  }

  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.soon(() => {
      this.#isScheduled = false;
      const { move, isLoaded } = this.#hub.base;
      if (!isLoaded) return;
      if (!isServing(move)) return this.endAll(movedFailure(move));
      // Wait one more event-loop turn, so that pending writes and replies run first.
      if (this.#hub.deliver()) this.#clock.soon(() => this.schedule());
    });
  }

  /**
   * Periodically reports the current revision to watches. Otherwise a watch without events would
   * know only an old revision, and could not resume after a compaction.
   */
  tick(nowMs: number): void {
    const { revision, compactRevision } = this.#hub.base;
    if (revision === this.#progressRevision) return;
    const isCompacted = compactRevision > this.#progressRevision;
    const everyMs = isCompacted ? PROGRESS_AFTER_COMPACTION_MS : PROGRESS_MS;
    if (nowMs - this.#progressMs < everyMs) return;
    this.#progressMs = nowMs;
    this.#progressRevision = revision;
    this.#hub.progressAll();
  }

  /** Switches to a newer state. Watches continue from their positions. */
  replaceBase(base: Base): void {
    this.#hub.replaceBase(base);
    if (!isServing(base.move)) this.schedule();
  }

  /** Ends all watches with `reason`. */
  endAll(reason: Failure): void {
    this.#hub.endAll(reason);
  }
}
