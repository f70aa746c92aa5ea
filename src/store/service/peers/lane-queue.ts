/**
 * The send queue of one connection, bounded in bytes. On overflow, the oldest messages are dropped,
 * because Raft resends as needed and newer messages are more useful. Entries are shared with the
 * log, not copied.
 */
import { entryBytes, type Message } from "../../raft/messages.ts";

const MESSAGE_BYTES = 64;

/** Returns the estimated size of a message in bytes. */
export function messageBytes(message: Message): number {
  if (message.kind === "chunk") return MESSAGE_BYTES + message.data.length;
  if (message.kind !== "append") return MESSAGE_BYTES;
  return message.entries.reduce((sum, entry) => sum + entryBytes(entry), MESSAGE_BYTES);
}

export class LaneQueue {
  readonly #bytesMax: number;
  #messages: Message[] = [];
  /** Index of the oldest message. */
  #head = 0;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }
  get bytes(): number {
    return this.#bytes;
  }
  get isEmpty(): boolean {
    return this.#head === this.#messages.length;
  }

  /**
   * Queues a message, and returns the number of older messages dropped. The new message is always
   * kept.
   */
  push(message: Message): number {
    this.#messages.push(message);
    this.#bytes += messageBytes(message);
    let dropped = 0;
    for (; this.#bytes > this.#bytesMax && this.#messages.length - this.#head > 1; dropped++)
      this.shift();
    return dropped;
  }

  /** Removes and returns the oldest message. */
  shift(): Message | undefined {
    const message = this.#messages[this.#head];
    if (message === undefined) return undefined;
    this.#bytes -= messageBytes(message);
    this.#head++;
    if (this.#head * 2 >= this.#messages.length) {
      this.#messages = this.#messages.slice(this.#head);
      this.#head = 0;
    }
    return message;
  }

  clear(): void {
    this.#messages = [];
    this.#head = 0;
    this.#bytes = 0;
  }
}
