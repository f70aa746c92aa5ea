/**
 * Generates load on Redis. The rate limit uses `rate-limiter-flexible`. The idempotency key is
 * written by hand, as in most applications.
 *
 * The client keeps its default settings. With `enableAutoPipelining`, it was no faster.
 */
import { Redis } from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { runOnce } from "../redis/set-nx.ts";
import { CALLS_PER_MINUTE, RESULT, someUser } from "../workload.ts";
import { closedLoop, parseJob } from "./closed-loop.ts";

const job = parseJob();
const redis = new Redis(job.port, job.host);

if (job.work === "limit") {
  const limiter = new RateLimiterRedis({
    storeClient: redis,
    points: CALLS_PER_MINUTE,
    duration: 60,
  });
  await closedLoop(job, () => limiter.consume(someUser()));
} else await closedLoop(job, () => runOnce(redis, () => RESULT));
redis.disconnect();
