/** The public types of `q.lock`. */
export type { LockClaim, LockHandle, LockOptions, RevokeOptions, Revoked } from "./lock.ts";
