/** The soak's verdict on series of a known shape. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { judge } from "./series.ts";

const MINUTE_MS = 60_000;

function verdict(minutes: number, sizeAt: (minute: number) => number): string | undefined {
  const samples = Array.from({ length: 45 }, (_, at) => [
    {
      name: "table",
      value: sizeAt(((at + 1) * minutes) / 45),
      share: 0.2,
      slack: 2,
      settlesMs: 8 * MINUTE_MS,
    },
  ]);
  return judge(samples, minutes * MINUTE_MS)[0]?.verdict;
}

test("[SOAK-1] a table may grow during its warm-up, but not after it", () => {
  assert.equal(
    verdict(15, (minute) => 60 * Math.min(minute, 8)),
    "level",
  );
  assert.equal(
    verdict(15, (minute) => 60 * minute),
    "GROWS",
  );
  assert.equal(
    verdict(10, (minute) => 60 * minute),
    "run too short",
  );
});
