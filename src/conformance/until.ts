/**
 * Polls for a condition in tests that run in real time, such as tests with processes or sockets.
 */
import assert from "node:assert/strict";

/**
 * The default time limit for polling. It is shorter than the test timeout, so that the failure can
 * say what the test was waiting for.
 */
const TIMEOUT_MS = 120_000;
const POLL_MS = 5;

/**
 * Polls until `condition` returns something other than `undefined` or `false`, and returns that
 * value. Fails after `limitMs` with the message from `describe`.
 */
export async function until<T>(
  condition: () => Promise<T | undefined | false> | T | undefined | false,
  describe: () => string,
  limitMs: number = TIMEOUT_MS,
): Promise<T> {
  const end = performance.now() + limitMs;
  for (;;) {
    const found = await condition();
    if (found !== undefined && found !== false) return found;
    assert.ok(performance.now() < end, `timed out after ${limitMs} ms: ${describe()}`);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}
