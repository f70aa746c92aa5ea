/**
 * Keeps the workers of one connection from filling its link with payloads. A worker cannot know
 * their sizes before it claims them, so each turn takes room in a window that the workers share.
 *
 * Invariants:
 * - I1 No turn waits for room. A turn without room renews its claims, and claims only small jobs.
 * - I2 A worker that has met a large job waits for room in arrival order, and then takes a turn.
 */
import type { Clock } from "../../../base/ports/clock.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { bulkOf, type SendWindow, type WindowCall } from "../../../contract/send-window.ts";
import { SMALL_BULK, turnWindows } from "../../kit/pending-outcomes.ts";
import type { TurnResult } from "./turn.ts";

/** A turn takes as much room as the worker's latest jobs, but at least `ROOM_MIN`. */
const ROOM_START = 64 << 10;
const ROOM_MIN = 32 << 10;

export class ClaimRoom {
  readonly #clock: Clock;
  readonly #window: SendWindow;
  readonly #askForTurn: () => void;
  #bytes = ROOM_START;
  #place: WindowCall | undefined;

  constructor({ clock, keyspace }: CommitmentLayer, askForTurn: () => void) {
    [this.#clock, this.#askForTurn] = [clock, askForTurn];
    this.#window = turnWindows(clock, keyspace).payloads;
  }

  get isWaiting(): boolean {
    return this.#place !== undefined && this.#place.flight === undefined;
  }

  /** Sends a turn that asks for `want` jobs. `send` gets the turn's `payloadMax`. */
  async turn(
    want: number,
    send: (payloadMax: number | undefined) => Promise<TurnResult>,
  ): Promise<TurnResult> {
    if (want > 0 && this.#window.hasRoom) this.#reserve(() => {});
    const hasRoom = this.#place?.flight !== undefined;
    const smallMax = Math.floor(SMALL_BULK / Math.max(1, want));
    let bulk = 0;
    let needsRoom = false;
    try {
      const reply = await send(hasRoom ? undefined : smallMax);
      if (reply.is !== "claimed") return reply;
      for (const job of reply.jobs) bulk += bulkOf(job.payload);
      if (reply.jobs.length > 0) this.#bytes = Math.max(ROOM_MIN, bulk);
      needsRoom = reply.hasMetLarge === true;
      return reply;
    } finally {
      if (needsRoom) this.#reserve(this.#askForTurn);
      // A small reply says nothing about the bandwidth, so it must not grow the window.
      else this.#release(hasRoom && bulk > smallMax);
    }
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
