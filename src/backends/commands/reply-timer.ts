/**
 * Decides when a request on one connection has waited too long. A dead connection must be replaced
 * soon, but replacing a slow one would only start its transfer again.
 *
 * Invariants:
 * - I1 A request gets extra time only if it is large, if bytes keep arriving, or if the previous
 *   request was slow.
 * - I2 Extra time ends at `TTL_SHARE` of the session's TTL, to leave time for a new connection.
 *   But a large request gets twice the time of a slow one before it, up to `UPLOAD_TTL_SHARE`.
 * - I3 A request behind a large one gets at least until that one's deadline.
 * - I4 A large request that follows a slow one may take as long as on the slowest link, but only
 *   while `mayBlock` allows it. A large reply may then take as long as its bytes keep arriving.
 */
import type { Clock } from "../../base/ports/clock.ts";
import { uploadMs } from "../../contract/send-window.ts";
import { BLOCKED_MS, LARGE_BYTES } from "../../contract/spare.ts";
import { SILENCE_MS } from "./dialect.ts";

const CHECK_MS = 1_000;
/** A reply is slow if it grows in `streak` samples in a row, each time by less than `bytes`. */
const SAMPLE = { ms: 80, bytes: 20 << 10, streak: 3, countsForMs: 5_000 };
/** With the default TTL, this share is `SILENCE_MS`. So only a longer TTL gives extra time. */
const TTL_SHARE = 0.3;
/** A heartbeat waits behind an upload. After a longer wait, the session would expire. */
const UPLOAD_TTL_SHARE = 0.5;

interface Transfer {
  readonly socket: { bytesRead?(): number };
  readonly sentBytes: number;
  /** The time limit without extra time. It is raised to `SILENCE_MS`. */
  readonly limitMs: number;
  /** True if other clients wait for this request. I4 then does not apply. */
  readonly holdsLock?: boolean;
  /** True for a plain read. */
  readonly isRead?: boolean;
}

/** A `read` is the reply to plain reads, and a `download` is any other reply. */
export type TransferKind = "upload" | "download" | "read";

export interface TimerOptions {
  /** Without it, no request gets extra time. */
  readonly sessionTtlMs?: number | undefined;
  /** Reports whether a caller still needs the transfer, and renewals can pass it. */
  readonly mayBlock?: (transfer: TransferKind) => boolean;
}

interface Flight {
  readonly sentAt: number;
  readonly bytesReadBefore: number;
  /** The deadline of I4. */
  readonly blocksUntil: number;
}

export class ReplyTimer {
  readonly #clock: Clock;
  readonly #mayBlock: TimerOptions["mayBlock"];
  readonly #flights = new Map<Transfer, Flight>();
  readonly #extendedMsMax: number;
  readonly #uploadMsMax: number;
  /** The large requests in flight, with their deadlines. */
  readonly #uploads = new Map<Transfer, number>();
  /** How long the previous request has waited. */
  #previousMs = 0;
  #cutAt = -Infinity;
  #trickledAt = -Infinity;
  /** The size and the wait of a recent large request. A much smaller, quick one does not replace it. */
  #upload = { sentBytes: 0, ms: 0 };

  constructor(clock: Clock, { sessionTtlMs = 0, mayBlock }: TimerOptions = {}) {
    this.#clock = clock;
    this.#mayBlock = mayBlock;
    this.#extendedMsMax = sessionTtlMs * TTL_SHARE;
    this.#uploadMsMax = sessionTtlMs * UPLOAD_TTL_SHARE;
  }

  /**
   * True if a large request or reply has been on its way for `BLOCKED_MS`. It stays true for that long
   * after such a transfer is cut off, because its next attempt will block the new connection.
   */
  get isBlocked(): boolean {
    const sentBy = this.#clock.monotonicMs() - BLOCKED_MS;
    if (this.#cutAt > sentBy) return true;
    for (const [{ socket, sentBytes }, { sentAt, bytesReadBefore }] of this.#flights) {
      const readBytes = (socket.bytesRead?.() ?? 0) - bytesReadBefore;
      if (sentAt <= sentBy && Math.max(sentBytes, readBytes) >= LARGE_BYTES) return true;
    }
    return false;
  }

  /** True if a reply has recently arrived bit by bit. A busy process or server does not cause that. */
  get downloadsSlowly(): boolean {
    return this.#clock.monotonicMs() < this.#trickledAt + SAMPLE.countsForMs;
  }

  /** Settles like `reply`, or rejects with a plain error when the time is up. */
  wait<T>(reply: Promise<T>, transfer: Transfer): Promise<T> {
    const [clock, { socket }] = [this.#clock, transfer];
    const sentAt = clock.monotonicMs();
    let deadline = this.#deadlineOf(transfer, sentAt);
    if (uploadMs(transfer.sentBytes) > 0) this.#uploads.set(transfer, deadline);
    const mayBeSlow =
      this.#upload.ms >= SILENCE_MS && transfer.sentBytes >= LARGE_BYTES && !transfer.holdsLock;
    const blocksUntil = mayBeSlow ? deadline + uploadMs(transfer.sentBytes) : 0;
    const bytesReadBefore = socket.bytesRead?.() ?? 0;
    this.#flights.set(transfer, { sentAt, bytesReadBefore, blocksUntil });
    return new Promise((resolve, reject) => {
      let [bytesRead, hasEnded] = [socket.bytesRead?.(), false];
      const end = (): void => {
        if (hasEnded) return;
        hasEnded = true;
        cancel();
        this.#flights.delete(transfer);
        const ms = (this.#previousMs = clock.monotonicMs() - sentAt);
        const { sentBytes } = transfer;
        const isAlike = 2 * sentBytes >= this.#upload.sentBytes;
        if (this.#uploads.delete(transfer) && (isAlike || ms > this.#upload.ms))
          this.#upload = { sentBytes, ms };
      };
      const check = (now: number): void => {
        if (hasEnded) return;
        const before = bytesRead;
        bytesRead = socket.bytesRead?.();
        if (bytesRead !== before) {
          const isLarge = (bytesRead ?? 0) - bytesReadBefore >= LARGE_BYTES && !transfer.holdsLock;
          const extraMs = isLarge && this.#mayDownload() ? Infinity : this.#extendedMsMax;
          deadline = Math.max(deadline, Math.min(now + 2 * CHECK_MS, sentAt + extraMs));
        }
        if (now >= deadline && this.#mayGoOn(now)) deadline = now + CHECK_MS;
        if (now < deadline) return void (cancel = checkIn(Math.min(CHECK_MS, deadline - now)));
        if (this.isBlocked) this.#cutAt = now;
        end();
        reject(new Error(`no reply within ${Math.round(deadline - sentAt)} ms`));
      };
      // If this process was busy, the reply may be waiting in the socket. Let it arrive first.
      const checkSoon = (): void => {
        const now = clock.monotonicMs();
        clock.soon(() => check(now));
      };
      const checkIn = (ms: number) => clock.after(ms, checkSoon, { idle: true });
      // Most replies arrive before the first sample, so they need only one timer.
      let cancel = clock.after(
        SAMPLE.ms,
        () => {
          cancel = checkIn(Math.max(0, sentAt + CHECK_MS - clock.monotonicMs()));
          this.#sample(transfer, bytesReadBefore, 0);
        },
        { idle: true },
      );
      reply.then(end, end);
      reply.then(resolve, reject);
    });
  }

  #sample(transfer: Transfer, before: number, streak: number): void {
    const bytesRead = transfer.socket.bytesRead?.();
    if (bytesRead === undefined || !this.#flights.has(transfer)) return;
    const [[oldest], more] = [this.#flights.keys(), bytesRead - before];
    const count = oldest === transfer && more > 0 && more < SAMPLE.bytes ? streak + 1 : 0;
    if (count >= SAMPLE.streak) this.#trickledAt = this.#clock.monotonicMs();
    this.#clock.after(SAMPLE.ms, () => this.#sample(transfer, bytesRead, count), { idle: true });
  }

  /** Replies arrive in order, so the bytes belong to the oldest request. */
  #mayDownload(): boolean {
    const [oldest] = this.#flights.keys();
    return this.#mayBlock?.(oldest?.isRead ? "read" : "download") === true;
  }

  #mayGoOn(now: number): boolean {
    const isSlow = [...this.#flights.values()].some(({ blocksUntil }) => now < blocksUntil);
    return isSlow && this.#mayBlock?.("upload") === true;
  }

  #deadlineOf({ sentBytes, limitMs }: Transfer, now: number): number {
    const usualMs = Math.max(SILENCE_MS, limitMs);
    // Socket buffers hide the progress of an upload, so assume the slowest link.
    const wholeMs = usualMs + uploadMs(sentBytes);
    const neededMs = Math.max(wholeMs, 2 * this.#previousMs);
    const extendedMs = Math.min(neededMs, this.#extendedMsMax);
    const slowLinkMs = Math.min(wholeMs, 2 * this.#upload.ms, this.#uploadMsMax);
    return Math.max(now + Math.max(usualMs, extendedMs, slowLinkMs), ...this.#uploads.values());
  }
}
