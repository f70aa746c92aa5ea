/**
 * Matches what a batch handler returns with its jobs or events.
 *
 * Invariants:
 * - I1 A position names an item only if there is one result per item, and the handler has not
 *   changed its array.
 * - I2 No returned error is ignored. One that names no item counts as a throw.
 */
import { errorText } from "./error-text.ts";
import { failureOf } from "./outcome.ts";

/** Calls the handler. Returns a result or an Error for each item, or an empty array. */
export async function callBatch<J>(
  handler: (batch: readonly J[]) => unknown,
  items: readonly J[],
): Promise<readonly unknown[]> {
  const given = [...items];
  const returned = await handler(given);
  if (returned instanceof Error) throw returned;
  if (!Array.isArray(returned)) return [];
  const results = Array.from(returned, unwrapSettled);
  if (results.length === items.length && items.every((item, at) => item === given[at]))
    return results;
  const cause = results.find((each) => each instanceof Error);
  if (cause === undefined) return [];
  // The final error of one item must not fail the others for good.
  if (items.length === 1 || failureOf(cause).final !== true) throw cause;
  throw new Error(`the results do not match the batch, so all of it fails: ${cause.message}`, {
    cause,
  });
}

/** Unwraps a result of `Promise.allSettled`. A rejection becomes an Error. */
function unwrapSettled(result: unknown): unknown {
  const { status, value, reason } = (result ?? {}) as Record<string, unknown>;
  const hasKeys = (names: string): boolean => Object.keys(result as object).join() === names;
  if (status === "fulfilled" && hasKeys("status,value")) return value;
  if (status !== "rejected" || !hasKeys("status,reason")) return result;
  return reason instanceof Error ? reason : new Error(errorText(reason), { cause: reason });
}
