/**
 * The part of the script that evaluates the conditions of a command, and decides whether it may run.
 *
 * Invariants:
 * - I1 Nothing here writes. Redis does not undo a failed script, so all checks come first.
 * - I2 A command that passes visits at most `SCANNED_MAX` keys of ranges.
 * - I3 A revision that was lost in a restart or failover counts as compacted.
 */
import type { Purpose } from "../../../contract/quota-tx.ts";
import { DELETED_MAX } from "../../commands/dialect.ts";

export const SCANNED_MAX: number = DELETED_MAX;
/** The reasons to refuse a command, apart from the preconditions that it lists. */
export const TOO_MANY_KEYS = -1;
export const NO_ROOM = -2;

/**
 * The bytes that each purpose may add to a full Redis, in the order in which the reserves run out.
 * Each reserve is measured from the last commit at which the previous reserve still had room. A
 * commit that overshoots one reserve therefore does not shrink the next.
 */
const RESERVE_BYTES = { work: 12 << 20, locks: 4 << 20, deadlines: 2 << 20 };
/** The rank of each purpose. A purpose may add data if its rank is at least `reserve` in Lua. */
export const RESERVES: Readonly<Record<Purpose, number>> = {
  data: 0,
  work: 1,
  locks: 2,
  deadlines: 3,
};

export const RESERVE_LUA: string = `
-- Returns the number of the first reserve that has room, or a higher one if none has.
local function openReserve()
  for i, bytes in ipairs({${Object.values(RESERVE_BYTES).join(", ")}}) do
    if meta.bytes < meta['reserveFrom' .. i] + bytes then return i end
  end
  return ${RESERVES.deadlines} + 1
end
local reserve = request.isFull and openReserve() or ${RESERVES.data}

local function noteGrowth()
  if reserve < ${RESERVES.deadlines} then set('reserveFrom' .. reserve + 1, meta.bytes) end
end
`;

export const CHECKS_LUA: string = `
local function sign(a, b) return a < b and -1 or a > b and 1 or 0 end

-- Lease ids need 64 bits, so they are compared as decimal text.
local function compareIds(a, b)
  if a == b then return 0 end
  local isNegative = byte(a) == 45
  if isNegative ~= (byte(b) == 45) then return isNegative and -1 or 1 end
  return (#a < #b or (#a == #b and precedes(a, b, 1))) ~= isNegative and -1 or 1
end

local function satisfies(row, target, signs, value)
  local created, modified, version, lease, at = parse(row or '0 0 0 0 ')
  local result
  if target == 'value' then
    if not row then return false end
    local stored = sub(row, at)
    -- Equality needs no loop over the bytes.
    if signs[1] == 0 or #signs == 2 then return (stored == value) == (signs[1] == 0) end
    result = stored == value and 0 or precedes(stored, value, 1) and -1 or 1
  elseif target == 'lease' then result = compareIds(lease, value)
  else result = sign(target == 'mod' and modified or target == 'create' and created or version, tonumber(value)) end
  return result == signs[1] or result == signs[2]
end

-- Returns 1 or 0 for each group of conditions, and the number of keys that it has visited.
local function decide(groups)
  local held, visited = {}, 0
  for g, group in ipairs(groups) do
    held[g] = 1
    for _, condition in ipairs(group) do
      local low, high, target, signs, value = unpack(condition)
      local keys = high == low .. '\\0' and {low} or listKeys(low, given(high), ${SCANNED_MAX} + 1)
      visited = visited + #keys
      if visited > ${SCANNED_MAX} then return held, visited end
      local current = rows
      if #keys > 1 and target ~= 'value' then current = fetchHeads(keys) else fetch(keys) end
      for i = 1, math.max(1, #keys) do
        if not satisfies(keys[i] and current[keys[i]], target, signs, value) then held[g] = 0 end
      end
      if held[g] == 0 then break end
    end
  end
  return held, visited
end

local function applies(item, held)
  for group, wanted in pairs(item.when) do
    if (held[group + 1] == 1) ~= wanted then return false end
  end
  return true
end

-- Returns the oldest revision that can replace "at". A watch needs the state before "at".
local function oldestFor(at, isWatch)
  if at >= meta.compacted and at < meta.skipped then
    local last, first, _, packed = entriesAfter(at)()
    if packed == '' and first <= (isWatch and at - 1 or at) then return last end
  end
  return meta.compacted
end

local function isMet(need, command)
  if need.is == 'lease' then return call('HEXISTS', LEASES, need.id) == 1 end
  if need.is == 'no lease' then return not call('ZSCORE', EXPIRY, need.id) end
  if need.is == 'key' then return rowOf(need.key) end
  -- The bound on all ranges of a command has covered this.
  if need.is == 'few keys' then return true end
  local at = tonumber(need.at)
  local oldest = oldestFor(at, command.steps[1]['do'] == 'changes')
  return at >= oldest and at <= meta.head, oldest
end

local function sizeOf(key)
  local row = rowOf(key)
  return row and #key + #row - #withoutValue(row) or 0
end

-- Returns the bytes that a step adds to a full Redis. Leases and their keys may use the reserve of locks.
local function growth(step)
  local hasReserve = reserve <= ${RESERVES.locks}
  local bytes = step['do'] == 'grant' and not hasReserve and 1 or 0
  local cleared = step['do'] == 'clear' and listKeys(step.key, given(step['end']), -1) or {}
  fetch(cleared)
  for _, key in ipairs(cleared) do bytes = bytes - sizeOf(key) end
  for _, write in ipairs(step.writes or {}) do
    local verb, key, _, value, lease = unpack(write)
    if verb == 'delete' then
      bytes = bytes - sizeOf(key)
    elseif given(value) and not (hasReserve and (given(lease) or '0') ~= '0') then
      bytes = bytes + #key + #value - sizeOf(key)
    end
  end
  return bytes
end

-- Returns the position of the precondition that fails, or another reason to refuse the command.
local function refusal(command, held, visited)
  for _, step in ipairs(command.steps) do
    if (step['do'] == 'scan' or step['do'] == 'clear') and not step.paged and applies(step, held) then
      local most = step.order ~= 'age' and step.limit or math.huge
      visited = visited + math.min(most, countKeys(step.key, given(step['end'])))
    end
  end
  if visited > ${SCANNED_MAX} then return ${TOO_MANY_KEYS} end
  for i, need in ipairs(command.needs) do
    if applies(need, held) then
      local met, oldest = isMet(need, command)
      if not met then return i - 1, oldest end
    end
  end
  local bytes = 0
  for _, step in ipairs(request.isFull and command.steps or {}) do
    if applies(step, held) then bytes = bytes + growth(step) end
  end
  if bytes > 0 then return ${NO_ROOM} end
end
`;
