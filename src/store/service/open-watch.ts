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
import type { HubHandle } from "../keyspace/watcher.ts";
import { burstFailure, type WatchSink } from "../../contract/watch-stream.ts";
import { WATCH_WINDOW, type ServerMessage } from "../../wire/native/messages.ts";

/** The connection operations that a watch uses. */
export interface WatchOwner {
  readonly blocked: boolean;
  /** True while so much output is unread that no watch may add to it. */
  readonly isCongested: boolean;
  /** The bytes that watches with `endsOnBurst` may still send without an acknowledgement. */
  burstRoom: number;
  send(message: ServerMessage): void;
  forget(id: number): void;
}

/** One open watch. A class uses less memory than closures, and there may be very many watches. */
export class OpenWatch implements WatchSink {
  readonly #owner: WatchOwner;
  readonly #id: number;
  handle: HubHandle | undefined;
  #unacknowledged = 0;
  #paused = false;
  #hasEnded = false;
  /** With `endsOnBurst`, the size of each unacknowledged batch. */
  readonly #sizes: number[] | undefined;

  constructor(owner: WatchOwner, id: number, { endsOnBurst }: WatchRequest) {
    this.#sizes = endsOnBurst === true ? [] : undefined;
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
    if (this.#sizes !== undefined) {
      const bytes = batch.events.reduce((sum, { kv }) => sum + kv.key.length + kv.value.length, 0);
      if (bytes > this.#owner.burstRoom) {
        this.handle?.cancel();
        this.ended(burstFailure());
        return false;
      }
      this.#owner.burstRoom -= bytes;
      this.#sizes.push(bytes);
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
    for (const bytes of this.#sizes?.splice(0, batches) ?? []) this.#owner.burstRoom += bytes;
    if (this.#hasEnded) this.#forgetIfAcknowledged();
    else this.resume();
  }
  cancel(): void {
    this.handle?.cancel();
    this.#hasEnded = true;
    this.acknowledge(Infinity);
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
    if ((this.#sizes?.length ?? 0) === 0) this.#owner.forget(this.#id);
  }
}
