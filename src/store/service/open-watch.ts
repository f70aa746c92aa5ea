/**
 * A watch on a native connection. Sends the keyspace's events only as fast as the client reads
 * them.
 *
 * Invariants:
 * - I1 At most `WATCH_WINDOW` batches are unacknowledged.
 * - I2 A watch with `endsOnBurst` ends rather than exceed the connection's `burstRoom`.
 */
import type { Failure } from "../../base/errors.ts";
import type { WatchBatch, WatchRequest } from "../../contract/keyspace.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { BatchLimit } from "../../contract/send-window.ts";
import type { HubHandle } from "../keyspace/watcher.ts";
import { BURST_BYTES, burstFailure, type WatchSink } from "../../contract/watch-stream.ts";
import { WATCH_WINDOW, type ServerMessage } from "../../wire/native/messages.ts";

/** The connection operations that a watch uses. */
export interface WatchOwner {
  readonly blocked: boolean;
  /** True while so much output is unread that no watch may add to it. */
  readonly isCongested: boolean;
  readonly burstRoom: BurstRoom;
  send(message: ServerMessage): void;
  forget(id: number): void;
}

/** Limits the unacknowledged bytes of a connection's watches with `endsOnBurst`. */
export class BurstRoom {
  readonly #clock: Clock;
  readonly #limit: BatchLimit;
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#limit = new BatchLimit(clock);
  }

  /** Returns undefined if there is no room. Fast acknowledgements make more room. */
  take(bytes: number): FreeRoom | undefined {
    const [total, sentAtMs] = [this.#bytes + bytes, this.#clock.monotonicMs()];
    if (bytes > 0 && total > Math.max(BURST_BYTES, this.#limit.bytes)) return undefined;
    this.#bytes = total;
    return (isAcknowledged) => {
      this.#bytes -= bytes;
      if (isAcknowledged) this.#limit.note(total, this.#clock.monotonicMs() - sentAtMs, true);
    };
  }
}

type FreeRoom = (isAcknowledged: boolean) => void;

/** One open watch. A class uses less memory than closures, and there may be very many watches. */
export class OpenWatch implements WatchSink {
  readonly #owner: WatchOwner;
  readonly #id: number;
  handle: HubHandle | undefined;
  #unacknowledged = 0;
  #paused = false;
  #hasEnded = false;
  /** With `endsOnBurst`, the room of each unacknowledged batch. */
  readonly #rooms: FreeRoom[] | undefined;

  constructor(owner: WatchOwner, id: number, { endsOnBurst }: WatchRequest) {
    this.#rooms = endsOnBurst === true ? [] : undefined;
    this.#owner = owner;
    this.#id = id;
  }
  started(revision: number): void {
    this.#owner.send({ kind: "watchStarted", id: this.#id, revision });
  }
  hasCapacity(): boolean {
    return !(this.#paused = this.#owner.isCongested);
  }
  batch(batch: WatchBatch): boolean {
    if (this.#rooms !== undefined) {
      const bytes = batch.events.reduce((sum, { kv }) => sum + kv.key.length + kv.value.length, 0);
      const free = this.#owner.burstRoom.take(bytes);
      if (free === undefined) {
        this.handle?.cancel();
        this.ended(burstFailure());
        return false;
      }
      this.#rooms.push(free);
    }
    this.#owner.send({ kind: "watchBatch", id: this.#id, batch });
    this.#unacknowledged++;
    this.#paused = this.#unacknowledged >= WATCH_WINDOW || this.#owner.blocked;
    return !this.#paused;
  }
  hint(): void {
    this.#owner.send({ kind: "watchHint", id: this.#id });
  }
  /** Records that the client acknowledged `batches` batches. */
  acknowledge(batches: number): void {
    this.#unacknowledged = Math.max(0, this.#unacknowledged - batches);
    for (const free of this.#rooms?.splice(0, batches) ?? []) free(true);
    if (this.#hasEnded) this.#forgetIfAcknowledged();
    else this.resume();
  }
  cancel(): void {
    this.handle?.cancel();
    for (const free of this.#rooms?.splice(0) ?? []) free(false);
    this.#owner.forget(this.#id);
  }
  /**
   * Resumes a paused watch if it is below its limit of unacknowledged batches and the send buffer
   * has space.
   */
  resume(): void {
    if (!this.#paused || this.#unacknowledged >= WATCH_WINDOW || this.#owner.blocked) return;
    this.#paused = false;
    this.handle?.resume();
  }
  ended(reason: Failure): void {
    [this.#hasEnded, this.handle] = [true, undefined];
    this.#forgetIfAcknowledged();
    this.#owner.send({ kind: "watchEnded", id: this.#id, failure: reason });
  }
  /** The batches of an ended watch keep their room, because they may still be in flight. */
  #forgetIfAcknowledged(): void {
    if ((this.#rooms?.length ?? 0) === 0) this.#owner.forget(this.#id);
  }
}
