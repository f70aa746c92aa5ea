/** Polls a condition that queries other programs and may throw until they are ready. */
import { until } from "../../support/until.ts";

/**
 * Polls until `condition` returns a value, and returns that value. Polling continues if `condition`
 * throws. On a timeout, the failure includes the last error.
 */
export function pollUntil<T>(
  what: string,
  condition: () => Promise<T | undefined | false> | T | undefined | false,
  limitMs?: number,
): Promise<T> {
  let last: unknown;
  return until(
    async () => {
      try {
        return await condition();
      } catch (error) {
        last = error;
        return undefined;
      }
    },
    () => `${what}; last error: ${String(last)}`,
    limitMs,
  );
}
