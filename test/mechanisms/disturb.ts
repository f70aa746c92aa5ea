/** Adds many short faults to a simulation. Its own few faults rarely hit a short transaction. */
import type { World } from "../../src/testing/index.ts";

/** Pauses, partitions or kills one of `names` about every 300 ms, for up to a second. */
export function disturb(world: World, names: readonly string[]): void {
  const pick = <T>(all: readonly T[]): T => all[Math.floor(Math.random() * all.length)] as T;
  world.process("disturber", async ({ calm }) => {
    for (; !calm.aborted; await world.sleep(Math.random() * 600)) {
      const fault = pick(["pause", "pause", "partition", "partition", "crash"] as const);
      world.fault[fault](pick(names), { forMs: Math.ceil(Math.random() * 1_000) });
    }
  });
}
