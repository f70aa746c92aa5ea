/**
 * Notices that a connection to PostgreSQL or Redis has died silently, as it does when a firewall
 * forgets it. The connection counts as dead once a request has waited `SILENCE_MS` without a byte.
 *
 * Two kinds of request may stay silent for longer:
 * - One with a longer limit of its own. It may be waiting for a lock, a flush or a standby.
 * - A large one, or one behind it. Socket buffers hide the progress of an upload.
 */
import type { Clock } from "../../base/ports/clock.ts";
import { SILENCE_MS } from "./dialect.ts";

const CHECK_MS = 1_000;
const UPLOAD_MS_PER_BYTE = 1_000 / (1 << 20);

interface SentRequest {
  readonly socket: { bytesRead?(): number };
  readonly sentBytes: number;
  /** How long the server may work on the request. It is raised to `SILENCE_MS`. */
  readonly limitMs: number;
}

export class ReplyTimer {
  readonly #clock: Clock;
  /** The size of the requests that wait for their replies. */
  #unansweredBytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Settles like `reply`, or rejects with a plain error if the connection is dead. */
  wait<T>(reply: Promise<T>, { socket, sentBytes, limitMs }: SentRequest): Promise<T> {
    const clock = this.#clock;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.#unansweredBytes += sentBytes;
    const sentAt = clock.monotonicMs();
    const uploadMs = Math.floor(this.#unansweredBytes * UPLOAD_MS_PER_BYTE);
    let deadline = sentAt + Math.max(SILENCE_MS, limitMs) + uploadMs;
    let bytesRead = socket.bytesRead?.();
    let hasEnded = false;

    const end = (): void => {
      if (hasEnded) return;
      hasEnded = true;
      this.#unansweredBytes -= sentBytes;
      cancel();
    };
    const check = (now: number): void => {
      if (hasEnded) return;
      const before = bytesRead;
      bytesRead = socket.bytesRead?.();
      // The bytes arrived at some time since the last check.
      if (bytesRead !== before) deadline = Math.max(deadline, now - CHECK_MS + SILENCE_MS);
      if (now < deadline) {
        cancel = checkIn(Math.min(CHECK_MS, deadline - now));
        return;
      }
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
    return promise;
  }
}
