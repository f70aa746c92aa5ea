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
  /** Starts a run that sleeps for a day after its first step. Only Quorate is measured so. */
  startSleeper?(input: number): Promise<unknown>;
}

export const STEPS = 3;
export const SLEEPERS = "sleepers";
