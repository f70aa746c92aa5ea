/**
 * A producer or worker of the queue benchmark. It executes one command from its parent at a time
 * and replies with a number.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { median } from "../../tools/figures/rows.ts";
import { PRODUCTS, type Payload, type ProductName } from "../queue-products.ts";
import { VALUE } from "../workload.ts";

export type Command =
  /** Each caller adds `atOnce` jobs per call and waits `pauseMs` between calls. */
  | {
      readonly kind: "add";
      readonly jobs: number;
      readonly callers: number;
      readonly atOnce: number;
      readonly pauseMs?: number;
    }
  /** Starts the worker. With `hangs`, its handlers never return. */
  | { readonly kind: "work"; readonly hangs?: boolean }
  /**
   * Waits until `jobs` more jobs have started. Replies with the median delay from `add` to the
   * start, in ms.
   */
  | { readonly kind: "await"; readonly jobs: number };

const [name, url = ""] = process.argv.slice(2);
const product = await PRODUCTS[name as ProductName](url);
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;
const payload = (): Payload => ({ addedAt: nowMs(), text: VALUE });
const delaysMs: number[] = [];

async function execute(command: Command): Promise<number> {
  switch (command.kind) {
    case "add": {
      const { callers, atOnce, pauseMs } = command;
      let left = command.jobs;
      const caller = async (): Promise<void> => {
        while (left > 0) {
          const length = Math.min(left, atOnce);
          left -= length;
          if (atOnce === 1) await product.add(payload());
          else await product.addMany(Array.from({ length }, payload));
          if (pauseMs !== undefined) await sleep(pauseMs);
        }
      };
      await Promise.all(Array.from({ length: callers }, caller));
      return 0;
    }
    case "work":
      await product.work(({ addedAt }) => {
        delaysMs.push(nowMs() - addedAt);
        return command.hangs === true ? new Promise(() => {}) : Promise.resolve();
      });
      return 0;
    case "await":
      while (delaysMs.length < command.jobs) await sleep(2);
      return median(delaysMs.splice(0, command.jobs));
  }
}

process.on("message", (command: Command) => {
  void execute(command).then((reply) => process.send?.(reply));
});
process.once("disconnect", () => process.exit());
process.send?.(0);
