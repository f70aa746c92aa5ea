/**
 * The start of the script: the keys of a store, its `meta` record, the time and small helpers.
 *
 * Invariants:
 * - I1 The script names only the keys in KEYS. They share one hash tag, and none has a TTL.
 * - I2 Each of the `LASTING` keys exists as long as the store does, because it has an entry with an
 *   empty name. A missing key therefore shows that data was flushed or evicted.
 * - I3 The store's time never goes back. If the server's clock does, the time runs on from where it
 *   was, and 5 % slow until the clock has caught up.
 *
 * Three traps of Lua in Redis shape this code. `..` and `cjson` round numbers to 14 digits. `<` on
 * strings follows the server's locale. `unpack` fails near 8,000 values.
 */
import { CLOCK_STEP_MS } from "../../commands/store-time.ts";

/** The version of the keys below. A client upgrades an earlier one, and refuses a later one. */
export const LAYOUT = 2;

const LASTING = [
  "meta", // hash: the fields of `META`
  "rows", // hash: key → "created modified version lease value"
  "index", // sorted set: the keys, in byte order
  "history", // stream: the changes of each commit, under its last revision
  "leases", // hash: id → TTL
  "expiry", // sorted set: lease ids by the time at which they end
  "owned", // sorted set: "lease key", in byte order
  "replies", // hash: caller → "sequence answer" of its latest message
  "callers", // sorted set: the callers in `replies` by time
];
/** The names of a store's keys, after its prefix. */
export const KEY_NAMES: readonly string[] = [
  ...LASTING,
  "posts", // hash: caller → sequence, and "caller+" → calls
  "heads", // hash: key → its row without the value, for large rows only
  "urgency", // sorted set: the callers in `posts` by the time at which their post expires
  "waiters", // sorted set: the clients that wait for the commit lock, by arrival
  "sweeps", // sorted set: the keys of rate limits by the time at which they may have expired
];

/** The fields of `meta`. A missing one is empty or 0. */
const META = {
  texts: [
    "id",
    "lineage",
    "skips",
    "lock",
    "executor",
    "executorName",
    "movePhase",
    "moveId",
    "moveOther",
  ],
  numbers: [
    "layout",
    "dataFormat", // 0 until the rows of an earlier layout have been upgraded
    "tokenBase",
    "head", // the current revision
    "compacted",
    "skipped", // the revision at which the latest skip has ended
    "started", // the time at which the server last changed
    "tidied",
    "sweepAt",
    "time", // the time at which `meta` was last written
    "lead", // of the store's time over the server's clock, at `leadSince`
    "leadSince",
    "bytes",
    ...["reserveFrom1", "reserveFrom2", "reserveFrom3"], // `bytes` at the start of each reserve
    "historyBytes",
    "lockUntil",
    "renewed", // the time at which the executor last renewed its term
    "lagMs",
    "slowness",
  ],
};

export const STATE_LUA: string = `
local ${KEY_NAMES.map((name) => name.toUpperCase()).join(", ")} = unpack(KEYS)
local LASTING = ${LASTING.length}
local call, byte, sub, match = redis.call, string.byte, string.sub, string.match
local request = cjson.decode(ARGV[1])
local caller = request.caller

local function given(value) if value ~= cjson.null then return value end end
local function digits(number) return string.format('%d', number) end

-- Sends a command with any number of arguments, which may come in pairs.
local function callWith(command, key, list)
  for from = 1, #list, 1000 do call(command, key, unpack(list, from, math.min(from + 999, #list))) end
end

local function append(list, first, second)
  local size = #list
  list[size + 1], list[size + 2] = first, second
end

local meta, unsaved = {}, {}
do
  local names = {${[...META.texts, ...META.numbers].map((name) => `'${name}'`).join(", ")}}
  for i, value in ipairs(call('HMGET', META, unpack(names))) do
    meta[names[i]] = i <= ${META.texts.length} and (value or '') or tonumber(value) or 0
  end
end
local function set(name, value)
  if meta[name] ~= value then meta[name], unsaved[name] = value, true end
end

local now
do
  local time = call('TIME')
  local wall = time[1] * 1000 + math.floor(time[2] / 1000)
  now = wall + math.max(0, meta.lead - math.floor(math.max(0, wall - meta.leadSince) / 20))
  local earliest = math.max(request.earliest, meta.time)
  if earliest > now + ${CLOCK_STEP_MS} then
    set('lead', earliest - wall)
    set('leadSince', wall)
    now = earliest
  end
  now = math.max(now, meta.time)
end

local function saveMeta()
  if not next(unsaved) then return end
  local fields = {'time', now}
  for name in pairs(unsaved) do append(fields, name, meta[name]) end
  callWith('HSET', META, fields)
end

-- Notifications are hints, so a user that may not publish still works.
local function notify(channel, payload)
  redis.pcall('SPUBLISH', sub(META, 1, -5) .. meta.id .. ':' .. channel, payload)
end

-- Compares two strings in byte order. The bytes before position "at" must be equal.
local function precedes(a, b, at)
  for i = at, math.min(#a, #b) do
    local x, y = byte(a, i), byte(b, i)
    if x ~= y then return x < y end
  end
  return #a < #b
end

-- Returns a test for the keys in [low, high). Without "high", the range has no end.
local function within(low, high)
  local shared = 0
  while high and shared < #low and byte(low, shared + 1) == byte(high, shared + 1) do shared = shared + 1 end
  local prefix = sub(low, 1, shared)
  return function(key)
    return sub(key, 1, shared) == prefix and not precedes(key, low, shared + 1)
      and (not high or precedes(key, high, shared + 1))
  end
end

local operations = {}
`;
