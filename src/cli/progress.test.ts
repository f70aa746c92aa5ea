import assert from "node:assert/strict";
import { test } from "node:test";
import { showProgress } from "./progress.ts";

test("[FULL-8] progress is printed at most once a second, and not for a short action", () => {
  const notes: string[] = [];
  let nowMs = 0;
  const report = showProgress({ note: (line) => notes.push(line) }, "deleted", () => nowMs);
  for (let count = 1; count <= 6; count++) {
    nowMs += 400;
    report(count);
  }
  assert.deepEqual(notes, ["deleted 3 so far", "deleted 6 so far"]);
});
