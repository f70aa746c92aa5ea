/**
 * Simulates a windows job while its workers, its publishers and the servers are killed, paused and
 * partitioned. The seed chooses the kind of window.
 */
import { must } from "../../../../src/base/assert.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import { windows } from "../../../../src/mechanisms/aggregation/windows/windows.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";
import { assertEqualsBatch, defineJob, WINDOWS } from "./job.ts";

const WORKERS = ["x", "y", "z"];
const EVENTS_MAX = 100;
const below = (limit: number): number => Math.floor(Math.random() * limit);

/** Runs one seed, and returns the job's totals. Throws `SimulationError` for a violation. */
export async function simulateWindows(seed: number, bug?: Wrap) {
  const window = must(WINDOWS[seed % WINDOWS.length], "a window");
  const defined = defineJob("clicks", window, { delayMs: 10 });
  const totals = { results: 0, late: 0 };
  await simulate({ seed, faultsMs: 8_000, smallerRuns: 0 }, (world) => {
    let [isOver, difference] = [false, "the job was not checked" as string | undefined];
    for (const name of WORKERS)
      world.process(
        name,
        async ({ q }) => {
          const stop = new AbortController();
          const options = { signal: stop.signal, onError: () => {} };
          const { done } = windows(
            wrapped(wrapped(q, unlucky(world, name)), bug),
            defined.job,
          ).work(options);
          while (!isOver) await world.sleep(500);
          stop.abort();
          await done;
        },
        { sessionTtlMs: 500 },
      );
    world.process("publisher", async ({ q, calm }) => {
      // A simulated server takes commits of up to 32 KiB. All results together stay below that.
      for (let left = EVENTS_MAX; !calm.aborted; await world.sleep(below(150))) {
        if (left-- <= 0) continue;
        const timeMs = Math.floor(world.elapsedMs / 6) + below(250);
        const payload = { key: `key ${below(3)}`, timeMs, amount: below(100) };
        // The model reads the topic, so it does not matter whether a failed call has happened.
        await q
          .topic(defined.source)
          .publish(payload, { partition: below(4) })
          .catch(rethrowBug);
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

/** Faults at random times mostly hit a worker that waits. This one hits it during a request. */
function unlucky(world: World, name: string): Wrap {
  return (inner) => ({
    run: (...all) => {
      const fault = Math.random() < 0.5 ? "crash" : "pause";
      if (!world.calm.aborted && Math.random() < 0.05)
        void world.sleep(below(10)).then(() => world.fault[fault](name, { forMs: 1 + below(800) }));
      return inner.run(...all);
    },
  });
}

function rethrowBug(error: unknown): undefined {
  if (!QuorateError.is(error)) throw error;
}
