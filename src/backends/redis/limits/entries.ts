/**
 * Reads, writes and sweeps the entries of rate limits. Both scripts contain this part.
 *
 * Invariants:
 * - I1 An entry is an ordinary row, but these writes take no revision and leave no history.
 * - I2 SWEEPS has a time for each entry. At that time, the sweep deletes or reschedules the entry.
 * - I3 `meta.sweepAt` is 0 only if SWEEPS is empty. A store without limits pays nothing.
 */
import { TAGS } from "../../../mechanisms/aggregation/limit/entry.ts";

/** A script sweeps at most this many entries, plus one for each entry that it creates. */
const SWEPT_MAX = 250;
const SWEPT_BYTES_MAX = 256 << 10;
const SWEEP_MS = 100;

export const ENTRIES_LUA: string = `
local function splitRow(row)
  local head = withoutValue(row) or ''
  return head, sub(row, #head + 1)
end

-- Returns the state, the end of the block, and "since". Returns nothing for a malformed value.
local function parseEntry(value)
  local tag = byte(value) or 0
  if tag < ${TAGS.long} or #value % 8 ~= 1 or #value < (tag == ${TAGS.long} and 49 or 33) then return end
  local state = {0, 0, nil, nil}
  for i = 1, (#value - 17) / 8 do
    local number = struct.unpack('>d', value, 8 * i + 10)
    if number - number ~= 0 then return end
    state[i] = number
  end
  if tag == ${TAGS.short} then return state, 0, 0 end
  local blockedUntil = table.remove(state, 1)
  return state, blockedUntil, table.remove(state, 1)
end

-- Takes a list of time, key, time, key and so on.
local function sweepLater(times)
  callWith('ZADD', SWEEPS, times)
  for i = 1, #times, 2 do
    if meta.sweepAt == 0 or times[i] < meta.sweepAt then set('sweepAt', times[i]) end
  end
end

-- Deletes expired entries. Returns true if more are due.
local function sweepEntries(created)
  if meta.sweepAt == 0 or meta.sweepAt > now then return false end
  local old, new, unreadable, later, bytes = {}, {}, {}, {}, 0
  for _, key in ipairs(call('ZRANGE', SWEEPS, '-inf', now, 'BYSCORE', 'LIMIT', 0, ${SWEPT_MAX} + created)) do
    old[key] = call('HGET', ROWS, key)
    local _, value = splitRow(old[key] or '')
    local state, blockedUntil = parseEntry(value)
    local ends = state and math.max(state[1], blockedUntil) or now
    if ends > now then append(later, math.ceil(ends), key) elseif state then new[key] = false else append(unreadable, key) end
    bytes = bytes + #value
    if bytes > ${SWEPT_BYTES_MAX} then break end
  end
  storeRows(new, old, new)
  callWith('ZREM', SWEEPS, unreadable)
  callWith('ZADD', SWEEPS, later)
  local first = tonumber(call('ZRANGE', SWEEPS, 0, 0, 'WITHSCORES')[2])
  set('sweepAt', not first and 0 or first <= now and now or math.max(first, now + ${SWEEP_MS}))
  return meta.sweepAt == now
end
`;
