/**
 * Selects the source of time and randomness for clocks, id generators and policies. It is the
 * virtual clock in the options, if given. Otherwise it is the running simulation, if any, or the
 * host.
 */
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { SIMULATED, type Environment } from "../base/ports/environment.ts";
import { invalid } from "../structures/arguments.ts";
import type { ClockOptions, CurrentEnvironment } from "../structures/process-state.ts";

const host: Environment = { clock: hostClock, random: hostEntropy };
const simulatedOrHost: CurrentEnvironment = () => simulatedBy(globalThis) ?? host;

export function environmentOf(
  object: string,
  options: ClockOptions | undefined,
): CurrentEnvironment {
  const clock = options?.clock;
  if (clock === undefined) return simulatedOrHost;
  const virtual = simulatedBy(clock);
  if (virtual === undefined)
    throw invalid(object, "clock", clock, "the clock of virtual() from quorate/testing");
  return () => virtual;
}

/** Returns the environment of a virtual clock, a virtual transport or a running simulation. */
export function simulatedBy(owner: unknown): Environment | undefined {
  return (owner as Record<symbol, () => Environment | undefined> | null)?.[SIMULATED]?.();
}
