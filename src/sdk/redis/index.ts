/** The entry point `quorate/redis`, which uses your Redis or Valkey as the backend. */
import type { Backend } from "../backend.ts";
import { redisBackend } from "./backend.ts";
import type { RedisOptions } from "./options.ts";

export type { Backend } from "../backend.ts";
export { guardedHash } from "./guarded-hash.ts";
export type { GuardedHash, GuardedHashOptions, RedisScripting } from "./guarded-hash.ts";
export type { RedisClient, RedisOptions } from "./options.ts";
export type { Owner } from "../../mechanisms/selection/guard/guard.ts";

/**
 * Returns a Redis backend for `connect`. Requires Redis 7 or Valkey, and the package `ioredis`.
 *
 * Guarantee: it follows from the server's settings. One server with `appendfsync always` is
 * linearizable and stores writes on disk. Where a crash or a failover can lose writes, the backend
 * is `best-effort`, and primitives throw GUARANTEE unless `connect` has `{ accept: "best-effort" }`.
 * Deadlines are measured by the server's clock and fired by connected clients.
 *
 * Throws INVALID for an invalid option, and CONFIG for a malformed URL. Both errors are definite.
 */
export function redis(options: RedisOptions): Backend {
  return redisBackend(options);
}
