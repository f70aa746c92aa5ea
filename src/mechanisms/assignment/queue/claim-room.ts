/**
 * Keeps the workers of one connection from filling its link with payloads. A worker cannot know
 * their sizes before it claims them, so each turn takes room in a window that the workers share.
 *
 * Invariants:
 * - I1 No turn waits for room. A turn without room renews its claims, and claims only small jobs.
 * - I2 A worker that has met a large job waits for room in arrival order, and then takes a turn.
 * - I3 After a turn with room has timed out, the next has none. If that meets a large job, the turn
 *   for it gets half of a claim's time. It gets far more if renewals can pass its download.
 * - I4 A turn without room gets that time too, if renewals can pass it. Where clients run the
 *   procedures, such a turn can still move a payload or a saga's input.
 * - I5 On etcd, renewals may be unable to pass a download. An idle worker has nothing to renew, so
 *   each timeout there also doubles its time.
 * - I6 A turn asks for no more jobs than should fit into its reply. Where clients run the procedures,
 *   it downloads all jobs that it asks for, even those that it does not claim.
 */
import { QuorateError } from "../../../base/errors.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { bulkOf, type SendWindow, type WindowCall } from "../../../contract/send-window.ts";
import { SMALL_BULK, turnWindows } from "../../kit/pending-outcomes.ts";
import type { TurnResult } from "./turn.ts";

/** A turn takes as much room as the worker's latest jobs, but at least `ROOM_MIN`. */
const ROOM_START = 64 << 10;
const ROOM_MIN = 32 << 10;
const CLAIM_SHARE = { usual: 1 / 2, blocked: 8 };

export class ClaimRoom {
  readonly #clock: Clock;
  readonly #keyspace: Keyspace;
  readonly #window: SendWindow;
  readonly #askForTurn: () => void;
  #bytes = ROOM_START;
  #place: WindowCall | undefined;
  /** The share of a claim's time that a turn with room gets (I3). */
  #claimShare = 0;
  /** The share of an idle worker on etcd (I5). */
  #idleShare = 0;
  #hasTimedOut = false;
  /** The mean bulk of the latest jobs. It is infinite after a blocked turn has timed out (I6). */
  #jobBulk = 0;

  constructor({ clock, keyspace }: CommitmentLayer, askForTurn: () => void) {
    [this.#clock, this.#keyspace, this.#askForTurn] = [clock, keyspace, askForTurn];
    this.#window = turnWindows(clock, keyspace).payloads;
  }

  get isWaiting(): boolean {
    return this.#place !== undefined && this.#place.flight === undefined;
  }

  /** Returns how many of `want` jobs a turn should ask for (I6). */
  fit(want: number, bulkMax: number): number {
    return Math.min(want, Math.max(1, Math.ceil(bulkMax / this.#jobBulk)));
  }

  /** Sends a turn that asks for `want` jobs. `send` gets its `payloadMax`, and its share of I3. */
  async turn(
    want: number,
    isIdle: boolean,
    send: (payloadMax: number | undefined, claimShare: number) => Promise<TurnResult>,
  ): Promise<TurnResult> {
    if (want > 0 && this.#window.hasRoom && !this.#hasTimedOut) this.#reserve(() => {});
    const hasRoom = this.#place?.flight !== undefined;
    const smallMax = Math.floor(SMALL_BULK / Math.max(1, want));
    // Only etcd uses the clocks of its clients.
    const isIdleOnEtcd = want > 0 && isIdle && this.#keyspace.guarantee.time === "clients";
    const mayWait = hasRoom || (want > 0 && this.#claimShare === CLAIM_SHARE.blocked);
    const share = Math.max(mayWait ? this.#claimShare : 0, isIdleOnEtcd ? this.#idleShare : 0);
    let bulk = 0;
    let needsRoom = false;
    try {
      const reply = await send(hasRoom ? undefined : smallMax, share);
      // The turn after a timeout may only fetch lost claims, so it does not show that the next is small.
      const keepsShare = this.#hasTimedOut && this.#claimShare === CLAIM_SHARE.blocked;
      this.#hasTimedOut = false;
      if (reply.is !== "claimed") return reply;
      for (const job of reply.jobs) bulk += bulkOf(job.payload);
      if (reply.jobs.length > 0)
        [this.#bytes, this.#jobBulk] = [Math.max(ROOM_MIN, bulk), bulk / reply.jobs.length];
      needsRoom = reply.hasMetLarge === true;
      if (!needsRoom && !keepsShare && want > 0 && bulk <= smallMax)
        this.#claimShare = this.#idleShare = 0;
      return reply;
    } catch (error) {
      if (!QuorateError.is(error, "TIMEOUT")) throw error;
      if (want > 0) this.#noteTimeout(hasRoom);
      if (isIdleOnEtcd && this.#keyspace.connectionError?.() === undefined)
        this.#idleShare = Math.min(2 * this.#idleShare, CLAIM_SHARE.blocked) || CLAIM_SHARE.usual;
      throw error;
    } finally {
      if (needsRoom) this.#reserve(this.#askForTurn);
      // A small reply says nothing about the bandwidth, so it must not grow the window.
      else this.#release(hasRoom && bulk > smallMax);
    }
  }

  #noteTimeout(hadRoom: boolean): void {
    const isBlocked = this.#keyspace.spare?.() !== undefined;
    if (isBlocked) this.#jobBulk = Infinity;
    else if (!hadRoom) return;
    this.#claimShare = isBlocked ? CLAIM_SHARE.blocked : CLAIM_SHARE.usual;
    this.#hasTimedOut = true;
  }

  #reserve(send: () => void): void {
    if (this.#place !== undefined) return;
    const place = { bytes: this.#bytes, send, isWanted: (): boolean => this.#place === place };
    this.#window.add((this.#place = place), this.#clock.monotonicMs());
  }

  #release(hasReply: boolean): void {
    if (this.#place !== undefined) this.#window.remove(this.#place, hasReply);
    this.#place = undefined;
  }
}
