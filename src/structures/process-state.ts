/**
 * Per-process state. Simulated processes share their modules, so they also share any module-level
 * clock or policy. Each process still needs its own state, as in production. Otherwise a seed would
 * not reproduce its run.
 */
import type { Environment } from "../base/ports/environment.ts";

export interface ClockOptions {
  /**
   * For tests: the `clock` of `virtual()`. Default: real time, or inside `simulate()` the time of
   * the simulated process.
   */
  readonly clock?: { advance(ms: number): Promise<void> } | undefined;
}

/** Returns the environment of the calling process. */
export type CurrentEnvironment = () => Environment;

/** Returns a getter that calls `create` once per environment and caches the result. */
export function perProcess<S>(
  create: (environment: Environment) => S,
): (environment: Environment) => S {
  const states = new WeakMap<Environment, S>();
  return (environment) => {
    let state = states.get(environment);
    if (state === undefined) states.set(environment, (state = create(environment)));
    return state;
  };
}
