/**
 * Protects a Redis hash with a fencing token. The lock may be on any backend.
 *
 * Invariants:
 * - I1 The script that reads or writes the hash also compares and stores the token and holder.
 * - I2 The script checks before its first write, because Redis does not undo a failed script.
 */
import { fail } from "../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../contract/call-options.ts";
import { ownerOf, staleToken, type Owner } from "../../mechanisms/selection/guard/guard.ts";

/** The subset of an `ioredis` client that a guard uses. */
export interface RedisScripting {
  eval(script: string, keyCount: number, args: string[]): Promise<unknown>;
}

export interface GuardedHashOptions {
  /** The key of the hash. The client's `keyPrefix` applies. A missing hash is created. */
  readonly key: string;
  readonly owner: Owner;
}

/**
 * A hash protected by a fencing token, which it stores in the fields `fence_token` and
 * `fence_holder`. Both methods return the other fields. They can throw STALE_TOKEN (definite), or an
 * error of your client. Cost: one round trip.
 */
export interface GuardedHash {
  /** Stores the owner's token. From then on, earlier holders are refused. */
  claim(): Promise<Record<string, string>>;
  /** Sets these fields. A field that is `null` is deleted. */
  update(fields: Readonly<Record<string, string | number | null>>): Promise<Record<string, string>>;
}

/** Tokens are below 2^53, so Lua compares them exactly. It would round them if it printed them. */
const SCRIPT = `local last = redis.call('HMGET', KEYS[1], 'fence_token', 'fence_holder')
local token, highest = tonumber(ARGV[1]), tonumber(last[1] or -1)
if token < highest or token == highest and ARGV[2] ~= last[2] then return { 'stale', last } end
redis.call('HSET', KEYS[1], 'fence_token', ARGV[1], 'fence_holder', ARGV[2])
for at = 3, #ARGV, 3 do
  if ARGV[at] == 'set' then redis.call('HSET', KEYS[1], ARGV[at + 1], ARGV[at + 2])
  else redis.call('HDEL', KEYS[1], ARGV[at + 1]) end
end
return { 'ok', redis.call('HGETALL', KEYS[1]) }`;

const RESERVED = /^fence_(token|holder)$/;

/** Returns a handle for a hash that refuses stale holders. Does no I/O. */
export function guardedHash(client: RedisScripting, options: GuardedHashOptions): GuardedHash {
  requireKnownOptions("guarded hash", options, { key: true, owner: true });
  const { key, owner } = options ?? {};
  const object = `hash ${key}`;
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object, what, remedy });
  if (typeof key !== "string" || key === "") throw invalid("has no key", "Give a string.");
  if (typeof client?.eval !== "function") throw invalid("has no client", "Give one of ioredis.");
  const { token, holder } = ownerOf(object, owner);
  const update: GuardedHash["update"] = async (fields) => {
    const changes = Object.entries(fields).flatMap(([name, value]) => {
      if (RESERVED.test(name)) throw invalid(`cannot set ${name}`, "Use another field.");
      if (value === null) return ["delete", name, ""];
      if (typeof value === "string" || Number.isFinite(value)) return ["set", name, `${value}`];
      throw invalid(`${name} is ${formatValue(value)}`, "Give a string, a number or null.");
    });
    const reply = await client.eval(SCRIPT, 1, [key, `${token}`, holder, ...changes]);
    const [verdict, words] = reply as [string, readonly string[]];
    if (verdict === "stale")
      throw staleToken(object, token, holder, { token: Number(words[0]), holder: words[1] ?? "" });
    const pairs = words.flatMap((name, at) =>
      at % 2 === 0 && !RESERVED.test(name) ? [[name, words[at + 1] ?? ""] as const] : [],
    );
    return Object.fromEntries(pairs);
  };
  return { claim: () => update({}), update };
}
