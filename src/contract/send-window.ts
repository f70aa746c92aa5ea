/**
 * Limits how much a client has sent without a reply. A backlog then waits in the client, where a
 * heartbeat can pass it. It cannot pass calls that are in a socket's buffer. A window cannot
 * divide a call, so `BatchLimit` sizes the calls that carry batches.
 *
 * Invariants:
 * - I1 Calls are sent in their order. One call can always be in flight, however large it is.
 * - I2 A full window grows in each round trip, until replies take much longer than at its smallest
 *   size. Then it shrinks. It still grows if the backend is equally slow at every size.
 *
 * Source: Shalunov et al., LEDBAT (RFC 6817).
 */
import { utf8 } from "../base/bytes.ts";
import type { Clock } from "../base/ports/clock.ts";
import { DATA_DEPTH_MAX } from "./json-data.ts";

const BYTES_START = 64 << 10;
/** Only large calls shrink a window below its first size, because they fill a slow link. */
const BYTES_MIN = 16 << 10;
const LARGE_CALL_BYTES = 1 << 10;
/** A smaller call counts as this size. */
const CALL_BYTES_MIN = 256;
/** The window shrinks if a reply takes this much longer than replies at its smallest size. */
const DELAY = { factor: 1.1, plusMs: 150 };
/** A window that was not needed for this long returns to its first size. */
const UNUSED_MS = 2_000;
/** In a round trip, a full window grows by the factor `withinMs` / reply time, and at least doubles. */
const GROWTH = { withinMs: 500, factorMax: 8 };
/**
 * Batches are sized to take at most this much longer than the baseline, which is the reply time of
 * a small batch. The value is low enough that two batches finish before a renewal times out.
 */
const BATCH_PLUS_MS = 300;
export const SLOWEST_BYTES_PER_SECOND: number = 32 << 10;
/** The baseline before a batch has measured it. */
const ASSUMED = { bulk: Infinity, ms: 1_000 };

/** On the slowest link, a larger request needs most of the default timeout. */
export const SLOW_UPLOAD_BYTES: number = 256 << 10;

export interface WindowCall {
  readonly bytes: number;
  /** Reports whether the call should still be sent after it has waited. */
  isWanted(): boolean;
  send(): void;
  /** The window sets these. */
  flight?: { readonly sentAtMs: number; readonly isBaseline: boolean } | undefined;
  next?: WindowCall | undefined;
}

export class SendWindow {
  readonly #clock: Clock;
  readonly #callsMax: number;
  readonly #delayMs: number;
  #bytesMax = BYTES_START;
  #calls = 0;
  #bytes = 0;
  #baselineMs = Infinity;
  #neededAtMs = 0;
  #first: WindowCall | undefined;
  #last: WindowCall | undefined;

  /** With a `delayMs` of Infinity, the window limits only the number of calls. */
  constructor(clock: Clock, callsMax: number, delayMs: number = DELAY.plusMs) {
    this.#delayMs = delayMs;
    this.#clock = clock;
    this.#callsMax = callsMax;
  }

  add(call: WindowCall, nowMs: number): void {
    if (!this.#isNeeded && nowMs > this.#neededAtMs + UNUSED_MS) this.#bytesMax = BYTES_START;
    if (this.#first === undefined && this.hasRoom) return this.#send(call, nowMs);
    if (this.#last === undefined) this.#first = call;
    else this.#last.next = call;
    this.#last = call;
  }

  /** Frees the room of a call that has ended, and sends the next calls. */
  remove({ flight, bytes }: WindowCall, hasReply: boolean): void {
    if (flight === undefined) return;
    const [nowMs, size] = [this.#clock.monotonicMs(), Math.max(bytes, CALL_BYTES_MIN)];
    const tookMs = nowMs - flight.sentAtMs;
    const isBaseline = flight.isBaseline && this.#bytesMax <= smallestFor(bytes);
    if (hasReply && (isBaseline || tookMs < this.#baselineMs)) this.#baselineMs = tookMs;
    if (tookMs > DELAY.factor * this.#baselineMs + this.#delayMs)
      this.#bytesMax -= Math.max(0, Math.min(size / 2, this.#bytesMax - smallestFor(bytes)));
    else if (hasReply && this.#bytes >= this.#bytesMax)
      this.#bytesMax += size * (growthAfter(tookMs) - 1);
    if (this.#isNeeded) this.#neededAtMs = nowMs;
    this.#calls--;
    this.#bytes -= size;
    this.#sendWaiting(nowMs, false);
  }

  /** Sends all waiting calls, whether there is room or not. */
  flush(): void {
    this.#sendWaiting(this.#clock.monotonicMs(), true);
  }

  #sendWaiting(nowMs: number, sendsAll: boolean): void {
    while (this.#first !== undefined && (sendsAll || this.hasRoom)) {
      const call = this.#first;
      [this.#first, call.next] = [call.next, undefined];
      if (this.#first === undefined) this.#last = undefined;
      if (call.isWanted()) this.#send(call, nowMs);
    }
  }

  get #isNeeded(): boolean {
    return this.#bytes >= Math.min(BYTES_START, this.#bytesMax);
  }

  get hasRoom(): boolean {
    return (
      (this.#bytes < this.#bytesMax || this.#delayMs === Infinity) && this.#calls < this.#callsMax
    );
  }

  #send(call: WindowCall, nowMs: number): void {
    call.flight = { sentAtMs: nowMs, isBaseline: this.#bytesMax <= smallestFor(call.bytes) };
    this.#calls++;
    this.#bytes += Math.max(call.bytes, CALL_BYTES_MIN);
    call.send();
  }
}

/** Limits the bytes of a batch by the time that earlier batches took. All sizes come from `bulkOf`. */
export class BatchLimit {
  readonly #clock: Clock;
  #bytes = BYTES_START;
  #baseline = ASSUMED;
  #neededAtMs = 0;
  readonly #plusMs: number;

  constructor(clock: Clock, plusMs: number = BATCH_PLUS_MS) {
    this.#plusMs = plusMs;
    this.#clock = clock;
  }

  get bytes(): number {
    if (this.#bytes > BYTES_START && this.#clock.monotonicMs() > this.#neededAtMs + UNUSED_MS)
      this.#bytes = BYTES_START;
    return this.#bytes;
  }

  /** Returns how many of the first `most` items form a batch. One item may exceed the limit. */
  count(items: readonly Bulky[], most: number): number {
    let left = this.bytes;
    const end = items.findIndex(({ bulk = 0 }, at) => {
      if (at === most || (left <= 0 && bulk > 0)) return true;
      left -= bulk;
      return false;
    });
    return end < 0 ? items.length : end;
  }

  /**
   * Notes the end of a batch. Without a reply, the limit can only shrink. Batches may always grow
   * until they take `allowedMs`.
   */
  note(bulk: number, tookMs: number, hasReply: boolean, allowedMs = 0): void {
    // The first batch and the smallest ones set the baseline, unless a large item has delayed them.
    const isSmall =
      bulk <= 2 * this.#bytes &&
      (this.#bytes === BYTES_MIN || (this.#bytes === BYTES_START && this.#baseline === ASSUMED));
    if (hasReply && (isSmall || tookMs < this.#baseline.ms)) this.#baseline = { bulk, ms: tookMs };
    else if (hasReply && this.#bytes === BYTES_MIN) this.#baseline = ASSUMED;
    const [moreBytes, moreMs] = [bulk - this.#baseline.bulk, tookMs - this.#baseline.ms];
    // A batch that is larger than the baseline shows the bandwidth. For any other batch, assume that
    // its bytes took all of its time.
    const spareMs = this.#plusMs - moreMs;
    const byBandwidth =
      moreBytes > 0 && spareMs > 0 ? ((moreBytes / bulk) * spareMs) / Math.max(1, moreMs) : -1;
    const growth = Math.max(spareMs / tookMs, byBandwidth, allowedMs / Math.max(1, tookMs) - 1);
    const factor = Math.min(1 + growth, GROWTH.factorMax);
    const fitting = Math.max(BYTES_MIN, Math.floor(bulk * factor));
    if (factor < 1) this.#bytes = Math.min(this.#bytes, fitting);
    else if (hasReply) this.#bytes = Math.max(this.#bytes, fitting);
    if (fitting > BYTES_START) this.#neededAtMs = this.#clock.monotonicMs();
  }
}

export interface Bulky {
  /** The result of `bulkOf`. */
  readonly bulk?: number | undefined;
}

/** Estimates the size of JSON data. Small calls count as 0, because a batch limits their number. */
export function bulkOf(data: unknown): number {
  const bytes = estimateBytes(data, 2 * DATA_DEPTH_MAX);
  return bytes > CALL_BYTES_MIN && bytes < Infinity ? bytes - CALL_BYTES_MIN : 0;
}

/** Returns the time that `bytes` need on the slowest link that is supported, in whole seconds. */
export function uploadMs(bytes: number): number {
  return 1_000 * Math.floor(bytes / SLOWEST_BYTES_PER_SECOND);
}

/** Like `uploadMs`, for JSON data. `bulkOf` is too low for text that is escaped or not ASCII. */
export function uploadMsOf(data: unknown): number {
  // A character takes at most 6 bytes.
  return uploadMs(6 * bulkOf(data)) === 0 ? 0 : uploadMs(utf8(JSON.stringify(data)).length);
}

export function totalBulk(items: readonly Bulky[]): number {
  return items.reduce((sum, { bulk = 0 }) => sum + bulk, 0);
}

/** Returns Infinity for cyclic data, which is refused when it is encoded. */
function estimateBytes(data: unknown, depthLeft: number): number {
  if (typeof data === "string") return data.length + 2;
  if (typeof data !== "object" || data === null) return 4;
  let bytes = depthLeft === 0 ? Infinity : 2;
  if (Array.isArray(data))
    for (let at = 0; at < data.length && bytes < Infinity; at++)
      bytes += estimateBytes(data[at], depthLeft - 1);
  else
    for (const name in data) {
      const value = (data as Record<string, unknown>)[name];
      if (value !== undefined && bytes < Infinity)
        bytes += name.length + estimateBytes(value, depthLeft - 1);
    }
  return bytes;
}

function smallestFor(callBytes: number): number {
  return callBytes > LARGE_CALL_BYTES ? BYTES_MIN : BYTES_START;
}

function growthAfter(tookMs: number): number {
  return Math.max(2, Math.min(GROWTH.withinMs / tookMs, GROWTH.factorMax));
}
