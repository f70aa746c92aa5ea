import assert from "node:assert/strict";
import { test } from "node:test";
import { Backoff, retry } from "./backoff.ts";
import type { Clock } from "./clock.ts";

/** Returns ports whose timers fire at once, and the delays that were requested. */
function ports(random: number) {
  const delays: number[] = [];
  const clock: Clock = {
    monotonicMs: () => 0,
    wallMs: () => 0,
    soon: (fire) => void Promise.resolve().then(fire),
    after: (delayMs, fire) => {
      delays.push(delayMs);
      clock.soon(fire);
      return () => {};
    },
  };
  return { clock, entropy: { u32: () => random }, delays };
}

test("pauses double up to the limit, vary by half, and start again after a reset", () => {
  const pauses = (random: number): number[] => {
    const backoff = new Backoff(ports(random), { minMs: 100, maxMs: 500 });
    const first = Array.from({ length: 5 }, () => backoff.nextMs());
    backoff.reset();
    return [...first, backoff.nextMs()];
  };
  assert.deepEqual(pauses(0), [50, 100, 200, 250, 250, 50]);
  assert.deepEqual(pauses(2 ** 32 - 1), [100, 200, 400, 500, 500, 100]);
});

test("retry pauses between attempts, and throws the first error that it may not retry", async () => {
  const given = ports(0);
  let attempts = 0;
  const attempt = (): Promise<never> => Promise.reject(++attempts);
  await assert.rejects(retry(given, attempt, { canRetry: (error) => error !== 3 }), (n) => n === 3);
  assert.deepEqual(given.delays, [25, 50]);
});
