/** A cancellation and the reply that brings its job can reach a worker in any order. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { virtual } from "../../../src/testing/index.ts";
import { wrapped } from "../../support/wrapped.ts";

async function afterTicks(count: number): Promise<void> {
  for (let tick = 0; tick < count; tick++) await Promise.resolve();
}

/** Reports whether a handler ran to its end. `lead` is by how many ticks the reply precedes the news. */
async function missesCancellation(lead: number): Promise<boolean> {
  await using world = await virtual();
  const { q, clock } = world;
  const gate = Promise.withResolvers<void>();
  let hasClaimed = false;
  const on = wrapped(q, (inner) => ({
    run: async (procedure, args, options) => {
      const reply = await inner.run(procedure, args, options);
      if (!JSON.stringify(reply).includes("the payload")) return reply;
      hasClaimed = true;
      await gate.promise;
      await afterTicks(-lead);
      return reply;
    },
    watch: (request, options) => {
      const watch = inner.watch(request, options);
      return {
        ready: watch.ready,
        async *[Symbol.asyncIterator]() {
          for await (const batch of watch) {
            if (hasClaimed) await gate.promise.then(() => afterTicks(lead));
            yield batch;
          }
        },
      };
    },
  }));
  let hasMissed = false;
  queue(on, "jobs").work(async ({ signal }) => {
    await clock.sleep(1_000);
    hasMissed = !signal.aborted;
  });
  await clock.advance(100);
  const { id } = await q.queue("jobs").add("the payload");
  await clock.advance(100);
  assert.ok(hasClaimed && (await q.queue("jobs").cancel(id)).ok);
  await clock.advance(100);
  gate.resolve();
  await clock.advance(2_000);
  return hasMissed;
}

test("[WRK-6] a job that is cancelled just as it is claimed does not run on unaware", async () => {
  const missed: number[] = [];
  for (let lead = -20; lead <= 20; lead++) if (await missesCancellation(lead)) missed.push(lead);
  assert.deepEqual(missed, []);
});
