/** Clocks and ids, on the time and randomness of the process. */
import { requireKnownOptions } from "../../contract/call-options.ts";
import { createHybridClock, type HybridClockOptions } from "../../structures/ordering/hybrid.ts";
import { nextUlid, nextUuidV7 } from "../../structures/ordering/ids.ts";
import {
  createIntervalClock,
  type IntervalClock,
  type IntervalClockOptions,
} from "../../structures/ordering/interval.ts";
import type { LogicalClock } from "../../structures/ordering/logical.ts";
import type { ClockOptions } from "../../structures/process-state.ts";
import { environmentOf } from "../environment.ts";

export { dottedVersions } from "../../structures/ordering/dotted.ts";
export type { DottedState, DottedVersions } from "../../structures/ordering/dotted.ts";
export { timeOfId } from "../../structures/ordering/ids.ts";
export { compareVectors, lamportClock, vectorClock } from "../../structures/ordering/logical.ts";
export type { Vector } from "../../structures/ordering/logical.ts";
export type { ClockOptions, HybridClockOptions, IntervalClock, IntervalClockOptions, LogicalClock };

/**
 * Creates a hybrid logical clock. Its timestamps respect causality, stay close to the wall clock,
 * and sort as strings: `2026-01-01T00:00:00.000Z-0003`. Two processes may give the same timestamp,
 * so break ties with their names.
 */
export function hybridClock(options: HybridClockOptions = {}): LogicalClock<string> {
  return createHybridClock(options, environmentOf("hybridClock", options));
}

/**
 * Creates a clock that returns an interval containing the true time. By waiting until a timestamp
 * has certainly passed (commit wait), processes can order events without exchanging messages.
 */
export function intervalClock(options: IntervalClockOptions): IntervalClock {
  return createIntervalClock(options, environmentOf("intervalClock", options));
}

/**
 * Returns a new ULID, a 26-character id that sorts by time. Ids from one thread always increase. Do
 * not use an id as a secret.
 */
export function ulid(options?: ClockOptions): string {
  if (options !== undefined) requireKnownOptions("ulid", options, { clock: true });
  return nextUlid(environmentOf("ulid", options)());
}

/**
 * Returns a new version 7 UUID, which sorts by time. Ids from one thread always increase. Do not
 * use an id as a secret.
 */
export function uuidv7(options?: ClockOptions): string {
  if (options !== undefined) requireKnownOptions("uuidv7", options, { clock: true });
  return nextUuidV7(environmentOf("uuidv7", options)());
}
