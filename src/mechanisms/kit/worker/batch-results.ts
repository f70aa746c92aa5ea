/**
 * Matches what a batch handler returns with its jobs or events.
 *
 * Invariants:
 * - I1 Results are matched to items by index only if there is one result per item, and the handler
 *   has not modified the array of items.
 * - I2 No returned error is ignored. An error that matches no item fails the whole batch.
 */
import { errorText } from "../values/error-text.ts";
import { failureOf } from "./outcome.ts";

/**
 * A batch handler that returns no data of the form `{ status: "rejected", reason }`. The compiler
 * infers `Returned` and `Reason`. It checks only results with a known `reason`, so generic code compiles.
 */
export type CheckedBatchHandler<Item, Returned, Reason> = (
  | ((batch: readonly Item[]) => Returned)
  | ((batch: readonly Item[]) => WithReason<Reason> | PromiseLike<WithReason<Reason>>)
  | ((batch: readonly Item[]) => void)
) &
  (unknown extends Reason
    ? object
    : true extends HasRejectedData<Awaited<Returned>>
      ? {
          readonly "A result { status, reason } fails the attempt if its status is 'rejected'. Return data in a promise, or a failure as an Error": never;
        }
      : object);

/** Results from which the compiler infers the type of `reason`. */
type WithReason<Reason> = readonly { readonly status?: "rejected"; readonly reason?: Reason }[];

/** True if one of the results is data that would be read as a rejection. */
type HasRejectedData<Results> = Results extends readonly (infer Entry)[]
  ? IsRejectedData<Entry>
  : false;

/** False if the entry has further properties, or if its reason is an Error or `any`. */
type IsRejectedData<Entry> = Entry extends {
  readonly status: infer Status;
  readonly reason?: infer Reason;
}
  ? ["rejected", "reason", Record<"status" | "reason", never>] extends [Status, keyof Entry, Entry]
    ? [Reason] extends [Error | undefined]
      ? false
      : true
    : false
  : false;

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
  if (isError(reason)) return reason;
  const what = 'the result { status: "rejected", reason } was read as a rejection';
  return new Error(`${what}. If it is data, return it in a promise. Reason: ${errorText(reason)}`, {
    cause: reason,
  });
}

function toError(reason: unknown): Error {
  return isError(reason) ? reason : new Error(errorText(reason), { cause: reason });
}
