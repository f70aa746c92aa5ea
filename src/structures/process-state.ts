/**
 * State that belongs to a process. Simulated processes share their modules, so a clock or a policy at module level is one
 * object for all of them. Each still needs its own state, as in production, or a seed would not repeat its run.
 */
import type { Environment } from "../base/ports/environment.ts";

export interface ClockOptions {
  /** For tests: the `clock` of `virtual()`. Default: real time, or inside `simulate()` the time of the simulated process. */
  readonly clock?: { advance(ms: number): Promise<void> } | undefined;
}

/** Returns the environment of the calling process. */
export type CurrentEnvironment = () => Environment;

/** Calls `create` once for each environment. */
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
