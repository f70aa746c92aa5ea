/** The side of rate-limiter-flexible in the loads of a limit. */
import { RateLimiterRedis } from "rate-limiter-flexible";
import { connectToRedis } from "./ioredis.ts";
import { type Client, type Context, HOT_KEY, LIMIT } from "./product.ts";

export async function open(context: Context): Promise<Client> {
  const storeClient = await connectToRedis(context);
  const limiter = new RateLimiterRedis({ storeClient, points: LIMIT, duration: 3_600 });
  const client: Client = { call: (key) => limiter.consume(key), close: () => storeClient.quit() };
  if (context.load !== "hot-limit") return client;
  return {
    ...client,
    unfinished: async (operations) =>
      operations - ((await limiter.get(HOT_KEY))?.consumedPoints ?? 0),
  };
}
