/**
 * A process of the `saga` benchmark. It starts runs, and also executes steps. It carries out one
 * command from its parent at a time.
 */
import assert from "node:assert/strict";
import { median } from "../../tools/figures/rows.ts";
import {
  ITEMS,
  itemsOf,
  type Product,
  type ProductContext,
  type ProductName,
  STEPS,
  type Workload,
} from "../saga/product.ts";

export type Commands = typeof commands;

let product: Product;
const tally = { runs: 0, steps: 0, dueSteps: 0 };
const step = async (value: number): Promise<number> => (tally.steps++, value + 1);

async function inParallel(length: number, caller: () => Promise<void>): Promise<void> {
  await Promise.all(Array.from({ length }, caller));
}

const commands = {
  async open(name: ProductName, context: Omit<ProductContext, "step">): Promise<void> {
    const { open } = await import(`../saga/${name}.js`);
    product = await open({ ...context, step });
  },

  /** Each caller does one run after another for `ms`. Returns the runs and their median latency. */
  async call(
    callers: number,
    ms: number,
    workload: Workload,
  ): Promise<{ runs: number; latencyMs: number }> {
    const end = performance.now() + ms;
    const latencies: number[] = [];
    await inParallel(callers, async () => {
      for (let began; (began = performance.now()) < end;) {
        const input = tally.runs++;
        const isFanOut = workload === "fanOut";
        tally.dueSteps += isFanOut ? ITEMS : STEPS;
        assert.deepEqual(
          await product[workload]?.(input),
          isFanOut ? itemsOf(input + 1) : input + STEPS,
        );
        latencies.push(performance.now() - began);
      }
    });
    return { runs: latencies.length, latencyMs: median(latencies) };
  },

  async startSleepers(callers: number, runs: number): Promise<void> {
    let left = runs;
    await inParallel(callers, async () => {
      while (left > 0) await product.startSleeper?.(left--);
    });
  },

  tally: async () => tally,
};

process.on("message", async ([name, ...args]: [keyof Commands, ...never[]]) => {
  const command: (...args: never[]) => Promise<unknown> = commands[name];
  process.send?.({ reply: await command(...args) });
});
process.once("disconnect", () => process.exit());
process.send?.({});
