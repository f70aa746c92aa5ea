/** Checks whether a Redis server is fit to be the backend. The checks change nothing. */
import { checkStore } from "../../backends/redis/connection.ts";
import { failureOf, isCancelled } from "../../backends/redis/errors.ts";
import { RedisError } from "../../base/ports/redis.ts";
import { queryAfter } from "../../base/url-query.ts";
import { hostClock } from "../../host/clock.ts";
import {
  evictingPolicy,
  guaranteeOf,
  itemsOf,
  risksOf,
  textOf,
  type Risk,
  type ServerFacts,
} from "../../sdk/redis/inspection.ts";
import type { Primary } from "../../sdk/redis/locator.ts";
import type { RedisTarget } from "../../sdk/redis/options.ts";
import { formatSize } from "../commands/status.ts";
import { pass, type Check } from "./check.ts";

/** The check warns if two clocks differ by more than this. */
const CLOCK_SECONDS_MAX = 2;
/** The check warns if the server uses more than this share of `maxmemory`. */
const MEMORY_SHARE_MAX = 0.8;

export async function redisChecks(primary: Primary, target: RedisTarget): Promise<Check[]> {
  const { facts } = primary;
  const risks = risksOf(facts, target.route.sentinel !== undefined);
  const ofRisk = (name: Risk["topic"], found: string, isRefused = false): Check => {
    const risk = risks.find(({ topic }) => topic === name);
    if (risk === undefined) return pass(name, found);
    const fix = risk.fix ?? "guard your resources with fencing tokens, in another database";
    const remedy = `To be safe, ${fix}.`;
    return { name, verdict: isRefused ? "fail" : "warn", found: risk.reason, remedy };
  };
  const policy = evictingPolicy(facts);
  const isRefused = policy !== undefined && policy !== target.acceptEviction;
  return [
    checkVersion(facts),
    ofRisk("persistence", "each write is flushed before its reply"),
    ofRisk("replication", "no replica"),
    ofRisk("eviction", "never evicts the store's keys", isRefused),
    checkMemory(facts),
    await checkScripts(primary, target),
    await checkKeys(primary, target),
    checkGuarantee(risks, facts, target),
  ];
}

function checkVersion(facts: ServerFacts): Check {
  const [redis = "hidden", valkey] = [facts.get("redis_version"), facts.get("valkey_version")];
  const found = valkey === undefined ? `Redis ${redis}` : `Valkey ${valkey}`;
  if (Number.parseInt(redis, 10) >= 7) return pass("version", found);
  const remedy = "Use Redis 7 or later, or Valkey, with a user that may run INFO.";
  return { name: "version", verdict: "fail", found, remedy };
}

function checkMemory(facts: ServerFacts): Check {
  const [used = 0, limit = 0] = ["used_memory", "maxmemory"].map((name) => +(facts.get(name) ?? 0));
  const found = `${formatSize(used)}${limit === 0 ? ", no limit" : ` of ${formatSize(limit)}`}`;
  if (limit === 0 || used <= MEMORY_SHARE_MAX * limit) return pass("memory", found);
  const remedy = "Raise maxmemory, or delete data. A full server refuses writes with QUOTA.";
  return { name: "memory", verdict: "warn", found, remedy };
}

/** Reads the server's clock in a script that names a key of the store, as each call does. */
async function checkScripts({ connection }: Primary, { prefix }: RedisTarget): Promise<Check> {
  const before = hostClock.wallMs();
  try {
    const reply = await connection.send("EVAL", ["return redis.call('TIME')", 1, prefix]);
    const time = 1_000 * Number(textOf(itemsOf(reply)[0]));
    const seconds = Math.floor(Math.max(0, before - time, time - hostClock.wallMs()) / 1_000);
    const found = `differs from this machine's by ${seconds} s`;
    if (seconds <= CLOCK_SECONDS_MAX) return pass("clock", found);
    const remedy =
      "Synchronize the clocks of all servers. Deadlines depend on them, and so do tokens after a failover.";
    return { name: "clock", verdict: "warn", found, remedy };
  } catch (error) {
    if (!(error instanceof RedisError) || error.fate !== "refused") throw error;
    const remedy = `Let this user run scripts on the keys and channels that begin with ${prefix}`;
    return { name: "scripts", verdict: "fail", found: error.message, remedy };
  }
}

async function checkKeys({ connection }: Primary, { prefix, label }: RedisTarget): Promise<Check> {
  try {
    await checkStore(connection, prefix);
    return pass("store", `${prefix}* is complete`);
  } catch (error) {
    if (!(error instanceof RedisError) || error.fate !== "refused") throw error;
    if (error.code === "NOSTORE") return pass("store", `${prefix}* does not exist yet`);
    const { what, remedy } = failureOf(error, label, "definite");
    if (!isCancelled(error))
      return { name: "store", verdict: "fail", found: `${prefix}* ${what}`, remedy };
    const waiting = "Calls wait until Redis accepts writes again. Check its log.";
    return { name: "store", verdict: "fail", found: error.message, remedy: waiting };
  }
}

function checkGuarantee(risks: readonly Risk[], facts: ServerFacts, target: RedisTarget): Check {
  const { consistency, durability } = guaranteeOf(risks, facts);
  const found = `${consistency}, durability ${durability}`;
  if (risks.length === 0 || target.accept === consistency) return pass("guarantee", found);
  const query = queryAfter(target.label, `accept=${consistency}`);
  const remedy = `Primitives are refused until you add ${query} to the URL, or connect with { accept: "${consistency}" }.`;
  return { name: "guarantee", verdict: "warn", found, remedy };
}
