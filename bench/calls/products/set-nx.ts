/** An idempotency key on Redis, written by hand as in most applications. */
import { KEEP_MS } from "../../workload.ts";
import { connectToRedis } from "./ioredis.ts";
import type { Client, Context } from "./product.ts";

export async function open(context: Context): Promise<Client> {
  const redis = await connectToRedis(context);
  return {
    call: async (key) => {
      const claimed = await redis.set(key, "claimed", "PX", KEEP_MS, "NX");
      if (claimed !== null) await redis.set(key, JSON.stringify(context.perform()), "PX", KEEP_MS);
    },
    unfinished: async (operations) => operations - (await redis.dbsize()),
    close: () => redis.quit(),
  };
}
