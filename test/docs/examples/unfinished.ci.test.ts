/** Tests how the runner reports an example that does not finish. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { resultOf, runWith } from "./run.ts";

/** The example's processes drop their reports of a task that runs every second. */
const LOSES_WORK = `
const send = fetch;
globalThis.fetch = async (url, init) =>
  /"task-1"/.test(init?.body) ? Response.json({}) : send(url, init);`;

/** The example's processes start and do nothing, and the runner's time passes quickly. */
const DOES_NOTHING = `
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";
const sleep = timers.setTimeout;
if (process.env.PROCESS) {
  console.log("started");
  await sleep(600_000);
}
timers.setTimeout = () => sleep(1);
syncBuiltinESMExports();`;

function assertUnfinished(preload: string, args: readonly string[], expected: RegExp): void {
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(preload)}`;
  const found = runWith({ NODE_OPTIONS }, ["scheduler", ...args]);
  assert.match(found.output, expected);
  assert.doesNotMatch(found.output, /VIOLATION/);
  const { violations, unfinished } = resultOf(found);
  assert.deepEqual([found.status, violations, unfinished], [3, 0, true]);
}

test("[EXA-11] a run that loses work fails as unfinished, and names that work", () => {
  const args = ["--seconds", "1", "--kill-every-ms", "60000", "--finish-seconds", "1"];
  assertUnfinished(LOSES_WORK, args, /UNFINISHED no progress for 1 s.*\nUNFINISHED .* has no job/);
});

test("[EXA-11] an unfinished run with --unsafe has not found a violation", () => {
  assertUnfinished(DOES_NOTHING, ["--unsafe"], /UNFINISHED .* before the first operation/);
});
