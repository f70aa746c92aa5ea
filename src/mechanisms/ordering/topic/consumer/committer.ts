/**
 * Commits a worker's position in one partition behind its handlers.
 *
 * Invariants:
 * - I1 A finished event is in a commit that is sent at most `COMMIT_MS` later.
 * - I2 The worker waits for a commit before a crash could repeat more than `UNCOMMITTED_MAX` events,
 *   or one batch if that is larger.
 */
import { type Cancel, type Clock, idle } from "../../../../base/ports/clock.ts";
import { waitBounded } from "../../../kit/holds/retry-release.ts";
import type { Cursor } from "./cursor.ts";
import type { Running } from "./owner-steps.ts";

const COMMIT_MS = 50;
const UNCOMMITTED_MAX = 1_000;

export class Committer {
  readonly #cursor: Cursor;
  readonly #clock: Clock;
  /** The numbers of events that are finished, in a commit, and in a commit that was answered. */
  #finished = 0;
  #sent = 0;
  #answered = 0;
  #cancelTimer: Cancel | undefined;

  constructor(cursor: Cursor, clock: Clock) {
    this.#cursor = cursor;
    this.#clock = idle(clock);
  }

  /** Reports whether `count` more events may begin before the next commit. */
  hasRoomFor(count: number): boolean {
    const uncommitted = this.#finished - this.#answered;
    return uncommitted === 0 || uncommitted + count <= UNCOMMITTED_MAX;
  }

  /** Records that the cursor has passed `count` more events. */
  finished(count: number): void {
    this.#finished += count;
    if (this.#finished - this.#sent >= UNCOMMITTED_MAX / 2) this.#commitBehind();
    else this.#cancelTimer ??= this.#clock.after(COMMIT_MS, () => this.#commitBehind());
  }

  /** Waits until a commit is answered. Sends one if there is none in flight. */
  async makeRoom(): Promise<void> {
    if (this.#sent === this.#answered) this.#commitBehind();
    await this.#cursor.wait();
  }

  /** Commits all finished events, unless that is done. */
  async flush(): Promise<void> {
    if (this.#finished > this.#answered) await this.commit();
  }

  async commit(running?: Running, signal?: AbortSignal): Promise<void> {
    const count = (this.#sent = this.#finished);
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    const hasPassedSuspects = count >= UNCOMMITTED_MAX || this.#cursor.hasCaughtUp;
    await this.#cursor.step({ do: "commit", running, hasPassedSuspects }, signal);
    this.#answered = count;
    this.#cursor.wake();
  }

  /** The last commit. It waits for the backend only if there are finished events to store. */
  async close(stopped: AbortSignal): Promise<void> {
    if (this.#finished > this.#answered) await this.commit("closed");
    else await waitBounded(this.#clock, this.commit("closed", stopped));
  }

  #commitBehind(): void {
    // The next commit that the worker awaits meets the same error.
    this.commit().catch(() => {});
  }
}
