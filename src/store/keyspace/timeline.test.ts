/** Tests the accuracy and size of the timeline that is used to trim history. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Timeline } from "./timeline.ts";

/** Returns a timeline with one revision every 100 ms, so the revision at time t is t / 100. */
function buildTimeline(seconds: number): Timeline {
  const timeline = new Timeline();
  for (let time = 0; time <= seconds * 1_000; time += 100) timeline.record(time, time / 100);
  return timeline;
}

test("[TRIM-1] dropBefore returns a revision from just before the given time, and a repeated call returns undefined", () => {
  const timeline = buildTimeline(600);
  assert.equal(timeline.dropBefore(500), undefined);
  const found = timeline.dropBefore(300_000) ?? 0;
  assert.ok(found >= 2_980 && found <= 3_000, `revision ${found}`);
  assert.equal(timeline.dropBefore(300_000), undefined);
});

test("[TRIM-2] a day of history has at most 1,024 evenly spaced samples", () => {
  const timeline = buildTimeline(86_400);
  const { instants } = timeline;
  assert.ok(instants.length <= 1_024 && instants.length >= 512, `${instants.length} instants`);
  const gaps = instants.slice(1).map(({ time }, at) => time - (instants[at]?.time ?? 0));
  assert.ok(Math.max(...gaps) <= 200_000, `the largest gap is ${Math.max(...gaps)} ms`);
  const found = timeline.dropBefore(43_200_000) ?? 0;
  assert.ok(432_000 - found < 4_000 && found <= 432_000, `revision ${found}`);
});

test("[TRIM-3] a loaded timeline behaves like the original, and unordered samples are rejected", () => {
  const saved = buildTimeline(40_000);
  const loaded = new Timeline();
  assert.ok(loaded.load(saved.instants));
  for (const each of [saved, loaded])
    for (let time = 40_000_100; time <= 80_000_000; time += 100) each.record(time, time / 100);
  assert.deepEqual(loaded.instants, saved.instants);
  for (const bad of [
    [3, 2],
    [3, 3],
  ])
    assert.ok(!new Timeline().load(bad.map((time) => ({ time, revision: 1 }))));
  const falling = [5, 4].map((revision, time) => ({ time, revision }));
  assert.ok(!new Timeline().load(falling));
});
