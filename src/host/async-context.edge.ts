/** Replaces `async-context.ts` in the edge bundle. Not every such runtime has `AsyncLocalStorage`. */
import type { AsyncContext } from "../base/ports/async-context.ts";

export function hostContext<T>(): AsyncContext<T> | undefined {
  return undefined;
}
