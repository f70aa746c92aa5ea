/**
 * Repeats `algorithms.ts` and `token-bucket.ts` of the rate limit in Lua. Those files are the
 * definition, and explain each function. A test compares both, so keep the order of all arithmetic.
 */
import * as bucket from "../../../mechanisms/aggregation/limit/token-bucket.ts";

const WINDOWS_LUA = `
local function addUsage(state, now, cost, ends)
  local result = {now, now}
  for i = 3, #state, 2 do
    local at, used = state[i], state[i + 1] or 0
    if at >= ends then
      if at == ends then used = used + cost elseif ends > now and cost > 0 then append(result, ends, cost) end
      cost = 0
    end
    if at > now and used > 0 then append(result, at, used) end
  end
  if ends > now and cost > 0 then append(result, ends, cost) end
  result[1] = result[#result - 1]
  return result
end

local function windowRules(endOf, periods)
  local function search(state, from, policy, most)
    local at, used, peak, ended = from, 0, 0, 3
    while ended <= #state and state[ended] <= from do ended = ended + 2 end
    for i = ended, #state, 2 do
      local start = state[i] - periods * policy.periodMs
      if start >= endOf(at, policy.periodMs) then break end
      used = used + (state[i + 1] or 0)
      while ended <= i and not (state[ended] > start and used <= most) do
        if state[ended] > start then at = state[ended] end
        used, ended = used - (state[ended + 1] or 0), ended + 2
      end
      if used > peak then peak = used end
    end
    return at, peak
  end
  return {
    availableAt = function(state, from, policy, cost) return (search(state, from, policy, policy.count - cost)) end,
    take = function(state, now, policy, cost, at) return addUsage(state, now, cost, endOf(at, policy.periodMs)) end,
    free = function(state, now, policy) return policy.count - select(2, search(state, now, policy, huge)) end,
    mark = function(_, _, policy, _, at) return {endOf(at, policy.periodMs)} end,
    refund = function(state, now, _, cost, ends) return addUsage(state, now, -cost, ends) end,
  }
end

local function sliceEnd(at, sliceMs) return (floor(at / sliceMs) + 1) * sliceMs end
`;

const LEVELS_LUA = `
local function tokensIn(ms, policy) return ms * policy.count / policy.periodMs end
local function msFor(tokens, policy) return tokens * policy.periodMs / policy.count end

-- These run for each booking. A comparison is much faster than a call of "min" or "max".
local function takenAt(level, at, policy)
  local taken = level.tokens - (at - level.at) * policy.count / policy.periodMs
  return taken > 0 and taken or 0
end
local function plus(taken, cost, policy)
  local sum = taken + cost < policy.burst and taken + cost or policy.burst
  return sum > taken and sum or taken
end

local function levelAfter(level, booking, policy)
  return {at = booking.at, tokens = plus(takenAt(level, booking.at, policy), booking.tokens, policy)}
end

local function levelAfterSeries(level, state, policy)
  for i = 5, #state, 4 do
    local from, ms, cost, times = state[i], state[i + 1], state[i + 2] or 0, state[i + 3] or 1
    local start = levelAfter(level, {at = from, tokens = cost}, policy)
    local ends = plus(start.tokens - tokensIn(ms, policy), (times - 1) * cost, policy)
    level = {at = from + ms, tokens = max(plus(0, cost, policy), ends)}
  end
  return level
end

-- Returns the level and the bookings.
local function bucketAt(state, now, policy)
  local hasLevelTime = #state % 2 == 1
  local at = state[hasLevelTime and 5 or 2] or 0
  local level = {at = at, tokens = min(state[3] or 0, policy.burst + tokensIn((state[1] or 0) - at, policy))}
  if not hasLevelTime then return levelAfterSeries(level, state, policy), NONE end
  local bookings, count = {}, 0
  for i = 6, #state, 2 do
    local booking = {at = state[i], tokens = state[i + 1]}
    if booking.at <= now then level = levelAfter(level, booking, policy) else bookings[count + 1], count = booking, count + 1 end
  end
  return level, bookings
end

local function stateOf(old, now, policy, level, refunded, bookings)
  local at = max(now, level.at)
  local state = {0, now, takenAt(level, at, policy), refunded}
  if at > now or #bookings > 0 then state[5] = at end
  for i = 1, #bookings do
    level = levelAfter(level, bookings[i], policy)
    state[4 + 2 * i] = bookings[i].at
    state[5 + 2 * i] = bookings[i].tokens
  end
  state[1] = max(old[1] or 0, now + min(${bucket.KEEP_MS}, policy.periodMs), level.at + msFor(level.tokens, policy))
  return state
end

local function neededAt(need, at, policy)
  return not need and 0 or at >= need.at and huge or max(0, need.tokens - tokensIn(need.at - at, policy))
end

local function needsOf(bookings, policy)
  local needs = #bookings > 0 and {} or NONE
  for i = #bookings, 1, -1 do
    local at = bookings[i].at
    needs[i] = {at = at, tokens = plus(neededAt(needs[i + 1], at, policy), bookings[i].tokens, policy)}
  end
  return needs
end

local function refilledAt(level, from, policy, cost)
  local start = max(from, level.at)
  if takenAt(level, start, policy) + cost - policy.burst < ${bucket.TOLERANCE} then return start end
  local ms = msFor(level.tokens + cost - policy.burst, policy)
  local at = level.at + ms
  return max(start, at - level.at < ms and at * (1 + ${Number.EPSILON}) or at)
end

local function movesLevel(level, bookings, now, policy, cost, at)
  return (#bookings == 0 or at < bookings[1].at) and at <= refilledAt(level, now, policy, cost)
end

local function changeBooking(bookings, at, tokens)
  local changed = {}
  for _, booking in ipairs(bookings) do
    if booking.at < at then changed[#changed + 1] = booking elseif booking.at == at then tokens = tokens + booking.tokens end
  end
  if tokens > 0 then changed[#changed + 1] = {at = at, tokens = tokens} end
  for _, booking in ipairs(bookings) do
    if booking.at > at then changed[#changed + 1] = booking end
  end
  return changed
end
`;

const BUCKET_LUA = `
local bucket = {}

-- Returns the level, the bookings and their needs. Many bookings are costly to read, so their state caches them.
local function viewOf(state, now, policy)
  if #state < 6 then return (bucketAt(state, now, policy)), NONE, NONE end
  local name = struct.pack('dddd', now, policy.count, policy.periodMs, policy.burst)
  if not state[name] then
    local level, bookings = bucketAt(state, now, policy)
    state[name] = {level, bookings, needsOf(bookings, policy)}
  end
  return unpack(state[name])
end

function bucket.availableAt(state, from, policy, cost)
  local level, bookings, needs = viewOf(state, from, policy)
  local most = policy.burst + ${bucket.SLOT_TOLERANCE.tokens} + tokensIn(${bucket.SLOT_TOLERANCE.ms}, policy)
  for i = 1, #bookings do
    local at = refilledAt(level, from, policy, cost)
    if takenAt(level, at, policy) + cost + neededAt(needs[i], at, policy) <= most then return at end
    level = levelAfter(level, bookings[i], policy)
  end
  return refilledAt(level, from, policy, cost)
end

function bucket.take(state, now, policy, cost, at)
  local level, bookings = viewOf(state, now, policy)
  if movesLevel(level, bookings, now, policy, cost, at) then
    level = {at = at, tokens = takenAt(level, at, policy) + cost}
  else
    bookings = changeBooking(bookings, at, cost)
  end
  return stateOf(state, now, policy, level, state[4] or 0, bookings)
end

function bucket.free(state, now, policy)
  local level, _, needs = viewOf(state, now, policy)
  return level.at > now and 0 or policy.burst - takenAt(level, now, policy) - neededAt(needs[1], now, policy)
end

function bucket.mark(state, now, policy, cost, at)
  local level = viewOf(state, at, policy)
  local mark = {at, takenAt(level, at, policy) + cost, state[4] or 0}
  local levelNow, bookings = viewOf(state, now, policy)
  if at > now and movesLevel(levelNow, bookings, now, policy, cost, at) then append(mark, level.at, level.tokens) end
  return mark
end

function bucket.refund(state, now, policy, cost, at, after, refundedThen, earlierAt, earlierTokens)
  local level, bookings = viewOf(state, now, policy)
  local refunded, returned = state[4] or 0, 0
  if at > now and not earlierAt then
    bookings = changeBooking(bookings, at, -cost)
    returned = cost
  elseif at > now and level.at == at and level.tokens == after then
    level = {at = earlierAt, tokens = earlierTokens or 0}
    returned = cost
  elseif at <= now and level.at <= now then
    local upTo = max(cost, (after or 0) - max(0, refunded - (refundedThen or 0))) - tokensIn(now - at, policy)
    local taken = takenAt(level, now, policy)
    returned = max(0, min(upTo, cost, taken))
    level = {at = now, tokens = taken - returned}
  end
  return stateOf(state, now, policy, level, refunded + returned, bookings)
end
`;

export const ALGORITHMS_LUA: string = `
local min, max, floor, ceil, huge, NONE = math.min, math.max, math.floor, math.ceil, math.huge, {}
${WINDOWS_LUA}${LEVELS_LUA}${BUCKET_LUA}
local function rulesOf(algorithm)
  if algorithm == 'token-bucket' then return bucket end
  if algorithm == 'fixed-window' then return windowRules(sliceEnd, 1) end
  if algorithm == 'sliding-log' then return windowRules(function(at, periodMs) return at + periodMs end, 1) end
  return windowRules(function(at, periodMs) return sliceEnd(at + periodMs, periodMs / 16) end, 17 / 16)
end
`;
