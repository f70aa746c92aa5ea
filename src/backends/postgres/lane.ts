/**
 * A lane carries commands over one connection. One message is in flight, and all commands that arrive meanwhile share the next one.
 *
 * Invariants:
 * I1 a command that was given up before it was sent is never sent.
 * I2 a message without an answer is repeated with the same commands, while somebody waits for one of them.
 * I3 a failure is definite only if no copy of the message can have been carried out.
 */
import type { Failure } from "../../base/errors.ts";
import type { CallState } from "../../contract/pending.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { sleep } from "../../base/ports/clock.ts";
import type { Command, Result } from "./commands.ts";
import type { Connection } from "./connection.ts";
import { failureOf, isTransient } from "./errors.ts";

const COMMANDS_MAX = 256;
/** A message takes no further command once it has this many bytes of keys and values. */
const BYTES_MAX = 2 << 20;
const RETRY_MS = 10;
const RETRY_MAX_MS = 250;

export interface Entry {
  readonly command: Command;
  readonly bytes: number;
  readonly state: CallState;
  isWanted: boolean;
  readonly answered: (result: Result) => void;
  readonly failed: (failure: Failure) => void;
}

/** Sends one copy of a message. */
export type Send = (isRepeated: boolean) => Promise<readonly Result[]>;

export interface LaneOptions {
  readonly connection: Connection;
  readonly clock: Clock;
  readonly label: string;
  readonly message: (commands: readonly Command[]) => Send;
  /** Told why an attempt failed that will be repeated. */
  readonly troubled: (error: unknown) => void;
}

export class Lane {
  readonly #options: LaneOptions;
  readonly #borrowers: ((giveBack: () => void) => void)[] = [];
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

  /** Stops the lane between two messages, until the returned function is called. The next message ends an open transaction. */
  borrow(): Promise<() => void> {
    return new Promise((resolve) => {
      this.#borrowers.push(resolve);
      this.#running ??= this.#run();
    });
  }

  /** Resolves when nothing waits and nothing is in flight. */
  async drained(): Promise<void> {
    await this.#running;
  }

  /** Fails every command. `reason` is definite. */
  end(reason: Failure): void {
    for (const entry of [...this.#sent, ...this.#waiting.splice(0)]) {
      const mayHaveCommitted = entry.state.sent && entry.command.changes;
      entry.isWanted = false;
      entry.failed(mayHaveCommitted ? { ...reason, outcome: "indefinite" } : reason);
    }
  }

  async #run(): Promise<void> {
    const { clock, connection } = this.#options;
    do {
      // Callers that have just been answered share the next message.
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
    const { clock, connection, label, message, troubled } = this.#options;
    let send: Send | undefined;
    for (let delayMs = 0; ; delayMs = Math.min(2 * delayMs + RETRY_MS, RETRY_MAX_MS)) {
      const isRepeated = send !== undefined;
      this.#waiting = this.#waiting.filter((entry) => entry.isWanted);
      if (!(isRepeated ? this.#sent : this.#waiting).some((entry) => entry.isWanted)) return;
      try {
        await connection.open();
        send ??= message(this.#take());
        const results = await send(isRepeated);
        return this.#sent.forEach((entry, at) => entry.answered(results[at] as Result));
      } catch (error) {
        if (!isTransient(error)) {
          for (const entry of send === undefined ? this.#waiting.splice(0) : this.#sent) {
            const mayHaveCommitted = isRepeated && entry.command.changes;
            entry.failed(failureOf(error, label, mayHaveCommitted ? "indefinite" : "definite"));
          }
          return;
        }
        troubled(error);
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
