/**
 * The part of the script that reads and writes keys, history and leases.
 *
 * Invariants:
 * - I1 Only `store` changes keys, except those of limits. `record` then adds the changes to the history.
 * - I2 The history has every change from revision `meta.compacted` on. Its newest entry ends at the
 *   current revision, and is never deleted.
 * - I3 Apart from that entry, the history takes at most `HISTORY_BYTES_MAX`.
 * - I4 One revision deletes at most `ENDED_KEYS_MAX` keys of a lease. A larger lease ends at once,
 *   but loses its keys over several revisions.
 * - I5 An entry of HEADS equals the start of its row. Without the entry, the row is read instead.
 */
import { RETENTION_MS } from "../../commands/dialect.ts";

export const HISTORY_BYTES_MAX: number = 16 << 20;
/** Trimming frees this much more than it must. A full Redis keeps only this much history. */
const HISTORY_STEP_BYTES = 256 << 10;
/** The memory that a row or an entry of the history takes besides its bytes, roughly. */
const OVERHEAD_BYTES = 100;
/** A larger row is also stored in HEADS without its value, because Redis reads only whole rows. */
const LARGE_BYTES = 4 << 10;
const ENDED_KEYS_MAX = 1_000;
const ENDED_LEASES_MAX = 200;
/** The notice of a plain commit lists its keys if they are within these limits. */
const NOTICE_KEYS_MAX = 100;
const NOTICE_KEY_BYTES_MAX = 500;

/** Both scripts contain this part. */
export const STORE_ROWS_LUA: string = `
local function leaseOf(row) return row and match(row, '^%d+ %d+ %d+ (%S+)') or '0' end
local function withoutValue(row) return match(row, '^%d+ %d+ %d+ %S+ ') end

-- For each key of the table "keys", replaces its row in "old" by that in "new". False stands for a missing key.
local function storeRows(keys, old, new, keepsLeases)
  local put, created, deleted, attached, detached, bytes = {}, {}, {}, {}, {}, meta.bytes
  local large, shrunk = {}, {}
  for key in pairs(keys) do
    local before, after = old[key], new[key]
    if after and #after > ${LARGE_BYTES} then append(large, key, withoutValue(after))
    elseif before and #before > ${LARGE_BYTES} then shrunk[#shrunk + 1] = key end
    if before then bytes = bytes - #before - 2 * #key - ${OVERHEAD_BYTES} end
    if after then
      bytes = bytes + #after + 2 * #key + ${OVERHEAD_BYTES}
      append(put, key, after)
      if not before then append(created, '0', key) end
    elseif before then
      deleted[#deleted + 1] = key
    end
    local from, to
    if not (after and keepsLeases) then from, to = leaseOf(before), leaseOf(after) end
    if from ~= to and from ~= '0' then detached[#detached + 1] = from .. ' ' .. key end
    if from ~= to and to ~= '0' then append(attached, '0', to .. ' ' .. key) end
  end
  callWith('HSET', ROWS, put)
  callWith('ZADD', INDEX, created)
  callWith('HDEL', ROWS, deleted)
  callWith('ZREM', INDEX, deleted)
  if meta.sweepAt > 0 then callWith('ZREM', SWEEPS, deleted) end
  callWith('HSET', HEADS, large)
  callWith('HDEL', HEADS, shrunk)
  callWith('ZADD', OWNED, attached)
  callWith('ZREM', OWNED, detached)
  set('bytes', bytes)
end
`;

const KEYS_LUA = `
-- The rows that this script has read or written. False stands for a missing key.
local rows = {}
-- Counts the rows and bytes that this script has handled, in units of about one small row.
local work = 0

local function parse(row)
  local created, modified, version, lease, at = match(row, '^(%d+) (%d+) (%d+) (%S+) ()')
  return tonumber(created), tonumber(modified), tonumber(version), lease, at
end
local function format(created, modified, version, lease, value)
  return string.format('%d %d %d %s ', created, modified, version, lease) .. value
end

local function hasLargeRow(keys, from, to)
  if call('EXISTS', HEADS) == 0 then return false end
  for _, head in ipairs(call('HMGET', HEADS, unpack(keys, from, math.min(to, #keys)))) do
    if head then return true end
  end
end

-- Reads the rows of "keys" until they have "bytesMax". Returns how many keys it has covered.
local function fetch(keys, bytesMax)
  local done, bytes, step = 0, 0, bytesMax and 8 or 512
  while done < #keys do
    if bytesMax and step > 8 and hasLargeRow(keys, done + 1, done + step) then step = 8 end
    local last, wanted = math.min(#keys, done + step), {}
    for i = done + 1, last do
      if rows[keys[i]] == nil then wanted[#wanted + 1] = keys[i] end
    end
    if #wanted > 0 then
      for i, row in ipairs(call('HMGET', ROWS, unpack(wanted))) do rows[wanted[i]] = row end
    end
    while done < last do
      done = done + 1
      local size = #keys[done] + #(rows[keys[done]] or '')
      bytes, work = bytes + size, work + 1 + size / 1000
      if bytesMax and bytes >= bytesMax then return done, bytes end
    end
    step = math.min(2 * step, 512)
  end
  return done, bytes
end

-- Like "fetch", but returns a table of the rows, in which large ones may lack their values.
local function fetchHeads(keys)
  local heads, small = setmetatable({}, {__index = rows}), {}
  for from = 1, #keys, 1000 do
    for i, head in ipairs(call('HMGET', HEADS, unpack(keys, from, math.min(from + 999, #keys)))) do
      local key = keys[from + i - 1]
      if head then heads[key], work = head, work + 1 else small[#small + 1] = key end
    end
  end
  fetch(small)
  return heads
end

local function rowOf(key)
  if rows[key] == nil then fetch({key}) end
  return rows[key]
end

local function lexRange(low, high) return low == '' and '(' or '[' .. low, high and '(' .. high or '+' end
local function countKeys(low, high) return call('ZLEXCOUNT', INDEX, lexRange(low, high)) end
local function listKeys(low, high, limit, isReverse)
  local min, max = lexRange(low, high)
  if isReverse then return call('ZRANGE', INDEX, max, min, 'BYLEX', 'REV', 'LIMIT', 0, limit) end
  return call('ZRANGE', INDEX, min, max, 'BYLEX', 'LIMIT', 0, limit)
end

-- The changes that are not in the history yet: revision, key, row before, row after, and so on.
local changes = {}

-- Applies writes of the form revision, key, row, and so on. A row of false deletes an existing key.
local function store(writes)
  local keys, old = {}, {}
  for i = 2, #writes, 3 do
    if not old[writes[i]] then keys[#keys + 1], old[writes[i]] = writes[i], true end
  end
  fetch(keys)
  for _, key in ipairs(keys) do old[key] = rows[key] end
  local size = #changes
  for i = 1, #writes, 3 do
    local key, row = writes[i + 1], writes[i + 2]
    changes[size + 1], changes[size + 2], changes[size + 3], changes[size + 4] = writes[i], key, rows[key], row
    rows[key], size = row, size + 4
  end
  storeRows(old, old, rows)
end

-- Deletes existing keys in the next revision. The caller advances "meta.head".
local function delete(keys)
  local writes = {}
  for i, key in ipairs(keys) do writes[3 * i - 2], writes[3 * i - 1], writes[3 * i] = meta.head + 1, key, false end
  store(writes)
end
`;

const HISTORY_LUA = String.raw`
-- The last revision in the history, and the notice of the latest commit of this script.
local recorded, notice = meta.head, false

-- Iterates over the entries that end after "position": last revision, first revision, time, changes.
local function entriesAfter(position)
  local page, at, size, bytes = {}, 0, 1, 0
  return function()
    if at == #page then
      if position >= recorded then return end
      -- The caller may need only a few more entries, so a page stays small.
      size, bytes = bytes < ${HISTORY_STEP_BYTES / 8} and math.min(2 * size, 256) or math.ceil(size / 2), 0
      page, at = call('XRANGE', HISTORY, digits(position + 1), '+', 'COUNT', size), 0
    end
    at = at + 1
    local fields = page[at][2]
    position = tonumber(match(page[at][1], '^%d+'))
    bytes, work = bytes + #fields[6], work + 1 + #fields[6] / 500
    return position, tonumber(fields[2]), tonumber(fields[4]), fields[6]
  end
end

-- An entry without changes stands for revisions that were skipped.
local function decode(packed) return packed == '' and {} or cmsgpack.unpack(packed) end

local function addEntry(packed)
  call('XADD', HISTORY, digits(meta.head) .. '-0', 'first', digits(recorded + 1), 'time', digits(now), 'changes', packed)
  set('historyBytes', meta.historyBytes + #packed + ${OVERHEAD_BYTES})
  recorded = meta.head
end

-- Lists the changed keys as "notices.ts" expects them.
local function summarize()
  if #changes > 4 * ${NOTICE_KEYS_MAX} then return 'null' end
  local listed = {}
  for i = 1, #changes, 4 do
    local key = changes[i + 1]
    if #key > ${NOTICE_KEY_BYTES_MAX} then return 'null' end
    listed[#listed + 1] = {changes[i] - recorded, (string.gsub(key, '\\', '\\134')), not changes[i + 3]}
  end
  return cjson.encode(listed)
end

-- Moves the changes to the history, and tells the clients that have watches.
local function record(summary)
  if #changes == 0 then return end
  notice = string.format('[%d,%d,', recorded + 1, meta.head) .. (summary or summarize()) .. ']'
  addEntry(cmsgpack.pack(changes))
  changes = {}
  notify('notices', notice)
end

-- Deletes the oldest entries while they are compacted, too old or too many.
local function trimHistory(isFull)
  local most = isFull and ${HISTORY_STEP_BYTES} or ${HISTORY_BYTES_MAX}
  local target = meta.historyBytes > most and most - ${HISTORY_STEP_BYTES} or most
  local oldest, workMax = nil, work + 20000
  for last, _, time, packed in entriesAfter(0) do
    local isOld = last < meta.compacted or time < now - ${RETENTION_MS}
    if last == recorded or (meta.historyBytes <= target and (not isOld or work > workMax)) then break end
    set('historyBytes', meta.historyBytes - #packed - ${OVERHEAD_BYTES})
    oldest = last + 1
  end
  if not oldest then return end
  call('XTRIM', HISTORY, 'MINID', digits(oldest))
  set('compacted', math.max(meta.compacted, oldest))
end

-- The newest entry may hold all that a commit has deleted. An empty revision lets it go too.
local function trimNewestEntry()
  if meta.historyBytes <= ${HISTORY_STEP_BYTES} then return false end
  set('head', meta.head + 1)
  addEntry(cmsgpack.pack({}))
  trimHistory(true)
  return true
end
`;

const LEASES_LUA = `
local endedKeys = 0

local function keysOfLease(id, limit)
  local keys = call('ZRANGE', OWNED, '[' .. id .. ' ', '(' .. id .. '!', 'BYLEX', 'LIMIT', 0, limit)
  for i, member in ipairs(keys) do keys[i] = sub(member, #id + 2) end
  return keys
end

-- A lease whose keys are not all deleted yet stays in EXPIRY, at time 0.
local function endLease(id)
  local keys = keysOfLease(id, ${ENDED_KEYS_MAX} + 1)
  call('HDEL', LEASES, id)
  if #keys > ${ENDED_KEYS_MAX} then
    keys[#keys] = nil
    call('ZADD', EXPIRY, 0, id)
  else
    call('ZREM', EXPIRY, id)
  end
  if #keys == 0 then return end
  delete(keys)
  endedKeys = endedKeys + #keys
  set('head', meta.head + 1)
end

local function nextExpiry()
  local first = call('ZRANGE', EXPIRY, 0, 0, 'WITHSCORES')
  return first[1] ~= '' and tonumber(first[2]), first[1]
end

-- After a change of server, each lease gets its whole TTL from "meta.started".
local function endDueLeases()
  for _ = 1, ${ENDED_LEASES_MAX} do
    local expires, id = nextExpiry()
    if not expires or expires > now or endedKeys >= ${ENDED_KEYS_MAX} then break end
    local ttl = call('HGET', LEASES, id)
    if ttl and meta.started + ttl > now then call('ZADD', EXPIRY, meta.started + ttl, id) else endLease(id) end
  end
  record()
end
`;

export const ROWS_LUA: string = STORE_ROWS_LUA + KEYS_LUA + HISTORY_LUA + LEASES_LUA;
