/**
 * A FIFO queue of commands that wait while the leader is at its limit of uncommitted bytes.
 *
 * Invariants:
 * - I1 The queue uses a bounded amount of memory.
 */
import type { Identity } from "../../contract/auth.ts";
import type { CallerStamp, Command } from "../../contract/requests.ts";
import { requestBytes } from "../../contract/validate.ts";

const WAITING_BYTES_MAX: number = 64 << 20;
/** Overhead per command, in addition to its keys and values. */
const COMMAND_BYTES = 512;

export interface WaitingCommand {
  readonly id: number;
  readonly command: Command;
  readonly caller: CallerStamp | undefined;
  readonly identity: Identity;
}

export class WaitingCommands {
  readonly #commands = new Set<WaitingCommand>();
  #bytes = 0;

  get size(): number {
    return this.#commands.size;
  }

  /** Queues a command. Returns false if the queue is full. */
  add(waiting: WaitingCommand): boolean {
    const bytes = bytesOf(waiting);
    if (this.#bytes + bytes > WAITING_BYTES_MAX) return false;
    this.#bytes += bytes;
    this.#commands.add(waiting);
    return true;
  }

  /** Removes and returns the oldest command. */
  take(): WaitingCommand | undefined {
    const [first] = this.#commands;
    if (first === undefined) return undefined;
    this.#commands.delete(first);
    this.#bytes -= bytesOf(first);
    return first;
  }
}

function bytesOf({ command }: WaitingCommand): number {
  const bytes =
    command.kind === "run"
      ? command.procedure.length + command.args.length + (command.prefix?.length ?? 0)
      : requestBytes(command);
  return COMMAND_BYTES + bytes;
}
