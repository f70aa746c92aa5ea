/** A run that never ends keeps all later runs from starting. That must be visible, with no option set. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/virtual.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const HOUR_MS = 3_600_000;

test("[SCH-OVERRUN] a run that outlasts its next planned time is trouble, and is logged once", async () => {
  await using world = await virtual();
  const { clock } = world;
  const lines: string[] = [];
  await using worker = faultyConnection(world.q, { warn: (line) => lines.push(line) });
  const schedule = worker.q.schedule("report", { cron: "0 * * * *" });
  const hung = Promise.withResolvers<void>();
  schedule.work(() => hung.promise);

  await clock.advance(1.9 * HOUR_MS);
  const before = { trouble: (await schedule.explain()).trouble, lines: lines.length };
  await clock.advance(10.6 * HOUR_MS);
  const { trouble, skipped } = await schedule.explain();
  hung.resolve();
  await clock.advance(1_000);

  assert.deepEqual(before, { trouble: undefined, lines: 0 });
  assert.match(
    trouble ?? "",
    /^the run for 2026-01-01T01:00.* has not ended .* skipped 11 later times/,
  );
  assert.deepEqual(skipped, {
    firstAt: new Date("2026-01-01T02:00Z"),
    lastAt: new Date("2026-01-01T12:00Z"),
    why: "overlap",
  });
  assert.equal(lines.length, 1);
  assert.match(lines.join(), /^schedule report: the run for 2026-01-01T01:00.*timeoutMs/);
  const after = await schedule.explain();
  assert.deepEqual([after.trouble, after.skipped], [undefined, skipped]);
});
