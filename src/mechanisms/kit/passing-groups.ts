/**
 * Paces the turns that pass a transfer on a connection's spare client. Such a turn needs several
 * round trips, so the workers of a connection go in groups, which share those round trips.
 *
 * Invariants:
 * - I1 A group begins when the one before it has ended or is overdue. Workers join in their order.
 * - I2 A group is sized by the time of the one before it, because renewals wait behind it.
 *   Its first outcome always fits.
 */
import { type Clock, sleep } from "../../base/ports/clock.ts";
import type { WindowCall } from "../../contract/send-window.ts";
import { LARGE_BYTES } from "../../contract/spare.ts";
import type { Traffic } from "./work-source.ts";

/**
 * A group may take `plus` longer than the quickest one, within these bounds. With a fixed time,
 * the round trips of a distant link would leave none for bytes.
 */
export const GROUP_MS = { min: 2_000, plus: 1_000, max: 3_000 } as const;
/** A group takes at most this share of the connection's shortest claim. */
const CLAIM_SHARE = 1 / 4;
/** After this time, a group no longer holds back others. It can include opening the spare client. */
const OVERDUE_MS = 10_000;
const FORGET_MS = 5_000;
const GATHER_MS = 50;
const GROWTH_MAX = 8;
export const NOTHING: Traffic = { up: 0, down: 0 };
/** The size of a group until the link is measured. */
export const LARGE: Traffic = { up: LARGE_BYTES, down: LARGE_BYTES };
/** The size of one worker's turn until then, and the least size of a group. */
const SMALL: Traffic = { up: LARGE_BYTES / 2, down: LARGE_BYTES / 2 };

export interface Passer extends WindowCall {
  /** Returns the traffic of each outcome that waits to pass. */
  waiting(): readonly Traffic[];
  /** How many of them its turn may carry. The group sets this. */
  count: number;
}

export class PassingGroups {
  readonly #clock: Clock;
  readonly #waiting = new Set<Passer>();
  readonly #members = new Set<Passer>();
  #gathering: Promise<void> | undefined;
  #beganAt = 0;
  #admitted = NOTHING;
  #shortest = { claimMs: Infinity, until: 0 };
  /** What the group has stored, and when the first of those turns was sent. */
  #stored = { traffic: NOTHING, since: Infinity };
  #measured: { readonly size: Traffic; readonly leastMs: number; readonly at: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isBusy(): boolean {
    return this.#members.size > 0 && this.#clock.monotonicMs() < this.#beganAt + OVERDUE_MS;
  }

  /** Lets the workers that change to the spare client begin together. Otherwise one would go alone. */
  gather(): Promise<void> {
    return (this.#gathering ??= sleep(this.#clock, GATHER_MS).then(() => {
      this.#gathering = undefined;
    }));
  }

  add(passer: Passer): void {
    this.#waiting.add(passer);
    this.admit();
  }

  /** Notes a member's successful turn. Call it before `remove`. */
  noteStored(passer: Passer, traffic: Traffic, sentAt: number): void {
    if (!this.#members.has(passer)) return;
    const { traffic: before, since } = this.#stored;
    this.#stored = { traffic: totalOf([before, traffic]), since: Math.min(since, sentAt) };
  }

  /** Notes that a worker of the connection renews claims of this length. */
  noteClaim(claimMs: number): void {
    const now = this.#clock.monotonicMs();
    if (claimMs <= this.#shortest.claimMs || now >= this.#shortest.until)
      this.#shortest = { claimMs, until: now + claimMs };
  }

  get #mostMs(): number {
    const { claimMs, until } = this.#shortest;
    return Math.min(
      GROUP_MS.max,
      this.#clock.monotonicMs() < until ? CLAIM_SHARE * claimMs : Infinity,
    );
  }

  noteFailure(): void {
    this.#measured &&= { ...this.#measured, size: SMALL };
  }

  remove(passer: Passer): void {
    this.#waiting.delete(passer);
    if (this.#members.delete(passer) && this.#members.size === 0) this.#measure();
    this.admit();
  }

  /** Sends the waiting workers that fit. A waiting worker must call it now and then (I1). */
  admit(): void {
    const now = this.#clock.monotonicMs();
    if (!this.isBusy) {
      this.#members.clear();
      [this.#beganAt, this.#admitted] = [now, NOTHING];
      this.#stored = { traffic: NOTHING, since: Infinity };
      if (this.#measured && now >= this.#measured.at + FORGET_MS) this.#measured = undefined;
    }
    for (const passer of this.#waiting) {
      if (!this.#fit(passer)) return;
      this.#waiting.delete(passer);
      this.#members.add(passer);
      passer.flight = { sentAtMs: now, isBaseline: false };
      passer.send();
    }
  }

  #fit(passer: Passer): boolean {
    const [all, size] = [passer.waiting(), this.#measured?.size];
    const room = size ?? (this.#mostMs < GROUP_MS.max ? SMALL : LARGE);
    let [count, own] = [0, NOTHING];
    for (const each of all) {
      const more = totalOf([own, each]);
      const fitsGroup = isBelow(totalOf([this.#admitted, more]), room);
      const fitsTurn = count === 0 || isBelow(more, size ?? SMALL);
      if (!(fitsGroup && fitsTurn) && count + this.#members.size > 0) break;
      [count, own] = [count + 1, more];
    }
    passer.count = Math.max(1, count);
    this.#admitted = totalOf([this.#admitted, own]);
    return count > 0 || all.length === 0;
  }

  /** Assumes that the bytes of the group took all its time, so the next one cannot take too long. */
  #measure(): void {
    const [{ traffic, since }, at] = [this.#stored, this.#clock.monotonicMs()];
    if (since === Infinity) return;
    const tookMs = Math.max(1, at - since);
    const leastMs = Math.min(tookMs, this.#measured?.leastMs ?? Infinity);
    const allowedMs = Math.min(Math.max(GROUP_MS.min, leastMs + GROUP_MS.plus), this.#mostMs);
    const factor = Math.min(allowedMs / tookMs, GROWTH_MAX);
    const [up, down] = [Math.max(SMALL.up, traffic.up * factor), traffic.down * factor];
    this.#measured = { size: { up, down: Math.max(SMALL.down, down) }, leastMs, at };
  }
}

export function totalOf(all: readonly Traffic[]): Traffic {
  let [up, down] = [0, 0];
  for (const each of all) [up, down] = [up + each.up, down + each.down];
  return { up, down };
}

export function isBelow({ up, down }: Traffic, limit: Traffic): boolean {
  return up < limit.up && down < limit.down;
}
