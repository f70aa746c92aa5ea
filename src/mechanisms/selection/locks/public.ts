/** The public types of `q.locks`. */
export type { LocksHandle, LocksOptions } from "./locks.ts";
