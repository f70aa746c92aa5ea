/** The public types of `q.rwlock`. */
export type { RwLockClaim, RwLockHandle, RwLockOptions } from "./rwlock.ts";
