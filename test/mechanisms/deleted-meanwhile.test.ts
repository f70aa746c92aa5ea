/** A call that waits for an object says so if the object is deleted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Quorate } from "../../src/sdk/index.ts";
import { virtual } from "../../src/testing/index.ts";
import { defineJob, publishAt } from "./aggregation/windows/job.ts";

type Call = () => Promise<unknown>;

const WAITS: Record<string, (q: Quorate) => Promise<readonly [wait: Call, remove: Call]>> = {
  "the flush of windows": async (q) => {
    const job = defineJob("clicks", { type: "tumbling", sizeMs: 60_000 });
    await publishAt(q, job, 10_000, [0]);
    return [() => q.windows(job.job).flush(), () => q.windows(job.job).delete()];
  },
  "the result of a job": async (q) => {
    const jobs = q.queue("jobs", { keepResultMs: 60_000 });
    await jobs.add(0, { id: "it" });
    return [() => jobs.result("it"), () => jobs.delete()];
  },
  "a hold": async (q) => {
    const seats = q.inventory("seats");
    await seats.stock(1);
    await seats.hold(1, { for: "ann", holdMs: 600_000 });
    return [
      () => seats.hold(1, { for: "bob", holdMs: 1_000, waitMs: 60_000 }),
      () => seats.delete(),
    ];
  },
};

for (const [name, prepare] of Object.entries(WAITS))
  test(`[API-31] a call that waits for ${name} reports a deletion`, async () => {
    await using world = await virtual();
    const { clock, q } = world;
    const [wait, remove] = await prepare(q);
    const waiting = wait();
    await clock.advance(500);
    await clock.runUntil(remove());
    const { ok, why } = (await clock.runUntil(waiting)) as { ok: boolean; why: string };
    assert.equal(ok, false);
    assert.match(why, /was deleted while this call waited/);
  });
