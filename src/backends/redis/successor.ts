/**
 * Keeps rate limits working after Redis has lost the store, as after a restart without persistence.
 * Locks and jobs must then fail, because others may hold or have them. But counts are disposable, so
 * they start again in whatever store is there now.
 */
import { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Keyspace } from "../../contract/keyspace.ts";

/** A store with only some of its keys cannot be opened. This is the pause before the next try. */
const RETRY_MS = 1_000;

export class Successor {
  /** The second connection, once it is open. */
  keyspace: Keyspace | undefined;
  readonly #open: (signal: AbortSignal) => Promise<Keyspace>;
  readonly #clock: Clock;
  readonly #closing = new AbortController();
  #opening: Promise<void> | undefined;
  #retryAt = -Infinity;

  constructor(clock: Clock, open: (signal: AbortSignal) => Promise<Keyspace>) {
    this.#clock = clock;
    this.#open = open;
  }

  /** Calls `send` with the successor, if there is one. If that store is lost too, opens the next. */
  async send<R>(send: (keyspace: Keyspace | undefined) => Promise<R>): Promise<R> {
    const used = this.keyspace;
    try {
      return await send(used);
    } catch (error) {
      if (!QuorateError.is(error, "DAMAGED")) throw error;
      if (this.keyspace === used && this.#clock.monotonicMs() >= this.#retryAt)
        await (this.#opening ??= this.#replace());
      if (this.keyspace === used) throw error;
      return await send(this.keyspace);
    }
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#opening;
    await this.keyspace?.close();
  }

  async #replace(): Promise<void> {
    try {
      const next = await this.#open(this.#closing.signal);
      void this.keyspace?.close();
      this.keyspace = next;
    } catch {
      this.#retryAt = this.#clock.monotonicMs() + RETRY_MS;
    }
    this.#opening = undefined;
  }
}
