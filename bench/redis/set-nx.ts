/** An idempotency key on Redis, written by hand as in most applications. */
import { randomUUID } from "node:crypto";
import { Redis } from "ioredis";
import type { Load, LoadContext } from "../postgres/load.ts";
import { KEEP_MS } from "../workload.ts";

export async function runOnce(redis: Redis, perform: () => unknown): Promise<void> {
  const key = `once:${randomUUID()}`;
  const isMine = await redis.set(key, "claimed", "PX", KEEP_MS, "NX");
  if (isMine !== null) await redis.set(key, JSON.stringify(perform()), "PX", KEEP_MS);
}

export async function open({ url, perform, fail }: LoadContext): Promise<Load> {
  const redis = new Redis(url).on("error", fail);
  await redis.ping();
  return { call: () => runOnce(redis, perform), close: async () => void (await redis.quit()) };
}
