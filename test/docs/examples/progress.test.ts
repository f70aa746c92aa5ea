/** Tests in virtual time how long the runner waits for an example. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { importFromExamples } from "./run.ts";

/** Waits with a patience of 10 s for work whose state at each second is given. */
async function waitFor(stateAt: (second: number) => object): Promise<unknown> {
  const { waitWhileProgressing } = (await importFromExamples("progress.js")) as {
    waitWhileProgressing: (...args: unknown[]) => Promise<unknown>;
  };
  let nowMs = 0;
  const idle = { isDone: false, isStarting: false, operations: 0, unfinished: [] };
  const read = (): object => ({ ...idle, ...stateAt(Math.floor(nowMs / 1_000)) });
  return await waitWhileProgressing(read, 10_000, async (ms: number) => (nowMs += ms));
}

test("[EXA-11] the runner waits for slow operations, slow remaining work and a slow start", async () => {
  for (const slow of [
    (second: number) => ({ operations: Math.floor(second / 9) }),
    (second: number) => ({ unfinished: ["a", "b", "c", "d"].slice(second / 9) }),
    (second: number) => ({ isStarting: second < 35 }),
  ])
    assert.equal(await waitFor((second) => ({ ...slow(second), isDone: second >= 40 })), undefined);
});

test("[EXA-11] the runner gives up on stuck work, even if other operations go on", async () => {
  assert.equal(await waitFor(() => ({})), "no progress for 10 s");
  assert.equal(await waitFor(() => ({ isStarting: true })), "no progress for 10 s");
  const lost = await waitFor((operations) => ({ operations, unfinished: ["lost"] }));
  assert.equal(lost, "no progress for 10 s");
  assert.equal(await waitFor((operations) => ({ operations })), "no end within 300 s");
});
