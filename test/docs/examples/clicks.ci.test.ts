/** Replays a recording with the example `clicks`. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { resultOf, run } from "./run.ts";

test("[EXA-1] [WND-2] clicks counts the windows and the late events of a recording", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-clicks-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "events.csv");
  // 1,999 comes just before the watermark reaches 2,000, and 1,998 just after.
  const times = [1_000, 2_499, 1_999, 2_500, 1_998, 5_000];
  writeFileSync(file, ["device,eventMs", ...times.map((ms) => `phone,${ms}`)].join("\n"));
  const found = run("clicks", "--input", file, "--delay-ms", "500", "--seconds", "1");
  assert.equal(found.status, 0, found.output);
  const result = resultOf(found);
  assert.deepEqual(result, { ...result, operations: 6, windows: 3, late: 1 });
});
