/** Time and randomness for code that has no connection to take them from: clocks, ids and policies. */
import type { Clock } from "./clock.ts";
import type { Entropy } from "./entropy.ts";

/** One process, real or simulated. The object stays the same for as long as the process lives. */
export interface Environment {
  readonly clock: Clock;
  readonly random: Entropy;
}

/**
 * The key of a function that returns a simulated environment. A virtual clock has one, and `globalThis` has one while a
 * simulation runs. The symbol is registered, so that all builds of the package in a process share it.
 */
export const SIMULATED: symbol = Symbol.for("quorate.environment");
