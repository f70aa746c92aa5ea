/**
 * What a swarm's program runs in: a store, processes, time, and the record of what has happened.
 *
 * Invariants:
 * - I1 The first broken promise is kept, even if the check ran inside a handler.
 * - I2 A handler does not wake from a sleep while its process is paused, or once it is killed.
 */
import type { SqlTransaction } from "../../../src/contract/sql.ts";
import type { Primitives } from "../../../src/sdk/index.ts";

export class Violation extends Error {
  override readonly name = "Violation";
  readonly promise: string;

  constructor(promise: string, what: string, cause?: unknown) {
    super(`${promise}: ${what}`, { cause });
    this.promise = promise;
  }
}

export interface Connection {
  readonly q: Primitives;
  close(): Promise<void>;
  pause?(forMs: number): void;
  kill?(): void;
}

export type Transaction = <T>(work: (tx: SqlTransaction) => Promise<T>) => Promise<T>;

/** Calls the SQL function `add_job` in the program's namespace, and returns the job's id. */
export type AddJob = (tx: SqlTransaction, args: object) => Promise<string>;

/** A backend with its clock. Each program gets an empty store or namespace. */
export interface Stage {
  readonly q: Primitives;
  readonly slackMs: number;
  readonly transaction: Transaction | undefined;
  readonly addJob?: AddJob | undefined;
  connect(service: string): Promise<Connection>;
  now(): number;
  stallMs(): number;
  /** How far the time of a limit can be from the store's. */
  clockErrorMs?(): number;
  sleep(ms: number): Promise<void>;
  /** Lets time pass until `work` settles, for at most `withinMs`. */
  runUntil(work: Promise<unknown>, withinMs: number): Promise<void>;
  close(): Promise<void>;
}

/** The promises that are not checked, so that a known defect does not hide the others. */
const IGNORED = new Set(process.env["QUORATE_IGNORE"]?.split(","));

export class World {
  /** The connection of the operator, who suffers no faults. */
  readonly q: Primitives;
  /** How much later than planned anything may happen. In virtual time, this is 1 ms. */
  readonly slackMs: number;
  /** Commits if `work` resolves, and rolls back if it throws. Undefined without SQL. */
  readonly transaction: Transaction | undefined;
  readonly addJob: AddJob | undefined;
  readonly log: string[] = [];
  violation: Violation | undefined;
  readonly #stage: Stage;
  readonly #startedAt: number;
  readonly #processes: Process[] = [];

  constructor(stage: Stage) {
    ({ q: this.q, slackMs: this.slackMs, transaction: this.transaction } = stage);
    this.addJob = stage.addJob;
    this.#stage = stage;
    this.#startedAt = stage.now();
  }

  /** The backend's wall clock, in ms since 1970. */
  now(): number {
    return this.#stage.now();
  }

  /** True in virtual time, where nothing happens between two calls. */
  get isExact(): boolean {
    return this.slackMs <= 1;
  }

  /** The longest time that the machine has held up a write so far. In virtual time, this is 0. */
  get stallMs(): number {
    return this.#stage.stallMs();
  }

  get clockErrorMs(): number {
    return this.#stage.clockErrorMs?.() ?? 0;
  }

  /** Adds a line to the log, which a failure prints. */
  note(what: string, value?: unknown): void {
    const json = value === undefined ? "" : JSON.stringify(value).slice(0, 300);
    this.log.push(`${this.now() - this.#startedAt} ms: ${what} ${json}`);
  }

  /** Throws unless `holds`. `promise` is a short name, such as `accepted-work-ends`. */
  check(promise: string, holds: boolean, what: () => string): void {
    if (holds || IGNORED.has(promise)) return;
    throw (this.violation ??= new Violation(promise, what()));
  }

  /** Starts a process with a connection and a session of its own. */
  async start(): Promise<Process> {
    const name = `p${this.#processes.length + 1}`;
    const process = new Process(name, this.#stage, await this.#stage.connect(name));
    this.#processes.push(process);
    return process;
  }

  /** Lets time pass. Only the program's steps call this. Handlers call `Process.sleep`. */
  async advance(ms: number): Promise<void> {
    await this.#stage.runUntil(this.#stage.sleep(ms), Infinity);
    if (this.violation !== undefined) throw this.violation;
  }

  /** Lets time pass until `work` settles. It must do so within `withinMs`. */
  async wait<T>(what: string, work: Promise<T>, withinMs = 60_000): Promise<T> {
    let isSettled = false;
    const settled = Promise.allSettled([work]).then(() => (isSettled = true));
    await this.#stage.runUntil(settled, withinMs + this.slackMs);
    if (!isSettled) throw new Violation("waits-end", `${what} took more than ${withinMs} ms`);
    return await work;
  }

  /** Lets time pass in growing steps until `condition` holds. Returns false after `withinMs`. */
  async until(condition: () => boolean | Promise<boolean>, withinMs: number): Promise<boolean> {
    const beganAt = this.now();
    while (!(await condition())) {
      const elapsedMs = this.now() - beganAt;
      if (elapsedMs > withinMs + this.slackMs) return false;
      await this.advance(Math.max(20, Math.ceil(elapsedMs / 4)));
    }
    return true;
  }

  async close(): Promise<void> {
    for (const process of this.#processes) process.endSleeps();
    await this.#stage.close();
  }
}

export class Process {
  readonly name: string;
  readonly q: Primitives;
  isKilled = false;
  pausedUntil = 0;
  readonly #stage: Stage;
  readonly #connection: Connection;
  readonly #sleepers = new Set<() => void>();
  #hasEnded = false;

  constructor(name: string, stage: Stage, connection: Connection) {
    [this.name, this.q, this.#stage, this.#connection] = [name, connection.q, stage, connection];
  }

  /** Resolves after `ms`, which may be infinite. Rejects with the reason if `signal` aborts. */
  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    await new Promise<void>((resolve) => {
      if (this.#hasEnded || signal?.aborted === true) return resolve();
      this.#sleepers.add(resolve);
      signal?.addEventListener("abort", () => resolve(), { once: true });
      if (ms < Infinity) void this.#stage.sleep(ms).then(resolve);
    });
    while (!this.#hasEnded && this.pausedUntil > this.#stage.now())
      await this.#stage.sleep(this.pausedUntil - this.#stage.now());
    if (this.isKilled) await new Promise(() => {});
    signal?.throwIfAborted();
  }

  /** Returns false on a real backend, whose processes cannot be paused. */
  pause(forMs: number): boolean {
    if (this.#connection.pause === undefined) return false;
    this.pausedUntil = Math.max(this.pausedUntil, this.#stage.now() + forMs);
    this.#connection.pause(forMs);
    return true;
  }

  /** Returns false on a real backend, whose processes cannot be killed. */
  kill(): boolean {
    this.#connection.kill?.();
    return (this.isKilled = this.#connection.kill !== undefined);
  }

  close(): Promise<void> {
    return this.#connection.close();
  }

  endSleeps(): void {
    this.#hasEnded = true;
    for (const wake of this.#sleepers) wake();
  }
}
