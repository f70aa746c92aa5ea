/** The `AsyncContext` of Node. */
import { AsyncLocalStorage } from "node:async_hooks";
import type { AsyncContext } from "../base/ports/async-context.ts";

export function hostContext<T>(): AsyncContext<T> | undefined {
  return new AsyncLocalStorage<T>();
}
