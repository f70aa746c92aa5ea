/**
 * The script of rate limits. It repeats the procedure `take` and its `admission.ts`, so that a limit
 * needs neither the executor nor the commit lock.
 *
 * Invariants:
 * - I1 A message counts at most once. Its reply is stored with its writes.
 * - I2 All writes come last, because Redis does not undo a script that fails.
 * - I3 When Redis is full, it still counts the calls for keys that already have an entry.
 */
import {
  ROUNDS_MAX,
  SHARE_OF_FREE,
  STATE_MAX,
} from "../../../mechanisms/aggregation/limit/admission.ts";
import { TAGS } from "../../../mechanisms/aggregation/limit/entry.ts";
import { CLOCK_SKEW_MS_MAX } from "../../../mechanisms/aggregation/limit/procedures.ts";
import { REPLIES_LUA } from "../lua/callers.ts";
import { NO_ROOM, RESERVE_LUA, RESERVES, TOO_MANY_KEYS } from "../lua/checks.ts";
import { GATE_LUA } from "../lua/gate.ts";
import { STORE_ROWS_LUA } from "../lua/rows.ts";
import { STATE_LUA } from "../lua/state.ts";
import { ALGORITHMS_LUA } from "./algorithms.ts";
import { ENTRIES_LUA } from "./entries.ts";

/**
 * A batch fails if it reads more bytes of entries than this. Once all batches together have read
 * this much, the script skips the remaining ones.
 */
const BYTES_MAX = 256 << 10;
const VISIT_BYTES = 100;

const DECIDE_LUA = `
local function fitsAt(states, policies, cost, at)
  local turn, fitting = 0, 0
  while fitting < #policies do
    if turn == ${2 * ROUNDS_MAX} then return max(at, states[1][1] or 0, states[#states][1] or 0) end
    local i = turn % #policies + 1
    local later = policies[i].rules.availableAt(states[i], at, policies[i], cost)
    at, fitting, turn = later, later > at and 1 or fitting + 1, turn + 1
  end
  return at
end

local function overflows(states, step, now, at)
  local total = 0
  for i, policy in ipairs(step.policies) do
    local rules = policy.rules
    local size, room = rules.size(states[i]), i * ${STATE_MAX} - total
    total = total + size
    if size + 4 > room and rules.size(rules.take(states[i], now, policy, step.cost, at)) > max(room, size) then return true end
  end
end

local function withDebt(state, now, policy, debt)
  local rules = policy.rules
  local free = min(debt, floor(rules.free(state, now, policy) + 1e-6))
  if free > 0 then state = rules.take(state, now, policy, free, now) end
  local left = debt - max(0, free)
  while left > 0 do
    if rules.size(state) >= ${STATE_MAX} then return rules.take(state, now, policy, left, now) end
    local room = policy.burst
    if policy.algorithm == 'fixed-window' then room = rules.free(state, rules.availableAt(state, now, policy, 1), policy) end
    local part = min(left, max(1, room))
    state = rules.take(state, now, policy, part, rules.availableAt(state, now, policy, part))
    left = left - part
  end
  return state
end

-- Returns the reply, the new states if anything changes, and whether the first policy alone refuses.
local function decide(found, step, blockedUntil)
  local policies, cost, ahead, back = step.policies, step.cost, step.ahead or 0, step.back
  local waitMs, afterMs = blockedUntil > now and -1 or step.waitMs, max(0, blockedUntil - now)
  local now = max(now, found[1].state[2] or 0, found[#found].state[2] or 0)
  local states, free = {false}, huge
  for i = 1, #policies do
    local policy, state, refunds = policies[i], found[i].state, back and {} or NONE
    for j = 1, #(back or NONE) do
      local mark = back[j].left[i] and back[j].left[i].mark
      if mark and #mark > 1 and mark[1] == found[i].since then append(refunds, {back[j].taken, unpack(mark, 2)}) end
    end
    if #refunds > 0 and #state > 0 then state = policy.rules.refund(state, now, policy, refunds) end
    if step.debt then state = withDebt(state, now, policy, step.debt) end
    if ahead > 0 then free = min(free, policy.rules.free(state, now, policy)) end
    states[i] = state
  end
  local at = fitsAt(states, policies, cost, now + afterMs)
  local ok, ownAt, groupAt = at - now <= waitMs, at, now
  if ok and at > now and cost > 0 then ok = not overflows(states, step, now, at) end
  if at > now and #policies > 1 then
    ownAt = policies[1].rules.availableAt(states[1], now, policies[1], cost)
    groupAt = policies[2].rules.availableAt(states[2], now, policies[2], cost)
  end
  local taken = ok and cost > 0 and cost + max(0, min(ahead, floor((free - cost) * ${SHARE_OF_FREE}))) or 0
  local reply = {false, ok = ok, delayMs = ceil(at - now), refusedBy = groupAt >= at and groupAt > ownAt and 1 or 0, taken = taken}
  for i = 1, #policies do
    local policy, rules = policies[i], policies[i].rules
    if taken > 0 then states[i] = rules.take(states[i], now, policy, taken, at) end
    reply[i] = {max(0, floor(rules.free(states[i], now, policy) + 1e-6)),
      ceil(rules.availableAt(states[i], now, policy, policy.burst) - now),
      unpack(step.mayRefund and rules.mark(states[i], policy, at) or NONE)}
  end
  return reply, (taken > 0 or back or step.debt) and states, ownAt - now > waitMs
end
`;

const TAKE_LUA = `
-- The rows before the script, after its finished batches, and after the current batch.
local old, new, pending = {}, {}, nil
local expiries, visited = {}, 0
-- What "parseEntry" returns for the long rows that this script has made.
local parsed = {}
local NEW_HEAD = string.format('%d %d 1 0 ', meta.head, meta.head)

local function packAll(numbers)
  if #numbers == 2 then return struct.pack('>dd', numbers[1] + 0, numbers[2] + 0) end
  if #numbers == 4 then return struct.pack('>dddd', numbers[1] + 0, numbers[2] + 0, numbers[3] + 0, numbers[4] + 0) end
  local parts = {}
  for i = 4, #numbers, 4 do parts[i / 4] = struct.pack('>dddd', numbers[i - 3] + 0, numbers[i - 2] + 0, numbers[i - 1] + 0, numbers[i] + 0) end
  for i = 4 * #parts + 1, #numbers do parts[#parts + 1] = struct.pack('>d', numbers[i] + 0) end
  return table.concat(parts)
end

local function rowOf(key)
  local row = pending[key]
  if row == nil then row = new[key] end
  if row == nil then
    row = call('HGET', ROWS, key)
    old[key] = row
  end
  return row
end

local function entryOf(key)
  local row = rowOf(key)
  visited = visited + ${VISIT_BYTES} + #(row or '')
  local head, value = splitRow(row or NEW_HEAD)
  local state, blockedUntil, since = unpack(parsed[row] or NONE)
  if not state then state, blockedUntil, since = parseEntry(value) end
  if not state or state[2] > now + ${CLOCK_SKEW_MS_MAX} then state, blockedUntil, since = NONE, 0, 0 end
  return {key = key, row = row, head = head, state = state, blockedUntil = blockedUntil, since = since, ends = 0, after = row}
end

-- Sets the row that replaces the entry, and returns how much larger it is.
local function change(entry, policy, state, blockedUntil)
  if blockedUntil <= now then blockedUntil = 0 end
  entry.ends = max(state[1] or 0, blockedUntil)
  local start = (blockedUntil > 0 or entry.since > 0) and struct.pack('>Bdddd', ${TAGS.long}, policy.count, policy.burst, blockedUntil, entry.since + 0)
    or struct.pack('>Bdd', ${TAGS.short}, policy.count, policy.burst)
  entry.after = entry.ends > now and entry.head .. start .. packAll(state)
  if entry.after and #state > 4 then parsed[entry.after] = {state, blockedUntil, entry.since} end
  return #(entry.after or '') - #(entry.row or '')
end

-- Runs the call whose keys begin at "first". Returns its reply (see "calls.ts"), and whether it has written.
local function takeOne(step, first)
  local found = {entryOf(step.keys[first]), step.policies[2] and entryOf(step.keys[first + 1])}
  visited = visited + ${VISIT_BYTES} * #(step.back or NONE)
  if step.debt then visited = visited + ceil(step.debt / step.policies[1].burst) * (${VISIT_BYTES} + #(found[1].row or '')) end
  local blockedUntil = found[1].blockedUntil
  local reply, states, exceedsOwn = decide(found, step, blockedUntil)
  if step.blockMs and blockedUntil <= now and exceedsOwn and step.cost > 0 then
    blockedUntil = now + step.blockMs
    reply, states = decide(found, step, blockedUntil)
    states = states or {found[1].state}
  end
  local growth = 0
  for i = 1, #(states or NONE) do
    if found[i].since == 0 and step.mayRefund then found[i].since = now end
    growth = growth + change(found[i], step.policies[i], states[i], i == 1 and blockedUntil or 0)
  end
  local purpose = found[1].row and found[#found].row and ${RESERVES.work} or ${RESERVES.data}
  if growth > 0 and reserve > purpose then return struct.pack('b', ${NO_ROOM}) end
  if blockedUntil > now then reply.refusedBy, reply[1][1], reply[1][2] = 0, 0, max(reply[1][2], reply.delayMs) end
  local packed = struct.pack('>bBBdd', reply.ok and 1 or 0, reply.refusedBy, #found, reply.delayMs + 0,
    blockedUntil > now and ceil(blockedUntil - now) or reply.taken)
  for i = 1, #found do
    local entry = found[i]
    if states and states[i] then pending[entry.key] = entry.after end
    if entry.ends > now and entry.state == NONE then expiries[entry.key] = ceil(entry.ends) end
    if step.mayRefund and blockedUntil <= now then table.insert(reply[i], 3, states and entry.since or 0) end
    packed = packed .. string.char(#reply[i]) .. packAll(reply[i])
  end
  return packed, states
end

-- A shortcut of "takeOne" that makes no tables. Returns nothing unless a bucket without bookings admits the call now.
local level = {}
local function takeUsual(key, policy, cost)
  local row = rowOf(key)
  local head, tag, ends, at, taken, back = NEW_HEAD, ${TAGS.short}, 0, 0, 0, 0
  if row then
    head = withoutValue(row)
    if not head or #row ~= #head + 49 then return end
    tag, ends, at, taken, back = byte(row, #head + 1), struct.unpack('>dddd', row, #head + 18)
  end
  if tag ~= ${TAGS.short} or at > now or (ends + at + taken + back) * 0 ~= 0 then return end
  level.at, level.taken = at, min(taken, policy.burst + tokensIn(ends - at, policy))
  taken = takenAt(level, now, policy) + cost
  if not (taken <= policy.burst) then return end
  ends = max(ends, now + policy.periodMs, now + msFor(taken, policy))
  pending[key] = struct.pack('>c0Bdddddd', head, tag, policy.count, policy.burst, ends, now, taken, back + 0)
  if not row then expiries[key] = ceil(ends) end
  visited = visited + ${VISIT_BYTES} + #(row or '')
  level.at, level.taken = now, taken
  return struct.pack('>bBBddBdd', 1, 0, 1, 0, cost, 2, floor(policy.burst - taken + 1e-6), ceil(refilledAt(level, now, policy, policy.burst) - now))
end

-- Returns nothing if the batch is too large. It has then changed nothing.
local function takeAll(steps)
  local replies, most = {}, visited + ${BYTES_MAX}
  pending = {}
  for _, step in ipairs(steps) do
    for _, policy in ipairs(step.policies) do policy.rules = rulesOf(policy.algorithm) end
    local isUsual = #step.policies == 1 and step.policies[1].rules == bucket and step.cost > 0
      and not (step.mayRefund or step.back or step.debt) and (step.ahead or 0) == 0 and reserve == ${RESERVES.data}
    -- A flood repeats one refusal. It holds until a call changes one of its entries.
    local known = {}
    for first = 1, #step.keys, #step.policies do
      local key, last = step.keys[first], step.keys[first + #step.policies - 1]
      local same = known[key]
      local reply, hasWritten = same and same.last == last and same.own == pending[key] and same.group == pending[last] and same.reply
      if not reply and visited > most then return end
      reply = reply or isUsual and takeUsual(key, step.policies[1], step.cost)
      if not reply then
        reply, hasWritten = takeOne(step, first)
        if not hasWritten then known[key] = {reply = reply, last = last, own = pending[key], group = pending[last]} end
      end
      replies[#replies + 1] = reply
    end
  end
  for key, row in pairs(pending) do new[key] = row end
  return table.concat(replies)
end

local reason = objection('take', false)
if reason then return redis.error_reply(reason) end
local sequence, answer = latestReply(caller)
if sequence >= request.sequence then return {meta.head, now, false, false, cmsgpack.unpack(answer)} end
if now > (request.repeatUntil or now) then return redis.error_reply('TOOLATE the commit was repeated too late') end
local results, sweeps = {}, {}
for i, steps in ipairs(request.batches) do
  -- A batch that is skipped, or whose deadline has passed, has the result false.
  results[i] = visited < ${BYTES_MAX} and now <= (given(request.deadlines[i]) or now) and (takeAll(steps) or ${TOO_MANY_KEYS})
end
for key, time in pairs(expiries) do
  if new[key] then append(sweeps, time, key) end
end
storeRows(new, old, new, true)
sweepLater(sweeps)
-- A retry is stored even if it has changed nothing, because the original may still arrive.
if next(new) or request.repeatUntil then storeReplies({{caller, request.sequence, cmsgpack.pack(results)}}) end
if sequence == 0 then forgetCallers() end
sweepEntries(#sweeps / 2)
noteGrowth()
saveMeta()
return {meta.head, now, false, false, results}
`;

/** The script without its first line. */
export const LIMITS_BODY: string = [
  STATE_LUA,
  GATE_LUA,
  REPLIES_LUA,
  RESERVE_LUA,
  STORE_ROWS_LUA,
  ENTRIES_LUA,
  ALGORITHMS_LUA,
  DECIDE_LUA,
  TAKE_LUA,
].join("");
