/**
 * The watches of a replica, over whatever its base is, and when they are delivered to: soon after something was applied,
 * in turns, behind what others wait for.
 */
import type { Failure } from "../../base/errors.ts";
import type { Identity } from "../../contract/auth.ts";
import type { WatchRequest } from "../../contract/keyspace.ts";
import { openPermitted } from "../keyspace/auth/permitted-watch.ts";
import type { Base } from "../keyspace/base.ts";
import { WatchHub } from "../keyspace/watch-hub.ts";
import type { HubHandle } from "../keyspace/watcher.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import type { Clock } from "../../base/ports/clock.ts";

/** How often watches that want progress get it while the store changes, ms. */
const PROGRESS_MS = 60_000;
/** The same where the history that they would resume from has been compacted. */
const PROGRESS_AFTER_COMPACTION_MS = 1_000;

export class Deliveries {
  readonly #clock: Clock;
  readonly #hub: WatchHub;
  #isScheduled = false;
  /** When progress was sent last, and the revision of that time. */
  #progressMs: number;
  #progressRevision: number;

  constructor(base: Base, clock: Clock) {
    this.#clock = clock;
    this.#progressMs = clock.monotonicMs();
    this.#progressRevision = base.revision;
    this.#hub = new WatchHub(base, () => this.schedule());
  }

  /** Watches that are open. */
  get count(): number {
    return this.#hub.count;
  }

  open(request: WatchRequest, identity: Identity, sink: WatchSink): HubHandle {
    return openPermitted(this.#hub, { request, identity }, sink);
  }

  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.soon(() => {
      this.#isScheduled = false;
      // What is left comes after what others are waiting for: a write, an answer.
      if (this.#hub.deliver()) this.#clock.soon(() => this.schedule());
    });
  }

  /** Sends progress if it is time: a watch that reads on can be resumed, however quiet its range is. */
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

  /** The state was replaced by a newer one: watches go on from where they are. */
  replaced(base: Base): void {
    this.#hub.replaced(base);
  }

  /** Ends all watches with `reason`. */
  endAll(reason: Failure): void {
    this.#hub.endAll(reason);
  }
}
