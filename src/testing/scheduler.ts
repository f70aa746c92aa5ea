/**
 * Schedules simulation events in the current process. Each event gets its own macrotask. Promises
 * and callbacks created by an event inherit the event's simulated machine. Globals such as
 * `setTimeout` then use that machine's clock.
 *
 * Source: decision 0015 (AsyncLocalStorage rather than a worker or a `node:vm` context).
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate as hostImmediate } from "node:timers";
import type { MachineIncarnation } from "./simulator/machine.ts";
import type { Scheduler } from "./simulator/runner.ts";

const incarnations = new AsyncLocalStorage<MachineIncarnation | undefined>();

/**
 * Returns the incarnation of the simulated machine that is executing the calling code. An
 * incarnation is one run between restarts. Returns undefined outside a simulation.
 */
export function currentIncarnation(): MachineIncarnation | undefined {
  return incarnations.getStore();
}

/** Runs `act` outside any simulated machine, so that it uses the real globals. */
export function outsideSimulation<T>(act: () => T): T {
  return incarnations.run(undefined, act);
}

// Captured at load time, so fake timers installed later do not affect it.
const immediate = hostImmediate;

/** The scheduler for `simulate()`, where both Quorate and user code run under virtual time. */
export const simulationScheduler: Scheduler = {
  turn: (next) => void immediate(next),
  rest: (next) => void immediate(next),
  as: (incarnation, act) => incarnations.run(incarnation, act),
};

/** The number of events between two yields to the host's event loop. */
const TURNS = 32;
let turns = 0;

/**
 * The scheduler for `virtual()`, where only Quorate uses virtual time. It waits for microtasks with
 * `nextTick`, which costs a third as much as a macrotask. Every `TURNS` events it yields to the
 * event loop.
 */
export const virtualScheduler: Scheduler = {
  turn: (next) => {
    if (++turns % TURNS === 0) immediate(next);
    else queueMicrotask(() => process.nextTick(next));
  },
  rest: (next) => void immediate(next),
  as: (_incarnation, act) => act(),
};
