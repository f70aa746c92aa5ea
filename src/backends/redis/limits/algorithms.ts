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

local function edgeBefore(ends, edges)
  if not edges or ends > (edges[#edges] or 0) then return end
  for i = #edges, 1, -1 do
    if edges[i] < ends then return edges[i] end
  end
end

local function windowRules(endOf, periods)
  local function search(state, from, policy, most)
    local at, used, peak, ended = from, 0, 0, 3
    while ended <= #state and state[ended] <= from do ended = ended + 2 end
    for i = ended, #state, 2 do
      local start = edgeBefore(state[i], policy.edges) or state[i] - periods * policy.periodMs
      if start >= endOf(at, policy) then break end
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
    take = function(state, now, policy, cost, at) return addUsage(state, now, cost, endOf(at, policy)) end,
    free = function(state, now, policy) return policy.count - select(2, search(state, now, policy, huge)) end,
    size = function(state) return #state end,
    mark = function(_, policy, at) return {endOf(at, policy)} end,
    refund = function(state, now, _, refunds)
      local costs, rest = {}, {now, now}
      for _, refund in ipairs(refunds) do costs[refund[2]] = (costs[refund[2]] or 0) + refund[1] end
      for i = 3, #state, 2 do rest[i], rest[i + 1] = state[i], (state[i + 1] or 0) - (costs[state[i]] or 0) end
      return addUsage(rest, now, 0, now)
    end,
  }
end

local function sliceEnd(at, sliceMs) return (floor(at / sliceMs) + 1) * sliceMs end

local function windowEnd(at, policy)
  local edges = policy.edges or NONE
  for i = 1, #edges do
    if edges[i] > at then return edges[i] end
  end
  local last = edges[#edges] or 0
  return last + sliceEnd(at - last, policy.periodMs)
end
`;

const BOOKINGS_LUA = `
local function tokensIn(ms, policy) return ms * policy.count / policy.periodMs end
local function msFor(tokens, policy) return tokens * policy.periodMs / policy.count end
local function toleranceOf(policy) return ${bucket.STORED.tokens} + tokensIn(${bucket.STORED.ms}, policy) end

-- These run for each booking. A comparison is much faster than a call of "min" or "max".
local function takenAt(level, at, policy)
  local taken = level.taken - (at - level.at) * policy.count / policy.periodMs
  return taken > 0 and taken or 0
end
local function addUpTo(burst, a, b)
  local sum = a + b < burst and a + b or burst
  return sum > a and sum or a
end

local function plus(taken, booking, policy)
  local burst, cost = policy.burst, booking.cost
  local first = addUpTo(burst, taken, cost)
  if booking.times == 1 then return first end
  return max(addUpTo(burst, 0, cost), addUpTo(burst, first - tokensIn(booking.to - booking.from, policy), (booking.times - 1) * cost))
end

local function stepOf(series) return (series.to - series.from) / (series.times - 1) end
local function timeOf(series, number) return series.from + number * stepOf(series) end
local function partOf(series, first, ends)
  return {from = timeOf(series, first), to = timeOf(series, ends - 1), cost = series.cost, times = ends - first}
end

local function isolate(bookings, at)
  local i = #bookings
  while i > 0 and bookings[i].from > at do i = i - 1 end
  local series = bookings[i]
  if not series or series.times == 1 then return i end
  local number = at >= series.to and series.times - 1 or floor((at - series.from) / stepOf(series) + 0.5)
  if timeOf(series, number) > at then number = number - 1 end
  bookings[i] = partOf(series, number, number + 1)
  if number + 1 < series.times then table.insert(bookings, i + 1, partOf(series, number + 1, series.times)) end
  if number > 0 then table.insert(bookings, i, partOf(series, 0, number)) end
  return number > 0 and i + 1 or i
end

local function seriesOf(a, b)
  if a.cost ~= b.cost then return end
  local series = {from = a.from, to = b.to, cost = a.cost, times = a.times + b.times}
  local step = b.from - a.to
  return (a.times == 1 or stepOf(a) == step) and (b.times == 1 or stepOf(b) == step) and series
end

local function levelAfter(level, booking, policy)
  return {at = booking.to, taken = plus(takenAt(level, booking.from, policy), booking, policy)}
end

-- Like "levelAfter", but in place.
local function advance(level, booking, policy)
  level.at, level.taken = booking.to, plus(takenAt(level, booking.from, policy), booking, policy)
end

local function bucketAt(state, now, policy)
  local at = state[2] or 0
  local level, bookings = {at = at, taken = min(state[3] or 0, policy.burst + tokensIn((state[1] or 0) - at, policy))}, {}
  if #state < 5 then return level, bookings end
  for i = 5, #state, 4 do
    local times = state[i + 3] or 1
    bookings[(i - 1) / 4] = {from = state[i], to = state[i] + (state[i + 1] or 0), cost = state[i + 2] or 0, times = times > 1 and times or 1}
  end
  isolate(bookings, now)
  local later, count = {}, 0
  for i = 1, #bookings do
    local booking = bookings[i]
    if booking.to <= now then advance(level, booking, policy) else later[count + 1], count = booking, count + 1 end
  end
  return level, later
end

local function stateOf(old, now, policy, level, bookings, back)
  local state, at, last = {0, now, takenAt(level, now, policy), back}, 1, nil
  for i = 1, #bookings do
    advance(level, bookings[i], policy)
    local series = last and seriesOf(last, bookings[i])
    last, at = series or bookings[i], series and at or at + 4
    state[at], state[at + 1], state[at + 2], state[at + 3] = last.from, last.to - last.from, last.cost, last.times
  end
  state[1] = max(old[1] or 0, now + policy.periodMs, level.at + msFor(level.taken, policy))
  return state
end

local function neededAt(need, at, policy)
  return not need and 0 or at >= need.at and huge or max(0, need.taken - tokensIn(need.at - at, policy))
end
local function needOf(booking, later, policy)
  return {at = booking.from, taken = plus(neededAt(later, booking.to, policy), booking, policy)}
end
local function needsOf(bookings, policy)
  local needs = #bookings > 0 and {} or NONE
  for i = #bookings, 1, -1 do needs[i] = needOf(bookings[i], needs[i + 1], policy) end
  return needs
end

local function refilledAt(level, from, policy, cost)
  local start = max(from, level.at)
  if takenAt(level, start, policy) + cost - policy.burst < ${bucket.TOLERANCE} then return start end
  local ms = msFor(level.taken + cost - policy.burst, policy)
  local at = level.at + ms
  return max(start, at - level.at < ms and at * (1 + ${Number.EPSILON}) or at)
end

local function firstGapIn(series, before, policy, cost)
  local refill = tokensIn(stepOf(series), policy)
  local excess = levelAfter(before, partOf(series, 0, 1), policy).taken + cost + series.cost - refill - policy.burst - toleranceOf(policy)
  return excess > 0 and refill > series.cost and 1 + ceil(excess / (refill - series.cost)) or 1
end
`;

const BUCKET_LUA = `
local bucket = {}

-- Returns the level, the bookings and their needs. A long queue is costly to read, so its state caches them.
local function viewOf(state, now, policy)
  if #state < 5 then return (bucketAt(state, now, policy)), NONE, NONE end
  local name = struct.pack('dddd', now, policy.count, policy.periodMs, policy.burst)
  if not state[name] then
    local level, bookings = bucketAt(state, now, policy)
    state[name] = {level, bookings, needsOf(bookings, policy)}
  end
  return unpack(state[name])
end

local function fits(before, need, at, policy, cost)
  return not need or takenAt(before, at, policy) + cost + neededAt(need, at, policy) <= policy.burst + toleranceOf(policy)
end

local function between(before, need, from, policy, cost)
  local at = refilledAt(before, from, policy, cost)
  if not fits(before, need, at, policy, cost) then return end
  local even = refilledAt({at = before.at, taken = policy.burst}, from, policy, cost)
  return from < at and at < even and even - at < ${bucket.EVEN_MS} and fits(before, need, even, policy, cost) and even or at
end

function bucket.availableAt(state, from, policy, cost)
  local first, bookings, needs = viewOf(state, from, policy)
  if #bookings == 0 then return refilledAt(first, from, policy, cost) end
  local level, rate = {at = first.at, taken = first.taken}, policy.count / policy.periodMs
  local most = policy.burst * (1 + 1e-12) + 2 * toleranceOf(policy)
  for i = 1, #bookings do
    local booking, need = bookings[i], needs[i]
    local gap = booking.times > 1 and firstGapIn(booking, level, policy, cost) or 1
    -- A shortcut: most gaps refill too little, whenever the call runs.
    local mayFit = level.taken + cost + need.taken - (need.at - level.at) * rate <= most
    local at = mayFit and between(level, need, from, policy, cost) or gap < booking.times and between(
      levelAfter(level, partOf(booking, 0, gap), policy), needOf(partOf(booking, gap, booking.times), needs[i + 1], policy), from, policy, cost)
    if at then return at end
    advance(level, booking, policy)
  end
  return between(level, nil, from, policy, cost)
end

function bucket.take(state, now, policy, cost, at)
  local level, bookings = bucketAt(state, now, policy)
  if at <= now then
    level.at, level.taken = now, takenAt(level, now, policy) + cost
  else
    local i = isolate(bookings, at)
    local last = bookings[i]
    if last and last.to == at then
      last.cost = last.cost + cost
    else
      table.insert(bookings, i + 1, {from = at, to = at, cost = cost, times = 1})
    end
  end
  return stateOf(state, now, policy, level, bookings, state[4] or 0)
end

function bucket.free(state, now, policy)
  local level, _, needs = viewOf(state, now, policy)
  return policy.burst - takenAt(level, now, policy) - neededAt(needs[1], now, policy)
end

function bucket.size(state)
  local turns = 0
  for i = 8, #state, 4 do turns = turns + state[i] end
  return max(#state, turns * ${bucket.TURN_SIZE})
end

function bucket.mark(state, policy, at) return {at, takenAt(bucketAt(state, at, policy), at, policy), state[4] or 0} end

function bucket.refund(state, now, policy, refunds)
  local level, bookings = bucketAt(state, now, policy)
  local taken, back, ms = takenAt(level, now, policy), state[4] or 0, ${bucket.STORED.ms}
  for _, refund in ipairs(refunds) do
    local cost, at = refund[1], refund[2]
    local i = isolate(bookings, at)
    if i == 0 or bookings[i].to ~= at then i = isolate(bookings, at + ms) end
    local booking = bookings[i]
    if booking and at <= booking.to + ms then
      if booking.cost > cost then booking.cost = booking.cost - cost else table.remove(bookings, i) end
      back = back + cost
    elseif at <= now then
      local upTo = max(cost, (refund[3] or 0) - max(0, back - (refund[4] or 0))) - tokensIn(now - at, policy)
      local returned = max(0, min(upTo, cost, taken))
      taken, back = taken - returned, back + returned
    end
  end
  return stateOf(state, now, policy, {at = now, taken = taken}, bookings, back)
end
`;

export const ALGORITHMS_LUA: string = `
local min, max, floor, ceil, huge, NONE = math.min, math.max, math.floor, math.ceil, math.huge, {}
${WINDOWS_LUA}${BOOKINGS_LUA}${BUCKET_LUA}
local function rulesOf(algorithm)
  if algorithm == 'token-bucket' then return bucket end
  if algorithm == 'fixed-window' then return windowRules(windowEnd, 1) end
  if algorithm == 'sliding-log' then return windowRules(function(at, policy) return at + policy.periodMs end, 1) end
  return windowRules(function(at, policy) return sliceEnd(at + policy.periodMs, policy.periodMs / 16) end, 17 / 16)
end
`;
