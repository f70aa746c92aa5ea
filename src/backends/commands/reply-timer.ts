/**
 * Decides when a request on one connection has waited too long. A dead connection must be replaced
 * soon, but replacing a slow one would only start its transfer again.
 *
 * Invariants:
 * - I1 A request gets extra time only if it is large, if bytes keep arriving, or if the previous
 *   request was slow.
 * - I2 Extra time ends at `TTL_SHARE` of the session's TTL, to leave time for a new connection.
 * - I3 A request behind a large one gets at least until that one's deadline.
 */
import type { Clock } from "../../base/ports/clock.ts";
import { SILENCE_MS } from "./dialect.ts";

/** Socket buffers hide the progress of an upload, so it gets the time that it needs at this rate. */
const UPLOAD_BYTES_PER_SECOND = 32 << 10;
const CHECK_MS = 1_000;
/** With the default TTL, this share is `SILENCE_MS`. So only a longer TTL gives extra time. */
const TTL_SHARE = 0.3;

interface Transfer {
  readonly socket: { bytesRead?(): number };
  readonly sentBytes: number;
  /** The time limit without extra time. It is raised to `SILENCE_MS`. */
  readonly limitMs: number;
}

export class ReplyTimer {
  readonly #clock: Clock;
  readonly #extendedMsMax: number;
  /** The large requests in flight, with their deadlines. */
  readonly #uploads = new Map<Transfer, number>();
  /** How long the previous request has waited. */
  #previousMs = 0;

  /** Without `sessionTtlMs`, no request gets extra time. */
  constructor(clock: Clock, sessionTtlMs = 0) {
    this.#clock = clock;
    this.#extendedMsMax = sessionTtlMs * TTL_SHARE;
  }

  /** Settles like `reply`, or rejects with a plain error when the time is up. */
  wait<T>(reply: Promise<T>, transfer: Transfer): Promise<T> {
    const [clock, { socket }] = [this.#clock, transfer];
    const sentAt = clock.monotonicMs();
    let deadline = this.#deadlineOf(transfer, sentAt);
    if (transfer.sentBytes >= UPLOAD_BYTES_PER_SECOND) this.#uploads.set(transfer, deadline);
    return new Promise((resolve, reject) => {
      let [bytesRead, hasEnded] = [socket.bytesRead?.(), false];
      const end = (): void => {
        if (hasEnded) return;
        hasEnded = true;
        cancel();
        this.#uploads.delete(transfer);
        this.#previousMs = clock.monotonicMs() - sentAt;
      };
      const check = (now: number): void => {
        if (hasEnded) return;
        const before = bytesRead;
        bytesRead = socket.bytesRead?.();
        if (bytesRead !== before)
          deadline = Math.max(deadline, Math.min(now + 2 * CHECK_MS, sentAt + this.#extendedMsMax));
        if (now < deadline) return void (cancel = checkIn(Math.min(CHECK_MS, deadline - now)));
        end();
        reject(new Error(`no reply within ${Math.round(deadline - sentAt)} ms`));
      };
      // If this process was busy, the reply may be waiting in the socket. Let it arrive first.
      const checkSoon = (): void => {
        const now = clock.monotonicMs();
        clock.soon(() => check(now));
      };
      const checkIn = (ms: number) => clock.after(ms, checkSoon, { idle: true });
      let cancel = checkIn(CHECK_MS);
      reply.then(end, end);
      reply.then(resolve, reject);
    });
  }

  #deadlineOf({ sentBytes, limitMs }: Transfer, now: number): number {
    const usualMs = Math.max(SILENCE_MS, limitMs);
    const uploadMs = 1_000 * Math.floor(sentBytes / UPLOAD_BYTES_PER_SECOND);
    const neededMs = Math.max(usualMs + uploadMs, 2 * this.#previousMs);
    const extendedMs = Math.min(neededMs, this.#extendedMsMax);
    return Math.max(now + usualMs, now + extendedMs, ...this.#uploads.values());
  }
}
