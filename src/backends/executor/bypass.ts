/**
 * Decides which calls bypass the executor. A client commits such calls itself, although another
 * client is the executor. A primitive's calls bypass it while their rounds are fast and rarely
 * refused, and while the client spends less than half of its time in such rounds. Under more load,
 * the executor's shared commits leave more CPU for other calls.
 *
 * Invariant: at any time, all or none of a primitive's calls bypass, so they keep their order.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Call, OwnCall } from "./calls.ts";

/** A round that finishes no call adds this to its primitive's debt. Any other round pays back 1. */
const FAILURE_DEBT = 4;
const DEBT_MAX = 3 * FAILURE_DEBT;
/** By how much the time in rounds may exceed the time between them. */
const EXCESS_MS_MAX = 200;
/** A round counts for at most this long. A longer round indicates a pause rather than load. */
const ROUND_MS_MAX = 25;
/** On reaching `DEBT_MAX` or `EXCESS_MS_MAX`, a primitive uses the executor for this long. */
const CONTENDED_MS = 5_000;

interface Primitive {
  readonly prefix: string;
  debt: number;
  contendedUntil: number;
}

export class Bypass {
  readonly #clock: Clock;
  readonly #primitives: readonly Primitive[];
  #excessMs = 0;
  #endedAt = 0;

  /** Each prefix selects the procedures of one primitive by their names. */
  constructor(clock: Clock, prefixes: readonly string[] = []) {
    this.#clock = clock;
    this.#primitives = prefixes.map((prefix) => ({ prefix, debt: 0, contendedUntil: 0 }));
  }

  allows(call: Call): boolean {
    return this.#primitiveOf(call)?.contendedUntil === 0;
  }

  /** Reports whether two calls must keep their order. */
  areOrdered(a: Call, b: Call): boolean {
    return (this.#primitiveOf(a) ?? a.name) === (this.#primitiveOf(b) ?? b.name);
  }

  /** Returns the first call that needs the executor. */
  firstForExecutor(calls: Iterable<OwnCall>): OwnCall | undefined {
    for (const call of calls) if (!this.allows(call)) return call;
    return undefined;
  }

  /** Returns one primitive's calls for a round, so that a refusal penalizes only that primitive. */
  take(calls: Iterable<OwnCall>, most: number): readonly OwnCall[] {
    const taken: OwnCall[] = [];
    let first: Primitive | undefined;
    for (const call of calls) {
      const primitive = this.#primitiveOf(call);
      if (primitive?.contendedUntil !== 0 || primitive !== (first ??= primitive)) continue;
      if (taken.push(call) === most) break;
    }
    return taken;
  }

  /** Call it only when the outcome of the round is known. */
  noteRound(calls: readonly OwnCall[], beganAt: number): void {
    const primitive = calls[0] && this.#primitiveOf(calls[0]);
    if (primitive === undefined) return;
    const hasFinished = calls.some(({ isOver, isAbandoned }) => isOver && !isAbandoned);
    primitive.debt = Math.max(0, primitive.debt + (hasFinished ? -1 : FAILURE_DEBT));
    const now = this.#clock.monotonicMs();
    const leftMs = Math.max(0, this.#excessMs - (beganAt - this.#endedAt));
    this.#excessMs = leftMs + Math.min(now - beganAt, ROUND_MS_MAX);
    this.#endedAt = now;
    if (primitive.debt < DEBT_MAX && this.#excessMs < EXCESS_MS_MAX) return;
    primitive.debt = 0;
    primitive.contendedUntil = now + CONTENDED_MS;
  }

  /**
   * Lets primitives bypass again after `CONTENDED_MS`. Call it only while no post is pending. If
   * commits are slow, none bypasses, because its rounds would keep the client's post from the link.
   */
  review(areCommitsSlow: boolean): void {
    const now = this.#clock.monotonicMs();
    for (const each of this.#primitives)
      if (areCommitsSlow) each.contendedUntil = now + CONTENDED_MS;
      else if (each.contendedUntil <= now) each.contendedUntil = 0;
  }

  #primitiveOf({ name }: Call): Primitive | undefined {
    return this.#primitives.find(({ prefix }) => name.startsWith(prefix));
  }
}
