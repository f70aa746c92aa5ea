/**
 * Simulates a windows job while its workers, its publishers and the servers are killed, paused and
 * partitioned. The seed chooses the kind of window.
 */
import { must } from "../../../src/base/assert.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { windows } from "../../../src/sdk/aggregation.ts";
import { simulate } from "../../../src/testing/index.ts";
import { disturb } from "../agreement/disturb.ts";
import { type Wrap, wrapped } from "../agreement/wrapped.ts";
import { assertEqualsBatch, defineJob, WINDOWS } from "./job.ts";

const WORKERS = ["x", "y", "z"];
const below = (limit: number): number => Math.floor(Math.random() * limit);

/** Runs one seed, and returns the job's totals. Throws `SimulationError` for a violation. */
export async function simulateWindows(seed: number, bug?: Wrap) {
  const window = must(WINDOWS[seed % WINDOWS.length], "a window");
  const defined = defineJob("clicks", window, { delayMs: 50 });
  const totals = { results: 0, late: 0 };
  await simulate({ seed, faultsMs: 8_000, smallerRuns: 0 }, (world) => {
    let [isOver, difference] = [false, "the job was not checked" as string | undefined];
    for (const name of WORKERS)
      world.process(
        name,
        async ({ q }) => {
          const stop = new AbortController();
          const options = { signal: stop.signal, onError: () => {} };
          const { done } = windows(wrapped(q, bug), defined.job).work(options);
          while (!isOver) await world.sleep(500);
          stop.abort();
          await done;
        },
        { sessionTtlMs: 500 },
      );
    world.process("publisher", async ({ q, calm }) => {
      for (; !calm.aborted; await world.sleep(below(100))) {
        const events = Array.from({ length: 4 }, () => {
          const timeMs = Math.floor(world.elapsedMs / 4) + below(150);
          const payload = { key: `key ${below(5)}`, timeMs, amount: below(100) };
          return { payload, partition: below(4) };
        });
        // The model reads the topic, so it does not matter whether a failed call has happened.
        await q.topic(defined.source).publishMany(events).catch(rethrowBug);
      }
      await world.sleep(2_000);
      while ((await q.windows(defined.job).flush().catch(rethrowBug)) === undefined);
      Object.assign(totals, await q.windows("clicks").explain());
      difference = await assertEqualsBatch(q, defined).then(() => undefined, String);
      isOver = true;
    });
    disturb(world, WORKERS);
    world.check("the results equal a batch model", () => {
      if (difference !== undefined) throw new Error(difference);
    });
  });
  return totals;
}

function rethrowBug(error: unknown): undefined {
  if (!QuorateError.is(error)) throw error;
}
