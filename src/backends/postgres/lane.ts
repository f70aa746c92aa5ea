/**
 * A lane sends commands in batches over one connection. One message is in flight at a time.
 * Commands that arrive meanwhile share the next message.
 *
 * Invariants:
 * - I1 A command that is abandoned while queued is never sent.
 * - I2 A message that gets no reply is resent with the same commands, as long as a caller waits for
 *   one of them.
 * - I3 An error is definite only if it is certain that no copy of the message took effect.
 */
import type { Failure } from "../../base/errors.ts";
import type { CallState } from "../../contract/await-reply.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { sleep } from "../../base/ports/clock.ts";
import type { Command, Result } from "./commands.ts";
import type { Connection } from "./connection.ts";
import { failureOf, isTransient } from "./errors.ts";

const COMMANDS_MAX = 256;
/** No more commands are added to a batch once its keys and values reach this size. */
const BYTES_MAX = 2 << 20;
const RETRY_MS = 10;
const RETRY_MAX_MS = 250;

export interface Entry {
  readonly command: Command;
  readonly bytes: number;
  readonly state: CallState;
  isWanted: boolean;
  readonly onResult: (result: Result) => void;
  readonly onError: (failure: Failure) => void;
}

/** Makes one attempt to send a batch of commands. */
export type Send = (isRepeated: boolean) => Promise<readonly Result[]>;

export interface LaneOptions {
  readonly connection: Connection;
  readonly clock: Clock;
  readonly label: string;
  readonly message: (commands: readonly Command[]) => Send;
  /** Called with each transient error, before the retry. */
  readonly onTransientError: (error: unknown) => void;
}

export class Lane {
  readonly #options: LaneOptions;
  readonly #borrowers: ((resume: () => void) => void)[] = [];
  #waiting: Entry[] = [];
  #sent: readonly Entry[] = [];
  #running: Promise<void> | undefined;

  constructor(options: LaneOptions) {
    this.#options = options;
  }

  add(entry: Entry, place: "first" | "last" = "last"): void {
    if (place === "first") this.#waiting.unshift(entry);
    else this.#waiting.push(entry);
    this.#running ??= this.#run();
  }

  /**
   * Lends the connection to the caller between two batches. The caller has sole use of the
   * connection until it calls the returned function. The next batch ends any transaction that the
   * caller left open.
   */
  borrow(): Promise<() => void> {
    return new Promise((resolve) => {
      this.#borrowers.push(resolve);
      this.#running ??= this.#run();
    });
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
      await this.#sendNext();
      this.#sent = [];
      if (connection.inTransaction) await connection.query("rollback").catch(() => {});
      connection.inTransaction = false;
    } while (this.#waiting.length > 0 || this.#borrowers.length > 0);
    this.#running = undefined;
  }

  async #sendNext(): Promise<void> {
    const { clock, connection, label, message, onTransientError } = this.#options;
    let send: Send | undefined;
    for (let delayMs = 0; ; delayMs = Math.min(2 * delayMs + RETRY_MS, RETRY_MAX_MS)) {
      const isRepeated = send !== undefined;
      this.#waiting = this.#waiting.filter((entry) => entry.isWanted);
      if (!(isRepeated ? this.#sent : this.#waiting).some((entry) => entry.isWanted)) return;
      try {
        await connection.open();
        send ??= message(this.#take());
        const results = await send(isRepeated);
        return this.#sent.forEach((entry, at) => entry.onResult(results[at] as Result));
      } catch (error) {
        if (!isTransient(error)) {
          for (const entry of send === undefined ? this.#waiting.splice(0) : this.#sent) {
            const mayHaveCommitted = isRepeated && entry.command.changes;
            entry.onError(failureOf(error, label, mayHaveCommitted ? "indefinite" : "definite"));
          }
          return;
        }
        onTransientError(error);
        await sleep(clock, delayMs);
      }
    }
  }

  #take(): readonly Command[] {
    let [count, bytes] = [0, 0];
    for (const entry of this.#waiting) {
      bytes += entry.bytes;
      if (++count === COMMANDS_MAX || bytes >= BYTES_MAX) break;
    }
    this.#sent = this.#waiting.splice(0, count).filter((entry) => entry.isWanted);
    for (const { state } of this.#sent) state.sent = true;
    return this.#sent.map(({ command }) => command);
  }
}
