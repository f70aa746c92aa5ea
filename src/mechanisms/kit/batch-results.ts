/**
 * Matches what a batch handler returns with its jobs or events.
 *
 * Invariants:
 * - I1 Results are matched to items by index only if there is one result per item, and the handler
 *   has not modified the array of items.
 * - I2 No returned error is ignored. An error that matches no item fails the whole batch.
 */
import { errorText } from "./error-text.ts";
import { failureOf } from "./outcome.ts";

/**
 * Calls the handler. Returns a result or an Error for each item, or an empty array. An entry may be a
 * promise, so that one item need not wait for the others. That promise never rejects.
 */
export async function callBatch<J>(
  handler: (batch: readonly J[]) => unknown,
  items: readonly J[],
): Promise<readonly unknown[]> {
  const given = [...items];
  const returned = await handler(given);
  if (isError(returned)) throw returned;
  if (!Array.isArray(returned)) return [];
  const results = Array.from(returned, settle);
  if (results.length === items.length && items.every((item, at) => item === given[at]))
    return results;
  const cause = (await Promise.all(results)).find(isError);
  if (cause === undefined) return [];
  // The final error of one item must not fail the others for good.
  if (items.length === 1 || failureOf(cause).final !== true) throw cause;
  throw new Error(`the results do not match the batch, so all of it fails: ${cause.message}`, {
    cause,
  });
}

/** Also recognises an error of another realm, such as a `node:vm` context. */
export function isError(value: unknown): value is Error {
  return (
    value instanceof Error ||
    /^\[object (Error|DOMException)]$/.test(Object.prototype.toString.call(value))
  );
}

function settle(result: unknown): unknown {
  const isPromise = typeof (result as PromiseLike<unknown> | undefined)?.then === "function";
  return isPromise ? Promise.resolve(result).catch(toError) : unwrapSettled(result);
}

/** Unwraps a result of `Promise.allSettled`. A rejection becomes an Error. */
function unwrapSettled(result: unknown): unknown {
  const { status, value, reason } = (result ?? {}) as Record<string, unknown>;
  const hasKeys = (names: string): boolean => Object.keys(result as object).join() === names;
  if (status === "fulfilled" && hasKeys("status,value")) return value;
  if (status !== "rejected" || !hasKeys("status,reason")) return result;
  return toError(reason);
}

function toError(reason: unknown): Error {
  return isError(reason) ? reason : new Error(errorText(reason), { cause: reason });
}
