/**
 * Provides time and randomness to code that works without a connection, such as clocks, id
 * generators and policies.
 */
import type { Clock } from "./clock.ts";
import type { Entropy } from "./entropy.ts";

/**
 * The environment of one real or simulated process. It is the same object for the lifetime of the
 * process.
 */
export interface Environment {
  readonly clock: Clock;
  readonly random: Entropy;
}

/**
 * The key of the method that returns a simulation's `Environment`. A virtual clock has this method,
 * and so does `globalThis` during a simulation. `Symbol.for` gives all copies of the package in a
 * process the same key.
 */
export const SIMULATED: symbol = Symbol.for("quorate.environment");
