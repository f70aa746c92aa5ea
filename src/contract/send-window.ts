/**
 * Limits how much a client has sent without a reply. A backlog then waits in the client, where a
 * heartbeat can pass it. It cannot pass calls that are in a socket's buffer.
 *
 * Invariants:
 * - I1 Calls are sent in their order. One call can always be in flight, however large it is.
 * - I2 A full window grows in each round trip, until replies take much longer than at its smallest
 *   size. Then it shrinks. It still grows if the backend is equally slow at every size.
 *
 * Source: Shalunov et al., LEDBAT (RFC 6817).
 */
import type { Clock } from "../base/ports/clock.ts";

const BYTES_MIN = 64 << 10;
/** A smaller call counts as this size. */
const CALL_BYTES_MIN = 256;
/** The window shrinks if a reply takes this much longer than replies at its smallest size. */
const DELAY = { factor: 1.1, plusMs: 150 };
/** A window that was not needed for this long returns to its smallest size. */
const UNUSED_MS = 2_000;
/** In a round trip, a full window grows by the factor `withinMs` / reply time, and at least doubles. */
const GROWTH = { withinMs: 500, factorMax: 8 };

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
  #bytesMax = BYTES_MIN;
  #calls = 0;
  #bytes = 0;
  #baselineMs = 0;
  #neededAtMs = 0;
  #first: WindowCall | undefined;
  #last: WindowCall | undefined;

  constructor(clock: Clock, callsMax: number) {
    this.#clock = clock;
    this.#callsMax = callsMax;
  }

  add(call: WindowCall, nowMs: number): void {
    if (this.#bytes < BYTES_MIN && nowMs > this.#neededAtMs + UNUSED_MS) this.#bytesMax = BYTES_MIN;
    if (this.#first === undefined && this.#hasRoom) return this.#send(call, nowMs);
    if (this.#last === undefined) this.#first = call;
    else this.#last.next = call;
    this.#last = call;
  }

  /** Frees the room of a call that has ended, and sends the next calls. */
  remove({ flight, bytes }: WindowCall, hasReply: boolean): void {
    if (flight === undefined) return;
    const [nowMs, size] = [this.#clock.monotonicMs(), Math.max(bytes, CALL_BYTES_MIN)];
    const tookMs = nowMs - flight.sentAtMs;
    const isBaseline = flight.isBaseline && this.#bytesMax === BYTES_MIN;
    if (hasReply && (isBaseline || tookMs < this.#baselineMs)) this.#baselineMs = tookMs;
    if (tookMs > DELAY.factor * this.#baselineMs + DELAY.plusMs)
      this.#bytesMax = Math.max(BYTES_MIN, this.#bytesMax - size / 2);
    else if (hasReply && this.#bytes >= this.#bytesMax)
      this.#bytesMax += size * (growthAfter(tookMs) - 1);
    if (this.#bytes >= BYTES_MIN) this.#neededAtMs = nowMs;
    this.#calls--;
    this.#bytes -= size;
    this.#sendWaiting(nowMs, false);
  }

  /** Sends all waiting calls, whether there is room or not. */
  flush(): void {
    this.#sendWaiting(this.#clock.monotonicMs(), true);
  }

  #sendWaiting(nowMs: number, sendsAll: boolean): void {
    while (this.#first !== undefined && (sendsAll || this.#hasRoom)) {
      const call = this.#first;
      [this.#first, call.next] = [call.next, undefined];
      if (this.#first === undefined) this.#last = undefined;
      if (call.isWanted()) this.#send(call, nowMs);
    }
  }

  get #hasRoom(): boolean {
    return this.#bytes < this.#bytesMax && this.#calls < this.#callsMax;
  }

  #send(call: WindowCall, nowMs: number): void {
    call.flight = { sentAtMs: nowMs, isBaseline: this.#bytesMax === BYTES_MIN };
    this.#calls++;
    this.#bytes += Math.max(call.bytes, CALL_BYTES_MIN);
    call.send();
  }
}

function growthAfter(tookMs: number): number {
  return Math.max(2, Math.min(GROWTH.withinMs / tookMs, GROWTH.factorMax));
}
