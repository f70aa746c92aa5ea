/**
 * Limits how often the connections of one client reconnect. It is a circuit breaker that they share.
 *
 * Invariants:
 * - I1 After an error, attempts fail at once until a pause has passed. The pauses grow until `reset`.
 * - I2 Every failed attempt is transient, because the client has logged in before. A refused login
 *   usually means that a password is being rotated or that the database is under maintenance.
 */
import { Backoff } from "../../base/ports/backoff.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { SqlConnect } from "../../base/ports/sql.ts";
import { isCancelled, isTransient, reasonOf } from "./errors.ts";

/** These pauses allow about 25 attempts in 20 s. */
const PAUSES = { minMs: 10, maxMs: 1_500 };

export class Dialer {
  readonly #connect: SqlConnect;
  readonly #clock: Clock;
  readonly #backoff: Backoff;
  #lastError: Error | undefined;
  #nextAttemptAt = 0;

  constructor(connect: SqlConnect, ports: { readonly clock: Clock; readonly entropy: Entropy }) {
    this.#connect = connect;
    this.#clock = ports.clock;
    this.#backoff = new Backoff(ports, PAUSES);
  }

  readonly connect: SqlConnect = async (events) => {
    if (this.#lastError !== undefined) {
      if (this.#isPaused()) throw this.#lastError;
      this.#pause();
    }
    const session = await this.#connect(events).catch((error: unknown) => {
      throw this.#record(error);
    });
    this.#lastError = undefined;
    const query: typeof session.query = (text, values) =>
      session.query(text, values).catch((error: unknown) => {
        // A standby or a pooler accepts the login, and then fails each statement.
        if (isTransient(error) && !isCancelled(error)) this.#record(error);
        throw error;
      });
    return { query, close: () => session.close() };
  };

  /** Call it when the client works again. */
  reset(): void {
    this.#lastError = undefined;
    this.#nextAttemptAt = 0;
    this.#backoff.reset();
  }

  /** Starts a pause. Returns an error without an SQLSTATE, which counts as transient. */
  #record(error: unknown): Error {
    if (!this.#isPaused()) this.#pause();
    return (this.#lastError = new Error(reasonOf(error), { cause: error }));
  }

  #isPaused(): boolean {
    return this.#clock.monotonicMs() < this.#nextAttemptAt;
  }

  #pause(): void {
    this.#nextAttemptAt = this.#clock.monotonicMs() + this.#backoff.nextMs();
  }
}
