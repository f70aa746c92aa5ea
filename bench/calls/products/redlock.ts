/**
 * The side of redlock in the loads of a lock. Its lock has no fencing token and no queue. A waiter sleeps
 * and tries again, so the caller that has just released a hot lock usually gets it again.
 */
import Redlock from "redlock";
import { connectToRedis } from "./ioredis.ts";
import type { Client, Context } from "./product.ts";

const TTL_MS = 10_000;
/** With the default delay of 200 ms, a hot lock would have one caller, and all others would sleep. */
const RETRIES = { retryCount: -1, retryDelay: 5, retryJitter: 5 };

export async function open(context: Context): Promise<Client> {
  const redis = await connectToRedis(context);
  const redlock = new Redlock([redis], RETRIES);
  return {
    call: async (key) => {
      const lock = await redlock.acquire([key], TTL_MS);
      context.hold();
      await lock.release();
    },
    close: () => redis.quit(),
  };
}
