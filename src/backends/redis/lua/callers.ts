/**
 * The part of the script that deals with clients: their replies and posts, the executor's term, and
 * the commit lock.
 *
 * Invariants:
 * - I1 A caller has one message at a time, so the store keeps only the reply to its latest one. A
 *   message whose sequence number is not above that reply never runs.
 * - I2 A caller has at most one post, and it is newer than the caller's reply.
 * - I3 The commit lock affects only speed. It expires, and passes to its waiters in order of arrival.
 *   A waiting executor goes first, because the calls of all clients wait for it.
 */
import { RETENTION_MS } from "../../commands/dialect.ts";
import { TERM_MS } from "../../executor/port.ts";

/** The notification that the commit lock has passed to its receiver. */
export const LOCK_PASSED = "lock";

/** How long a client may hold the commit lock without a request. */
const LOCK_MS = 500;
/** How long the lock is kept for the next waiter. The executor gets `LOCK_MS`. */
const HANDOVER_MS = 200;
/** A waiter that is still there after this long queues again. */
const WAITER_MS = 5_000;
/** The executor's requests renew its term at most this often. */
const RENEW_MS = 20;
/** A longer post or answer is not published. Its receiver reads it. */
const PUBLISHED_BYTES_MAX = 64 << 10;
const FORGOTTEN_MAX = 500;

export const REPLIES_LUA = `
-- Returns the sequence number of a caller's latest finished message, and its answer unless it was withdrawn.
local function latestReply(of)
  local reply = call('HGET', REPLIES, of) or '0'
  local sequence, at = match(reply, '^(%d+)()')
  return tonumber(sequence), at <= #reply and sub(reply, at + 1)
end

local function deletePosts(callers)
  local fields = {}
  for _, each in ipairs(callers) do append(fields, each, each .. '+') end
  callWith('HDEL', POSTS, fields)
  callWith('ZREM', URGENCY, callers)
end

-- Each reply is: caller, sequence, answer.
local function storeReplies(replies)
  local fields, times = {}, {}
  for _, reply in ipairs(replies) do
    append(fields, reply[1], digits(reply[2]) .. (reply[3] and ' ' .. reply[3] or ''))
    append(times, now, reply[1])
  end
  callWith('HSET', REPLIES, fields)
  callWith('ZADD', CALLERS, times)
end

local function forgetCallers()
  local function before(key, time) return call('ZRANGE', key, 0, time - 1, 'BYSCORE', 'LIMIT', 0, ${FORGOTTEN_MAX}) end
  local gone = before(CALLERS, now - ${RETENTION_MS})
  callWith('HDEL', REPLIES, gone)
  callWith('ZREM', CALLERS, gone)
  deletePosts(gone)
  deletePosts(before(URGENCY, now))
end

local function withText(head, text) return #text <= ${PUBLISHED_BYTES_MAX} and head .. ' ' .. text end
`;

const TERM_LUA = `
local function term()
  return meta.executor ~= '' and now - meta.renewed <= ${TERM_MS} * meta.slowness
    and {meta.executor, now - meta.renewed, meta.lagMs, meta.slowness}
end

local function claimTerm(claim)
  local silentMs = now - meta.renewed
  if not claim or (meta.executor == caller and silentMs < ${RENEW_MS}) then return end
  if term() and not (meta.executor == claim.replaces and silentMs >= claim.ifSilentMs) then return end
  set('executor', caller)
  set('executorName', claim.name)
  set('renewed', now)
  set('lagMs', claim.lagMs)
  set('slowness', claim.slowness)
end

function operations.resign()
  if meta.executor ~= caller then return end
  set('executor', '')
  for _, waiting in ipairs(call('ZRANGE', URGENCY, now, '+inf', 'BYSCORE', 'LIMIT', 0, 1000)) do
    notify(waiting, 'answer ' .. (call('HGET', POSTS, waiting) or 0))
  end
end

-- The executor is notified only of the first post. It gets the others with its next reply.
function operations.post()
  local current, sequence = term(), request.sequence
  if not current or sequence <= math.max(latestReply(caller), call('HGET', POSTS, caller) or 0) then return current end
  -- A post may be lost, so it need not reach the log or a replica. That saves a flush.
  pcall(redis.set_repl, redis.REPL_NONE)
  if call('ZCOUNT', URGENCY, now, '+inf') == 0 then
    notify(meta.executor, withText(string.format('post %s %d %d', caller, sequence, request['until']), ARGV[2]) or 'post')
  end
  call('HSET', POSTS, caller, digits(sequence), caller .. '+', ARGV[2])
  call('ZADD', URGENCY, request['until'], caller)
  pcall(redis.set_repl, redis.REPL_ALL)
  return current
end

local function isWaiting(of, sequence) return tonumber(call('HGET', POSTS, of)) == sequence end

function operations.inquire()
  local sequence, answer = latestReply(caller)
  return {sequence == request.sequence and answer, isWaiting(caller, request.sequence), term()}
end

function operations.withdraw()
  local sequence, answer = latestReply(caller)
  if sequence >= request.sequence then return sequence == request.sequence and answer end
  if now > request['until'] + ${RETENTION_MS / 2} and not isWaiting(caller, request.sequence) then
    return redis.error_reply('TOOLATE the commit is too old to know its outcome')
  end
  storeReplies({{caller, request.sequence}})
  deletePosts({caller})
end
`;

const LOCK_LUA = `
local function lockFor(holder, durationMs)
  set('lock', holder)
  set('lockUntil', now + durationMs)
end

local function passLock()
  call('ZREMRANGEBYSCORE', WAITERS, 0, now - ${WAITER_MS})
  local first = call('ZREM', WAITERS, meta.executor) == 1 and meta.executor or call('ZPOPMIN', WAITERS)[1]
  lockFor(first or '', first == meta.executor and ${LOCK_MS} or ${HANDOVER_MS})
  if first then notify(first, '${LOCK_PASSED}') end
end

-- Reports whether another client holds the commit lock.
local function isLocked()
  if meta.lock ~= '' and meta.lockUntil < now then passLock() end
  return meta.lock ~= '' and meta.lock ~= request.client
end

local function takeLock() lockFor(request.client, ${LOCK_MS}) end

function operations.unlock()
  if meta.lock == request.client then passLock() end
end
`;

export const CALLERS_LUA: string = REPLIES_LUA + TERM_LUA + LOCK_LUA;
