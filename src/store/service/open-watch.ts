/**
 * A watch on a native connection. Sends the keyspace's events only as fast as the client reads
 * them.
 *
 * Invariant: at most `WATCH_WINDOW` batches are unacknowledged.
 */
import type { Failure } from "../../base/errors.ts";
import type { WatchBatch } from "../../contract/keyspace.ts";
import type { HubHandle } from "../keyspace/watcher.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import { WATCH_WINDOW, type ServerMessage } from "../../wire/native/messages.ts";

/** The connection operations that a watch uses. */
export interface WatchOwner {
  readonly blocked: boolean;
  /** True while so much output is unread that no watch may add to it. */
  readonly isCongested: boolean;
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

  constructor(owner: WatchOwner, id: number) {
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
    this.resume();
  }
  cancel(): void {
    this.handle?.cancel();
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
    this.handle = undefined;
    this.#owner.forget(this.#id);
    this.#owner.send({ kind: "watchEnded", id: this.#id, failure: reason });
  }
}
