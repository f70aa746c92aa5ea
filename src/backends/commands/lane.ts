/**
 * A lane sends commands in batches over one connection. One message is in flight at a time.
 * Commands that arrive meanwhile share the next message.
 *
 * Invariants:
 * - I1 A command that is abandoned while queued is never sent.
 * - I2 A message that gets no reply is resent with the same commands, as long as a caller waits for
 *   one of them.
 * - I3 An error is definite only if it is certain that no copy of the message took effect.
 * - I4 A write that reaches the commit lock after its deadline is not executed.
 * - I5 A read that is too slow for its lane moves to `slowLane`, so that other reads go on.
 */
import type { Failure } from "../../base/errors.ts";
import type { CallState } from "../await-reply.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { Command, Result } from "./commands.ts";
import { SILENCE_MS, hasNotRun, type Faults } from "./dialect.ts";

const COMMANDS_MAX = 256;
/** No more commands are added to a batch once its keys and values reach this size. */
const BYTES_MAX = 2 << 20;
/** These pauses can be short, because the dialer limits the connection attempts. */
const PAUSES = { minMs: 4, maxMs: 250 };
const LIMIT_MIN_MS = 1_000;
/** A failure that is older than this says nothing about the next write. */
const FORGET_MS = 10_000;
/** The time limit doubles after each attempt that used it up, to at most this multiple. */
const LIMIT_GROWTH_MAX = 16;

export interface Entry {
  readonly command: Command;
  readonly bytes: number;
  readonly state: CallState;
  isWanted: boolean;
  /** A renewal goes to the front, so that it never waits for more than one message. */
  readonly isRenewal?: boolean;
  /** The monotonic time after which the command must not be executed. */
  readonly deadline: number;
  /** Set if a batch with this command was too slow. The command is then sent alone. */
  isSuspect?: boolean;
  readonly onResult: (result: Result) => void;
  readonly onError: (failure: Failure) => void;
}

/** The result of each command, or null if the server skipped it. */
export type Results = readonly (Result | null)[];

/** Makes one attempt to send a batch of commands. It may take `limitMs`. */
export type Send = (limitMs: number, isRepeated: boolean) => Promise<Results>;

export interface LaneOptions {
  readonly connection: {
    open(): Promise<unknown>;
    /** Releases the commit lock if a caller of `lend` has left it held. Never rejects. */
    release(): Promise<void> | undefined;
  };
  readonly faults: Faults;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly label: string;
  /** The time limit of a message at its first attempt. */
  readonly limitMs: number;
  readonly slowLane?: Lane;
  readonly message: (entries: readonly Entry[]) => Send;
  /** Called after each attempt that has set or cleared `fault`, and after each success. */
  readonly onHealth: (lane: Lane) => void;
}

export class Lane {
  /** The error that keeps this lane from working. The next reply clears it. */
  fault: unknown;
  readonly #options: LaneOptions;
  readonly #borrowers: ((resume: () => void) => void)[] = [];
  #waiting: Entry[] = [];
  #sent: Entry[] = [];
  #running: Promise<void> | undefined;
  #limitMs: number;
  /** When the first of the current series of failed attempts began. */
  #failingSince: number | undefined;
  #failedAt = -Infinity;
  /** The failures since the last successful write. A successful probe does not clear them. */
  #unwritten: { readonly since: number; readonly error: unknown } | undefined;

  constructor(options: LaneOptions) {
    this.#options = options;
    this.#limitMs = options.limitMs;
  }

  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  /** True if a caller waits for the batch in flight. */
  get #isAwaited(): boolean {
    return this.#sent.some((entry) => entry.isWanted);
  }

  /** The last error, if writes have been failing for `SILENCE_MS` and none has succeeded since. */
  get writeFault(): unknown {
    const { since = Infinity, error } = this.#unwritten ?? {};
    const isCurrent = this.#options.clock.monotonicMs() - this.#failedAt < FORGET_MS;
    return isCurrent && this.#failedAt - since >= SILENCE_MS ? error : undefined;
  }

  /** Records that a write has reached the server. Probes and polls for an answer do not count. */
  noteWritten(): void {
    this.#unwritten = undefined;
  }

  add(entry: Entry): void {
    if (entry.isRenewal === true) this.#waiting.unshift(entry);
    else this.#waiting.push(entry);
    this.#running ??= this.#run();
  }

  /**
   * Gives `work` sole use of the connection between two batches. Afterwards the lane releases the
   * commit lock.
   */
  async lend<R>(work: () => Promise<R>): Promise<R> {
    const resume = await new Promise<() => void>((resolve) => {
      this.#borrowers.push(resolve);
      this.#running ??= this.#run();
    });
    return await work().finally(resume);
  }

  /** Makes one attempt inside `lend`, with the lane's time limit. Its outcome updates `fault`. */
  async attempt<R>(send: (limitMs: number) => Promise<R>): Promise<R> {
    const beganAt = this.#options.clock.monotonicMs();
    try {
      const result = await send(this.#limitMs);
      this.#noteReply();
      return result;
    } catch (error) {
      if (this.#options.faults.isTransient(error)) this.#noteFailure(error, beganAt);
      throw error;
    }
  }

  /** Resolves when no command is queued or in flight. */
  async drained(): Promise<void> {
    await this.#running;
  }

  /**
   * Fails every command with `reason`, which must be definite. Writes that were already sent fail
   * as indefinite.
   */
  end(reason: Failure): void {
    for (const entry of [...this.#sent, ...this.#waiting.splice(0)]) {
      const mayHaveCommitted = entry.state.sent && entry.command.changes;
      entry.isWanted = false;
      entry.onError(mayHaveCommitted ? { ...reason, outcome: "indefinite" } : reason);
    }
  }

  async #run(): Promise<void> {
    const { clock, connection } = this.#options;
    do {
      // Yield, so that callers that just got a reply can add commands to the next message.
      await new Promise<void>((resolve) => clock.soon(resolve));
      const borrower = this.#borrowers.shift();
      if (borrower !== undefined) await new Promise<void>(borrower);
      await connection.release();
      await this.#sendNext();
      this.#sent = [];
    } while (this.#waiting.length > 0 || this.#borrowers.length > 0);
    this.#running = undefined;
  }

  async #sendNext(): Promise<void> {
    const { clock, connection, message } = this.#options;
    const { isTooSlow, isTransient } = this.#options.faults;
    const backoff = new Backoff(this.#options, PAUSES);
    /** Set while a copy of the message may have taken effect. */
    let send: Send | undefined;
    for (;;) {
      const isRepeated = send !== undefined;
      const beganAt = clock.monotonicMs();
      if (isRepeated ? !this.#isAwaited : !this.#prune()) return;
      try {
        await connection.open();
        if (!isRepeated && !this.#take()) return;
        send ??= message(this.#sent);
        return this.#deliver(await send(this.#nextLimitMs(), isRepeated));
      } catch (error) {
        if (!isTransient(error)) return this.#fail(error, isRepeated);
        if (isTooSlow(error) && this.#isolateSlowReads()) return;
        if (hasNotRun(this.#options.faults, error) && !isRepeated) {
          this.#putBack(this.#sent.splice(0));
          send = undefined;
        }
        this.#noteFailure(error, beganAt);
        await backoff.pause();
      }
    }
  }

  /** Removes the queued commands that must not run. Returns true if others remain. */
  #prune(): boolean {
    const now = this.#options.clock.monotonicMs();
    this.#waiting = this.#waiting.filter((entry) => entry.isWanted && entry.deadline > now);
    return this.#waiting.length > 0;
  }

  /** Moves the next batch to `#sent`. Returns false if there is none. */
  #take(): boolean {
    if (!this.#prune()) return false;
    let count = 0;
    let bytes = 0;
    for (const entry of this.#waiting) {
      if (entry.isSuspect === true && count > 0) break;
      bytes += entry.bytes;
      if (++count === COMMANDS_MAX || bytes >= BYTES_MAX || entry.isSuspect === true) break;
    }
    this.#sent = this.#waiting.splice(0, count);
    for (const { state } of this.#sent) state.sent = true;
    return true;
  }

  /** Queues commands again that certainly had no effect. */
  #putBack(entries: readonly Entry[]): void {
    for (const { state } of entries) state.sent = false;
    this.#waiting.unshift(...entries);
  }

  #nextLimitMs(): number {
    const deadline = Math.max(...this.#sent.map((entry) => entry.deadline));
    const leftMs = deadline - this.#options.clock.monotonicMs();
    return Math.max(LIMIT_MIN_MS, Math.min(this.#limitMs, leftMs));
  }

  #deliver(results: Results): void {
    if (this.#sent.some(({ command }) => command.changes)) this.noteWritten();
    this.#noteReply();
    this.#putBack(this.#sent.filter((_, at) => results[at] === null));
    this.#sent.forEach(
      (entry, at) => results[at] === null || entry.onResult(results[at] as Result),
    );
  }

  #fail(error: unknown, isRepeated: boolean): void {
    this.#noteReply();
    for (const entry of this.#sent.length === 0 ? this.#waiting.splice(0) : this.#sent) {
      const outcome = isRepeated && entry.command.changes ? "indefinite" : "definite";
      entry.onError(this.#options.faults.failureOf(error, this.#options.label, outcome));
    }
  }

  /** Requeues each read of a slow batch to be sent alone. A single read moves to `slowLane`. */
  #isolateSlowReads(): boolean {
    const { slowLane } = this.#options;
    if (slowLane === undefined) return false;
    const entries = this.#sent.splice(0);
    for (const entry of entries) entry.isSuspect = true;
    if (entries.length === 1) slowLane.add(entries[0] as Entry);
    else this.#putBack(entries);
    return true;
  }

  #noteReply(): void {
    this.#limitMs = this.#options.limitMs;
    this.#failingSince = this.fault = undefined;
    this.#options.onHealth(this);
  }

  #noteFailure(error: unknown, beganAt: number): void {
    const { clock, limitMs, onHealth } = this.#options;
    const { isCancelled } = this.#options.faults;
    const now = clock.monotonicMs();
    if (isCancelled(error) || now - beganAt >= SILENCE_MS)
      this.#limitMs = Math.min(2 * this.#limitMs, LIMIT_GROWTH_MAX * limitMs);
    // A failure long after the last one begins a new series.
    if (this.fault === undefined && beganAt - this.#failedAt > LIMIT_MIN_MS)
      this.#failingSince = undefined;
    this.#failingSince ??= beganAt;
    const earlier = beganAt - this.#failedAt < FORGET_MS ? this.#unwritten : undefined;
    this.#unwritten = { since: earlier?.since ?? beganAt, error };
    this.#failedAt = now;
    // A short wait for a lock is no outage.
    if (isCancelled(error) && now - this.#failingSince < SILENCE_MS) return;
    this.fault = error;
    onHealth(this);
  }
}
