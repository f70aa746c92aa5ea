/** The interface between a process of the `saga` benchmark and a product. */
export type ProductName = "quorate" | "dbos" | "restate";

export interface ProductContext {
  readonly url: string;
  /** The number of this process, from 0. */
  readonly at: number;
  readonly processes: number;
  /** The work of each step. It returns its argument plus one. */
  readonly step: (value: number) => Promise<number>;
}

/** A product that is connected, and whose worker runs in this process. */
export interface Product {
  /** Starts a run that passes `input` through three steps, and waits for its result. */
  run(input: number): Promise<unknown>;
  /** Does a run with `ITEMS` steps side by side, and returns their results in order. */
  fanOut?(input: number): Promise<readonly unknown[]>;
  /** Does a run of three steps, under a semantic lock that all runs take. Only Quorate has one. */
  locked?(input: number): Promise<unknown>;
  /** Starts a run that sleeps for a day after its first step. Only Quorate is measured so. */
  startSleeper?(input: number): Promise<unknown>;
}

export type Workload = "run" | "fanOut" | "locked";

/** Returns the arguments of the steps of a fan-out. */
export function itemsOf(input: number): number[] {
  return Array.from({ length: ITEMS }, (_, at) => input + at);
}

export const ITEMS = 1_000;
export const STEPS = 3;
export const SLEEPERS = "sleepers";
