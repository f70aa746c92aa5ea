/** The connection of the peers that take an `ioredis` client. */
import { Redis } from "ioredis";
import type { Context } from "./product.ts";

/** Pipelining raises the rate and delays a single command, so it is on only at full load. */
export async function connectToRedis({ url, pace, fail }: Context): Promise<Redis> {
  const redis = new Redis(url, { enableAutoPipelining: pace === "full" }).on("error", fail);
  await redis.ping();
  return redis;
}
