/**
 * One direction of a connection between two members. Forwards bytes from `source` to `sink`
 * according to the current rule.
 *
 * Invariants:
 * - I1 The forwarded bytes are a prefix of the received bytes. After dropping bytes, a flow resets
 *   the connection instead of forwarding more.
 * - I2 A flow stops reading when it has buffered `WAITING_BYTES_MAX` bytes. The rest stays in the
 *   kernel, as it does during packet loss.
 * - I3 The end of the stream is forwarded after all earlier bytes.
 */
import type { Socket } from "node:net";
import { PASS, type LinkRule } from "./rules.ts";

const WAITING_BYTES_MAX = 4 << 20;

interface Waiting {
  readonly bytes: Buffer;
  readonly dueMs: number;
}

export class Flow {
  readonly #source: Socket;
  readonly #sink: Socket;
  readonly #reset: () => void;
  #rule: LinkRule = PASS;
  readonly #waiting: Waiting[] = [];
  #waitingBytes = 0;
  #hasSwallowed = false;
  #hasEnded = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(source: Socket, sink: Socket, reset: () => void) {
    this.#source = source;
    this.#sink = sink;
    this.#reset = reset;
    source.on("data", (bytes: Buffer) => this.take(bytes));
    source.on("end", () => this.#end());
    source.on("close", () => this.#end());
    sink.on("drain", () => this.#advance());
  }

  set rule(rule: LinkRule) {
    this.#rule = rule;
    if (rule.kind === "cut") this.#reset();
    else if (this.#hasSwallowed && rule.kind !== "swallow") this.#reset();
    else this.#advance();
  }

  take(bytes: Buffer): void {
    if (this.#rule.kind === "swallow") {
      this.#hasSwallowed = true;
      return;
    }
    const delayMs = this.#rule.kind === "delay" ? this.#rule.ms : 0;
    this.#waiting.push({ bytes, dueMs: performance.now() + delayMs });
    this.#waitingBytes += bytes.length;
    this.#advance();
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#advance();
  }

  /** Forwards the bytes that are due, and resumes reading if the buffer has room. */
  #advance(): void {
    clearTimeout(this.#timer);
    if (this.#rule.kind === "swallow") {
      this.#source.resume();
      return;
    }
    const isHeld = this.#rule.kind === "hold";
    while (!isHeld && !this.#sink.writableNeedDrain) {
      const [first] = this.#waiting;
      const dueInMs = (first?.dueMs ?? 0) - performance.now();
      if (first === undefined || dueInMs > 0) {
        if (first !== undefined) this.#timer = setTimeout(() => this.#advance(), dueInMs);
        break;
      }
      this.#waiting.shift();
      this.#waitingBytes -= first.bytes.length;
      if (!this.#sink.destroyed) this.#sink.write(first.bytes);
    }
    if (this.#waitingBytes >= WAITING_BYTES_MAX) this.#source.pause();
    else this.#source.resume();
    // While the `hold` rule blocks the bytes, do not forward the end of the stream either.
    if (this.#hasEnded && !isHeld && this.#waiting.length === 0) this.#sink.end();
  }
}
