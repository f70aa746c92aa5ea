/** The public types of `q.semaphore`. */
export type { SemaphoreHandle, SemaphoreOptions, Weighted } from "./semaphore.ts";
