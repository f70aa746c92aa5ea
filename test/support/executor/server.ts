/**
 * The connections and the commit lock of the model store.
 *
 * Invariants:
 * - I1 One connection holds the lock at a time. The others wait in order, up to `LOCK_WAIT_MS`.
 * - I2 A connection that is idle with the lock for `LOCK_IDLE_MS` is closed.
 * - I3 A request on a closed connection has no effect.
 */
import type { Cancel } from "../../../src/base/ports/clock.ts";
import type { Machine } from "../../../src/testing/simulator/machine.ts";

const LOCK_WAIT_MS = 1_000;
const LOCK_IDLE_MS = 500;

export interface Connection {
  isClosed: boolean;
}

export interface Request {
  /** Whether the request takes the commit lock, and if so, whether it releases it. */
  readonly lock: "none" | "keeps" | "releases";
  readonly execute: (hasWaited: boolean) => void;
  readonly fail: (reason: "closed" | "lock timeout") => void;
}

export class Server {
  /** A commit holds the lock for this long. */
  flushMs = 1;
  readonly #machine: Machine;
  #connections: Connection[] = [];
  #owner: Connection | undefined;
  #cancelIdleTimer: Cancel | undefined;
  readonly #waiters = new Set<() => void>();

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  connect(): Connection {
    const connection = { isClosed: false };
    this.#connections.push(connection);
    return connection;
  }

  receive(connection: Connection, request: Request): void {
    if (connection.isClosed) return request.fail("closed");
    if (request.lock === "none") return request.execute(false);
    if (this.#owner === undefined || this.#owner === connection)
      return this.#runLocked(connection, request, false);
    const cancel = this.#machine.in(LOCK_WAIT_MS, () => {
      this.#waiters.delete(admit);
      request.fail("lock timeout");
    });
    const admit = (): void => {
      cancel();
      this.#runLocked(connection, request, true);
    };
    this.#waiters.add(admit);
  }

  /** Runs `write` under the commit lock. It is dropped if the lock stays taken. */
  withLock(write: () => void): void {
    this.receive({ isClosed: false }, { lock: "releases", execute: write, fail: () => {} });
  }

  /** Releases the lock, if `connection` holds it. */
  unlock(connection: Connection): void {
    if (this.#owner !== connection) return;
    this.#cancelIdleTimer?.();
    this.#owner = undefined;
    const [next] = this.#waiters;
    if (next === undefined) return;
    this.#waiters.delete(next);
    next();
  }

  closeAll(): void {
    for (const connection of this.#connections.splice(0)) connection.isClosed = true;
    if (this.#owner?.isClosed === true) this.unlock(this.#owner);
  }

  #runLocked(connection: Connection, { lock, execute, fail }: Request, hasWaited: boolean): void {
    this.#cancelIdleTimer?.();
    this.#owner = connection;
    this.#machine.in(lock === "releases" ? this.flushMs : 0, () => {
      if (connection.isClosed) fail("closed");
      else execute(hasWaited);
      if (connection.isClosed || lock === "releases") return this.unlock(connection);
      this.#cancelIdleTimer = this.#machine.in(LOCK_IDLE_MS, () => {
        connection.isClosed = true;
        this.unlock(connection);
      });
    });
  }
}
