/**
 * The part of the script that serves the mirror and commits rounds (`executor/port.ts`).
 * `executor-link.ts` builds its arguments. Nothing here knows a primitive.
 *
 * Invariant: all conditions of a round are checked before its first write.
 */
import { FOLLOWED_BYTES_MAX } from "../../commands/dialect.ts";
import { PAGE_BYTES, PAGE_KEYS } from "./commands.ts";

/** A snapshot lists no changes if there are more than these. The client then reads its keys again. */
const CHANGES_MAX = 512;
const CHANGES_BYTES_MAX = 512 << 10;
const POSTS_MAX = 256;
/** A round can overlap a post of its client, so its reply is stored under a name with this suffix. */
export const ROUNDS_SUFFIX = "r";

export const ROUNDS_LUA: string = `
-- Returns key, row, and so on. Returns false if the changes are too many, compacted or lost. A skip
-- of revisions is always longer than ${CHANGES_MAX}. A row that does not fit is replaced by 0.
local function changesSince(since)
  if since > meta.head or meta.head - since > ${CHANGES_MAX} or (since < meta.head and since + 1 < meta.compacted) then
    return false
  end
  local found, bytes, room = {}, 0, request.claim and math.huge or ${FOLLOWED_BYTES_MAX}
  for _, _, _, packed in entriesAfter(since) do
    bytes = bytes + #packed
    if bytes > ${CHANGES_BYTES_MAX} or packed == '' then return false end
    local list = decode(packed)
    for i = 1, #list, 4 do
      if list[i] > since then
        local row, size = list[i + 3], #(list[i + 3] or '')
        if size > room then row = 0 else room = room - size end
        append(found, list[i + 1], row)
      end
    end
    if #found > 2 * ${CHANGES_MAX} then return false end
  end
  return found
end

-- Returns the keys of a scan, and the large key that has stopped it. It lists them in growing steps,
-- so that a scan which stops early is cheap.
local function keysOfScan(scan, most)
  local ahead = given(scan[5])
  if not ahead then return listKeys(scan[1], scan[2], most, scan[4]), false end
  local count, keys = 0, nil
  repeat
    local first = count + 1
    count = math.min(most, math.max(4, 8 * count))
    keys = listKeys(scan[1], scan[2], count, false)
    if first == 1 and ahead == 'next' and keys[1] == scan[1] then first = 2 end
    if first <= #keys and hasLargeRow(keys, first, #keys) then
      for i = first, #keys do
        if call('HSTRLEN', ROWS, keys[i]) > ${FOLLOWED_BYTES_MAX} then return {unpack(keys, 1, i - 1)}, keys[i] end
      end
    end
  until #keys < count or count == most
  return keys, false
end

-- Runs scans of the form from, to, limit, reverse, readsAhead until the result is large. Each page says
-- whether its scan has reached the end. Then come the rows, and the large key that has stopped it.
local function addPages(pages, scans, left)
  for _, scan in ipairs(scans) do
    if left.bytes <= 0 or left.keys <= 0 then return end
    local most = math.min(given(scan[3]) or math.huge, left.keys)
    local found, keys, large = {}, keysOfScan(scan, most)
    local covered, bytes = fetch(keys, left.bytes)
    for i = 1, covered do append(found, keys[i], rows[keys[i]]) end
    pages[#pages + 1] = {covered == #keys and covered < most, found, covered == #keys and large}
    left.bytes, left.keys = left.bytes - bytes, left.keys - covered - 1
  end
end

-- Returns the posts that wait for the caller, the most urgent first.
local function postsForCaller()
  local posts, bytes = {}, 0
  if meta.executor ~= caller or not term() then return posts end
  local waiting = call('ZRANGE', URGENCY, now, '+inf', 'BYSCORE', 'LIMIT', 0, ${POSTS_MAX}, 'WITHSCORES')
  for i = 1, #waiting, 2 do
    local sequence, calls = unpack(call('HMGET', POSTS, waiting[i], waiting[i] .. '+'))
    if calls then
      posts[#posts + 1] = {waiting[i], tonumber(sequence), tonumber(waiting[i + 1]), calls}
      bytes = bytes + #calls
      if bytes >= ${PAGE_BYTES} then break end
    end
  end
  return posts
end

-- Returns what the caller's mirror lacks, after "change" has run.
local function withSnapshot(change)
  claimTerm(request.claim)
  local base, changed, pages = meta.head, changesSince(request.since), {}
  local left = {keys = ${2 * PAGE_KEYS}, bytes = ${4 * PAGE_BYTES}}
  addPages(pages, request.scans, left)
  if not changed then addPages(pages, request.rescans, left) end
  local verdict = change() or false
  return {base, changed, pages, term(), postsForCaller(), verdict}
end

function operations.sync()
  return withSnapshot(function() if request.takesLock then takeLock() end end)
end

-- Checks keys with their mod revisions, and ranges of the form from, to, number of keys.
local function holds(expected)
  for _, range in ipairs(expected.ranges) do
    if countKeys(range[1], range[2]) ~= range[3] then return false end
  end
  fetch(expected.keys)
  for i, key in ipairs(expected.keys) do
    if not rows[key] or select(2, parse(rows[key])) ~= expected.revisions[i] then return false end
  end
  return true
end

local function mayCommit(moved)
  -- Another client has used up a reserve that the calls were allowed to use.
  if request.isFull and request.reserve < reserve then return false end
  if now > request['until'] or moved < 0 or (request.headroom > 0 and moved > request.headroom) then return false end
  if moved > 0 and not (request.reads and holds(request.reads)) then return false end
  if request.guesses and not holds(request.guesses) then return false end
  for _, answer in ipairs(request.answers) do
    if now > answer[4] or not isWaiting(answer[1], answer[2]) then return false end
  end
  return not request.sequence or request.sequence > latestReply(caller .. '${ROUNDS_SUFFIX}')
end

-- Raises the revisions of a round, because the store has moved since the round was planned.
local function shiftWrites(writes, shift)
  for i = 1, #writes, 3 do
    writes[i] = writes[i] + shift
    if writes[i + 2] then
      local created, _, version, lease, at = parse(writes[i + 2])
      if created > request.since then created = created + shift end
      writes[i + 2] = format(created, writes[i], version, lease, sub(writes[i + 2], at))
    end
  end
end

-- Returns 1 if the round has committed, or the leases that it lacks.
local function commitRound()
  local moved, writes, replies, missing, answered = meta.head - request.since, request.writes, request.answers, {}, {}
  if not mayCommit(moved) then return end
  for _, id in ipairs(request.leases) do
    if call('HEXISTS', LEASES, id) == 0 then missing[#missing + 1] = id end
  end
  if #missing > 0 then return missing end
  for i, answer in ipairs(replies) do
    local head = 'answer ' .. digits(answer[2])
    notify(answer[1], withText(head, answer[3]) or head)
    answered[i] = answer[1]
  end
  deletePosts(answered)
  if request.sequence then replies[#replies + 1] = {caller .. '${ROUNDS_SUFFIX}', request.sequence, digits(meta.head)} end
  storeReplies(replies)
  local unused = math.max(0, request.headroom - moved)
  if #writes > 0 then
    if moved > request.headroom then shiftWrites(writes, moved) end
    store(writes)
    set('head', writes[#writes - 2])
    record(request.summary .. ',' .. unused)
  end
  return 1
end

-- A round that is refused has written nothing, so its snapshot can follow it.
function operations.round()
  local base = meta.head
  if not request.skipsChanges or request.claim or base == request.since then return withSnapshot(commitRound) end
  local verdict = commitRound()
  if verdict == 1 then return {base, false, {}, term(), postsForCaller(), verdict} end
  return withSnapshot(function() return verdict end)
end
`;
