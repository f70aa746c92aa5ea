/**
 * Reads the persistence, replication and eviction of a Redis server, and derives its guarantee.
 *
 * Invariants:
 * - I1 A setting that the server hides counts as unsafe.
 * - I2 The server is linearizable only if it has no risk: it flushes each write before it replies,
 *   nothing can replace it, and it evicts none of the store's keys.
 *
 * Source: the Redis manual, "Redis persistence", "Redis replication" and "Key eviction".
 */
import { RedisError, type RedisConnection, type RedisReply } from "../../base/ports/redis.ts";
import type { Guarantee, Shortfall } from "../../contract/guarantee.ts";

/** The fields of INFO and the values of `SETTINGS`. A hidden one is absent. */
export type ServerFacts = ReadonlyMap<string, string>;

/** One way in which the server can lose an acknowledged write. */
export interface Risk extends Shortfall {
  readonly topic: "persistence" | "replication" | "eviction";
}

/** INFO has everything else. Providers often hide CONFIG, but rarely INFO. */
const SETTINGS = ["appendonly", "appendfsync", "no-appendfsync-on-rewrite"];
const decoder = new TextDecoder();

/** Returns the text of a string reply, and "" for any other. */
export function textOf(reply: RedisReply | undefined): string {
  return reply instanceof Uint8Array ? decoder.decode(reply) : "";
}

/** Returns the items of an array reply, and none for any other. */
export function itemsOf(reply: RedisReply | undefined): readonly RedisReply[] {
  return Array.isArray(reply) ? (reply as readonly RedisReply[]) : [];
}

/** Cost: one round trip, or two without INFO. Rejects with a `RedisError` if the connection or its login fails. */
export async function readFacts(connection: RedisConnection, reuseMs = 0): Promise<ServerFacts> {
  const unlessHidden = (error: unknown): null => {
    if (error instanceof RedisError && /^(ERR|NOPERM)$/.test(error.code)) return null;
    throw error;
  };
  const [info, config] = await Promise.all([
    connection.send("INFO", [], reuseMs).catch(unlessHidden),
    connection.send("CONFIG", ["GET", ...SETTINGS], reuseMs).catch(unlessHidden),
  ]);
  const facts = new Map<string, string>();
  for (const [, name = "", value = ""] of textOf(info).matchAll(/^(\w+):(.*)$/gm))
    facts.set(name, value);
  // Every user may run HELLO.
  const hello = new Map(
    info ? [] : pairsOf(await connection.send("HELLO", [], reuseMs).catch(unlessHidden)),
  );
  if (hello.get("mode") === "cluster") facts.set("cluster_enabled", "1");
  if (hello.get("mode") === "sentinel") facts.set("sentinel_masters", "");
  if (hello.get("role") === "replica") facts.set("role", "slave");
  return new Map([...facts, ...pairsOf(config)]);
}

function pairsOf(reply: RedisReply): (readonly [name: string, value: string])[] {
  const words = itemsOf(reply).map(textOf);
  return words.flatMap((name, at) => (at % 2 === 0 ? [[name, words[at + 1] ?? ""] as const] : []));
}

export function risksOf(facts: ServerFacts, hasSentinel: boolean): readonly Risk[] {
  const risks = [persistenceRisk(facts), replicationRisk(facts, hasSentinel), evictionRisk(facts)];
  return risks.filter((risk) => risk !== undefined);
}

export function guaranteeOf(risks: readonly Risk[], facts: ServerFacts): Guarantee {
  const isSafe = risks.length === 0;
  const isKept = hasReplica(facts) && risks.every(({ topic }) => topic !== "eviction");
  return {
    consistency: isSafe ? "linearizable" : "best-effort",
    durability: isSafe ? "disk" : isKept ? "replica-async" : "process",
    time: "backend",
    fencing: "monotonic",
    watch: "resumable",
  };
}

/** Joins the risks. The result has a fix only if each of them has one. */
export function shortfallOf(risks: readonly Risk[]): Shortfall | undefined {
  if (risks.length === 0) return undefined;
  const fixes = risks.map(({ fix }) => fix);
  const reason = risks.map((risk) => risk.reason).join(", and ");
  return { reason, fix: fixes.includes(undefined) ? undefined : fixes.join(", and ") };
}

/**
 * Returns the policy if the server is known to evict the store's keys when it is full. These keys
 * have no expiry, so the `volatile-` policies leave them alone.
 */
export function evictingPolicy(facts: ServerFacts): string | undefined {
  const policy = facts.get("maxmemory_policy");
  const isHarmless =
    /^(noeviction$|volatile-)/.test(policy ?? "") || facts.get("maxmemory") === "0";
  return isHarmless ? undefined : policy;
}

function persistenceRisk(facts: ServerFacts): Risk | undefined {
  const risk = (why: string, fix?: string): Risk => ({
    topic: "persistence",
    reason: `a crash can lose writes (${why})`,
    fix,
  });
  // While Redis loads its log after a restart, INFO says that the log is off.
  const isLoadingLog = facts.get("loading") === "1" && facts.get("appendonly") !== "no";
  const appends = isLoadingLog ? "1" : facts.get("aof_enabled");
  const flushes = facts.get("appendfsync");
  if (appends === "0") return risk("appendonly is no", "set appendonly yes and appendfsync always");
  if (appends !== "1" || flushes === undefined) return risk("the server hides its persistence");
  if (flushes !== "always") return risk(`appendfsync is ${flushes}`, "set appendfsync always");
  if (facts.get("no-appendfsync-on-rewrite") === "no") return undefined;
  return risk("no-appendfsync-on-rewrite is on", "set no-appendfsync-on-rewrite no");
}

function replicationRisk(facts: ServerFacts, hasSentinel: boolean): Risk | undefined {
  const risk = (why: string): Risk => ({
    topic: "replication",
    reason: `a failover can lose writes (${why})`,
  });
  // Sentinel and a Cluster can also promote a replica that is not connected now.
  if (hasSentinel) return risk("Sentinel manages the server");
  if (facts.get("cluster_enabled") === "1") return risk("the server is part of a Cluster");
  if (!facts.has("connected_slaves")) return risk("the server hides its replicas");
  if (hasReplica(facts)) return risk("the server has a replica");
  if (/[^0]/.test(facts.get("master_replid2") ?? "")) return risk("the server was a replica");
  return undefined;
}

function evictionRisk(facts: ServerFacts): Risk | undefined {
  const policy = evictingPolicy(facts);
  const reason = (why: string): string => `a full server can evict keys (${why})`;
  if (!facts.has("maxmemory_policy"))
    return { topic: "eviction", reason: reason("it hides its maxmemory-policy") };
  if (policy === undefined) return undefined;
  const fix = "set maxmemory-policy noeviction";
  return { topic: "eviction", reason: reason(`maxmemory-policy is ${policy}`), fix };
}

/** A backup tool that downloads a snapshot is listed as a replica too, but is never online. */
function hasReplica(facts: ServerFacts): boolean {
  const listed = [...facts].filter(([name]) => /^slave\d+$/.test(name));
  if (listed.length === 0) return Number(facts.get("connected_slaves") ?? 0) > 0;
  return listed.some(([, value]) => value.includes("state=online"));
}
