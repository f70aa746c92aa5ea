/** Offers a store twice the load that it can carry, in virtual time, through the public handles. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { once } from "../../../src/mechanisms/suppression/once/once.ts";
import { virtual } from "../../../src/testing/index.ts";
import { distant } from "../../support/distant.ts";

/** A request carries 128 steps, so the store can take 128 calls of each kind in a second. */
const ROUND_TRIP_MS = 1_000;
const CALLS_PER_SECOND = 256;
const SECONDS = 60;

test("[SEND-OVERLOAD] at twice the capacity, claims are kept, outcomes arrive and the backlog is level", async () => {
  await using world = await virtual();
  const { clock } = world;
  const on = distant(world.q, ROUND_TRIP_MS);
  const keys = once(on, "keys", { keepMs: 600_000, onUnknown: "rerun" });
  const keepsClaim = ({ signal }: { readonly signal: AbortSignal }): Promise<boolean> =>
    clock.sleep(45_000).then(() => !signal.aborted);
  const jobs = queue(on, "jobs", { keepResultMs: 600_000 });
  const { id } = await world.q.queue("jobs", { keepResultMs: 600_000 }).add("long");
  const stop = new AbortController();
  jobs.work(keepsClaim, { signal: stop.signal });
  const longCall = keys.run("long", keepsClaim);

  const counts = { open: 0, succeeded: 0, shed: 0, begun: 0 };
  const otherErrors = new Set<unknown>();
  const openBySecond: number[] = [];
  const call = async (key: string): Promise<void> => {
    counts.open++;
    try {
      await keys.run(key, () => void counts.begun++);
      counts.succeeded++;
    } catch (error) {
      if (QuorateError.is(error, "OVERLOADED") && error.outcome === "definite") counts.shed++;
      else otherErrors.add(String(error));
    }
    counts.open--;
  };
  for (let second = 0; second < SECONDS; second++) {
    for (let quarter = 0; quarter < 4; quarter++) {
      for (let at = 0; at < CALLS_PER_SECOND / 4; at++) void call(`${second} ${quarter} ${at}`);
      await clock.advance(250);
    }
    openBySecond.push(counts.open);
  }

  // Once the load ends, no call displaces the backlog, so its last calls can time out.
  assert.deepEqual([...otherErrors], []);

  const job = await world.q.queue("jobs").get(id);
  stop.abort();
  await clock.advance(60_000);
  assert.deepEqual([job?.state, job?.result], ["done", true]);
  assert.deepEqual(await longCall, { ok: true, value: true, duplicate: false });
  assert.equal(counts.succeeded, counts.begun);
  assert.ok(counts.succeeded > 0.45 * CALLS_PER_SECOND * SECONDS && counts.shed > 0);
  const early = Math.max(...openBySecond.slice(0, SECONDS / 3));
  assert.ok(Math.max(...openBySecond) <= 1.1 * early, openBySecond.join());
});
