/**
 * The part of the script that executes commands (`commands/commands.ts`). `replies.ts` decodes the
 * results.
 *
 * Invariant: once a script has done `WORK_MAX`, it skips the remaining commands. The client sends
 * them again.
 */

/** A page of a range or of changes ends at one of these sizes. */
export const PAGE_KEYS = 2_000;
export const PAGE_BYTES: number = 1 << 20;
const WORK_MAX = 4_000;

const READS_LUA = `
local steps = {}

-- For each wanted key that has changed since the step's revision, returns its row at that revision.
local function rowsAt(step, isWanted)
  local at, past = tonumber(step.at), {}
  if not at then return past end
  local function collect(list)
    for i = 1, #list, 4 do
      local key = list[i + 1]
      if list[i] > at and past[key] == nil and isWanted(key) then past[key] = list[i + 2] end
    end
  end
  for _, _, _, packed in entriesAfter(at) do collect(decode(packed)) end
  collect(changes)
  return past
end

local function setOf(keys)
  local members = {}
  for _, key in ipairs(keys) do members[key] = true end
  return function(key) return members[key] end
end

function steps.get(step)
  local found, past = {}, rowsAt(step, step.at and setOf(step.keys))
  fetch(step.keys)
  for _, key in ipairs(step.keys) do
    local row = past[key]
    if row == nil then row = rows[key] end
    if row then append(found, key, row) end
  end
  return found
end

local function sortByAge(keys, current)
  local created, position = {}, {}
  for i, key in ipairs(keys) do created[key], position[key] = parse(current[key]), i end
  table.sort(keys, function(a, b)
    if created[a] ~= created[b] then return created[a] < created[b] end
    return position[a] < position[b]
  end)
end

-- Returns how many of the first "most" keys it takes for their values to fill "room".
local function countToFill(keys, most, room)
  for i = 1, most do
    local row = rows[keys[i]]
    room = room - (#row + 1 - select(5, parse(row)))
    if room <= 0 then return i end
  end
  return most
end

-- Returns the first rows of a range, possibly with extra ones. The client sorts them and applies the
-- limit. Also returns the size of the range, and the key before which a page was cut.
function steps.scan(step)
  local low, high, most = step.key, given(step['end']), step.limit or math.huge
  local past, changed = rowsAt(step, step.at and within(low, high)), {}
  for key in pairs(past) do changed[#changed + 1] = key end
  local wanted = step.order == 'age' and math.huge or most > 0 and most + #changed or 0
  local keys = listKeys(low, high, math.min(wanted, step.paged and ${PAGE_KEYS} + 1 or 2 ^ 31), step.order == 'reverse')
  local current = step.values and rows or fetchHeads(keys)
  local covered = step.values and fetch(keys, step.paged and ${PAGE_BYTES}) or #keys
  if step.paged then covered = math.min(covered, ${PAGE_KEYS}) end
  if step.values and given(step.pageBytes) then covered = countToFill(keys, covered, step.pageBytes) end
  if step.order == 'age' then sortByAge(keys, current) end
  local found, rest = {}, keys[covered + 1] or false
  local function add(key, row) append(found, key, step.values and row or withoutValue(row)) end
  for i = 1, covered do
    if past[keys[i]] == nil and #found < 2 * most then add(keys[i], current[keys[i]]) end
  end
  local count = countKeys(low, rest or high)
  local latest = fetchHeads(changed)
  for _, key in ipairs(changed) do
    if not rest or precedes(key, rest, 1) then
      count = count + (past[key] and 1 or 0) - (latest[key] and 1 or 0)
      if past[key] and most > 0 then add(key, past[key]) end
    end
  end
  return {found, count, rest}
end

-- Returns the changes to a range after a revision, and the revision up to which they are complete.
function steps.changes(step)
  local after, found, workMax = tonumber(step.after), {}, work + ${PAGE_KEYS}
  local isWanted = #step.keys > 0 and setOf(step.keys) or within(step.key, given(step['end']))
  for last, _, _, packed in entriesAfter(after) do
    local list = decode(packed)
    for i = 1, #list, 4 do
      if list[i] > after and isWanted(list[i + 1]) then
        found[#found + 1] = {list[i], list[i + 1], list[i + 3], step.before and list[i + 2]}
      end
    end
    if work >= workMax then return {last, found} end
  end
  return {recorded, found}
end

function steps.leases() return call('HKEYS', LEASES) end

function steps.lease(step)
  local ttl = step.id ~= '0' and tonumber(call('HGET', LEASES, step.id))
  if not ttl then return false end
  local expires = math.max(call('ZSCORE', EXPIRY, step.id), meta.started + ttl)
  return {math.max(0, expires - now), ttl, step.keys and keysOfLease(step.id, -1) or {}}
end

function steps.status()
  local version = redis.VALKEY_VERSION and 'Valkey ' .. redis.VALKEY_VERSION or 'Redis ' .. redis.REDIS_VERSION
  return {meta.compacted, meta.tokenBase, now, call('HLEN', LEASES) - 1, call('ZCARD', INDEX) - 1,
    meta.bytes + meta.historyBytes, version, term() and meta.executorName}
end
`;

const WRITES_LUA = `
-- Each write is: "put" or "delete", key, what to return of the previous row, value, lease.
function steps.write(step)
  local keys, writes, previous, revision = {}, {}, {}, meta.head + 1
  for i, write in ipairs(step.writes) do keys[i] = write[2] end
  fetch(keys)
  for _, write in ipairs(step.writes) do
    local verb, key, wants, value, lease = unpack(write)
    local before, after = rows[key], false
    if verb == 'put' then
      local created, _, version, kept, at = parse(before or '0 0 0 0 ')
      after = format(before and created or revision, revision, version + 1, given(lease) or kept, given(value) or sub(before, at))
    end
    if before and wants ~= '' then append(previous, key, wants == 'row' and before or withoutValue(before)) end
    if before or after then
      append(writes, revision, key)
      writes[#writes + 1] = after
    end
  end
  store(writes)
  return previous
end

function steps.clear(step)
  local keys, previous = listKeys(step.key, given(step['end']), -1), {}
  fetch(keys)
  for _, key in ipairs(keys) do append(previous, key, step.wants == 'row' and rows[key] or withoutValue(rows[key])) end
  delete(keys)
  return previous
end

function steps.grant(step)
  call('HSET', LEASES, step.id, step.ttlMs)
  call('ZADD', EXPIRY, now + 1 + step.ttlMs, step.id)
end

function steps.renew(step)
  local ttl = tonumber(call('HGET', LEASES, step.id))
  if ttl then call('ZADD', EXPIRY, now + 1 + ttl, step.id) end
  return ttl
end

function steps.revoke(step) endLease(step.id) end

function steps.compact(step)
  set('compacted', math.max(meta.compacted, step.at))
  set('tidied', 0)
end

local function execute(command)
  local held, visited = decide(command.conditions)
  local reason, oldest = refusal(command, held, visited)
  if reason then return {meta.head, reason, oldest or meta.compacted} end
  local answers = {}
  for i, step in ipairs(command.steps) do
    answers[i] = applies(step, held) and steps[step['do']](step) or false
  end
  if #changes > 0 then set('head', changes[#changes - 3]) end
  return {meta.head, held, answers}
end

-- A command that is skipped, or whose deadline has passed, has the result false.
local function executeAll()
  local results, workMax = {}, work + ${WORK_MAX}
  for i, command in ipairs(request.commands) do
    local deadline = request.deadlines and given(request.deadlines[i]) or now
    results[i] = work < workMax and now <= deadline and execute(command)
  end
  return results
end

operations.read = executeAll

function operations.commit()
  local sequence, answer = latestReply(caller)
  if sequence >= request.sequence then return cmsgpack.unpack(answer) end
  if now > (request.repeatUntil or now) then return redis.error_reply('TOOLATE the commit was repeated too late') end
  local results = executeAll()
  record()
  storeReplies({{caller, request.sequence, cmsgpack.pack(results)}})
  return results
end
`;

export const COMMANDS_LUA: string = READS_LUA + WRITES_LUA;
