/**
 * The end of the script, and the script as a whole. It takes one JSON request, whose `op` names an
 * operation. It returns the revision, the time, the next expiry of a lease, a notice and the result.
 *
 * Invariants:
 * - I1 Every request passes the checks in `main` before anything is written.
 * - I2 A client works only on the store that it first met, and only while that store is complete.
 * - I3 After a change of server, `hello` skips the revisions that the old server may have given out.
 *   No revision is then used twice, and tokens grow.
 * - I4 Redis refuses the whole script on a replica, because it is not marked `no-writes`.
 */
import { SKIPS_MAX } from "../../../contract/epoch.ts";
import { CALLERS_LUA } from "./callers.ts";
import { CHECKS_LUA, RESERVES } from "./checks.ts";
import { COMMANDS_LUA } from "./commands.ts";
import { MOVES_LUA } from "./moves.ts";
import { ROUNDS_LUA } from "./rounds.ts";
import { HISTORY_BYTES_MAX, ROWS_LUA } from "./rows.ts";
import { LAYOUT, STATE_LUA } from "./state.ts";

/** Tokens grow if the new server's clock is behind the old one's by less than this. */
export const CLOCK_BEHIND_MS_MAX = 10_000;
/** A store gives out fewer revisions than this in `CLOCK_BEHIND_MS_MAX`. */
const SKIP_MIN = 1_000_000;
const TIDY_MS = 100;

/**
 * `hello` checks that the user may run these commands, because a refusal would end a script halfway.
 * Each has a valid number of arguments after its key.
 */
const COMMANDS = `HSET = 2, HDEL = 1, HGET = 1, HEXISTS = 1, HKEYS = 0, HLEN = 0, XADD = 3, XTRIM = 2, XRANGE = 2,
    ZADD = 2, ZREM = 1, ZPOPMIN = 0, ZREMRANGEBYSCORE = 2, ZRANGE = 2, ZSCORE = 1, ZCARD = 0, ZCOUNT = 2, ZLEXCOUNT = 2`;

const HELLO_LUA = `
-- Names the server's history of writes. It changes with each restart and each failover.
local function lineage()
  local isKnown, isAllowed = pcall(redis.acl_check_cmd, 'INFO', 'replication')
  local info = isKnown and isAllowed and redis.pcall('INFO', 'replication')
  return type(info) == 'string' and match(info, 'master_replid:(%x+)')
end

local function create()
  for _, key in ipairs({ROWS, LEASES, REPLIES}) do call('HSET', key, '', '') end
  for _, key in ipairs({INDEX, OWNED}) do call('ZADD', key, 0, '') end
  for _, key in ipairs({EXPIRY, CALLERS}) do call('ZADD', key, '+inf', '') end
  set('layout', ${LAYOUT})
  set('id', request.newId)
  set('lineage', lineage() or '')
  set('tokenBase', now * 1000)
  set('head', 1)
  addEntry(cmsgpack.pack({}))
end

local function skipTo(revision)
  set('head', revision)
  set('skipped', revision)
  addEntry('')
end

-- Tokens stay below the time in microseconds, apart from the minimum skip. Without INFO, two signs
-- of a new server remain: it lacks this script, or a revision that the client has seen.
function operations.hello()
  if meta.id == '' then
    create()
    return {meta.id, meta.tokenBase, meta.lineage ~= '', false, ''}
  end
  local current, byClock = lineage(), now * 1000 - meta.tokenBase
  local isNew = request.isUncached
  -- If another client has come first, the lost revision is within its skip.
  local hasLost = request.seen > meta.head or oldestFor(request.seen) > meta.compacted
  if current and meta.lineage ~= '' then isNew = current ~= meta.lineage end
  if isNew or request.seen > meta.head then
    local kept, earlier = meta.head, {}
    skipTo(math.max(math.max(meta.head, request.seen) + ${SKIP_MIN}, byClock))
    for skip in string.gmatch(',' .. meta.skips, ',%b[]') do if #earlier < ${SKIPS_MAX - 1} then append(earlier, skip) end end
    set('skips', '[' .. digits(kept) .. ',' .. digits(meta.head) .. ']' .. table.concat(earlier))
    set('started', now)
  elseif not current and byClock - ${CLOCK_BEHIND_MS_MAX * 1_000} >= meta.head + ${SKIP_MIN} then
    -- The server may have changed without a sign. A skip is harmless if it has not.
    skipTo(byClock - ${CLOCK_BEHIND_MS_MAX * 1_000})
  end
  if current then set('lineage', current) end
  return {meta.id, meta.tokenBase, current and true or false, hasLost, meta.skips}
end
`;

const MAIN_LUA = `
-- Frees memory. Returns the first reserve of a full Redis that has room, and whether the newest
-- commit was trimmed too.
function operations.trim()
  trimHistory(true)
  local hasNewest = request.includesNewest and isServing() and trimNewestEntry()
  return {openReserve(), hasNewest or false}
end

local function forbiddenCommand()
  for command, arity in pairs({${COMMANDS}}) do
    if not redis.acl_check_cmd(command, META, unpack({'*', '0', '0'}, 1, arity)) then return command end
  end
end

-- Returns the reason why the request must not run, if there is one.
local function objection(op, isCommit)
  local present = call('EXISTS', unpack(KEYS, 1, LASTING))
  local isFirst = op == 'hello' or op == 'check'
  local forbidden = isFirst and forbiddenCommand()
  if forbidden then return 'NOPERM this user may not run ' .. forbidden end
  if present == 0 and not request.store then return not request.newId and 'NOSTORE missing' end
  if present == 0 then return 'GONE all of its keys' end
  if request.store and meta.id ~= '' and meta.id ~= request.store then return 'GONE replaced' end
  if meta.id ~= '' and meta.layout ~= ${LAYOUT} then return 'LAYOUT ' .. meta.layout end
  if present < LASTING or meta.id == '' then return 'GONE some of its keys' end
  if isFirst then return end
  if request.seen > meta.head or (isCommit and request.hasInfo and (lineage() or meta.lineage) ~= meta.lineage) then
    return 'CHANGED the server has changed'
  end
  if request.skips ~= meta.skips then return 'CHANGED revisions were skipped' end
  if op ~= 'commit' and op ~= 'round' and op ~= 'read' and op ~= 'sync' then return end
  if not isServing() then return table.concat({'NOTSERVING', meta.movePhase, meta.moveId, meta.moveOther}, ' ') end
  if (request.tokenBase or meta.tokenBase) ~= meta.tokenBase then return 'CHANGED a move has loaded the store' end
end

local function tidy()
  local isDue = now - meta.tidied >= ${TIDY_MS}
  if isDue or request.isFull or meta.historyBytes > ${HISTORY_BYTES_MAX} then trimHistory(request.isFull) end
  if not isDue then return end
  forgetCallers()
  set('tidied', now)
end

local function main(op)
  local isCommit = op == 'commit' or op == 'round'
  local reason = objection(op, isCommit or op == 'move')
  if reason then return redis.error_reply(reason) end
  if op == 'check' then return 1 end
  local isBlocked, result = isLocked(), 'locked'
  if not isBlocked and (isCommit or op == 'sync' or op == 'read') and isServing() then endDueLeases() end
  if isBlocked and request.needsLock then
    call('ZADD', WAITERS, 'NX', now, request.client)
  else
    result = operations[op]() or false
    if request.needsLock and not request.takesLock then operations.unlock() end
    local mayGrow = isCommit or request['do'] == 'load'
    if mayGrow and reserve < ${RESERVES.deadlines} then set('reserveFrom' .. reserve + 1, meta.bytes) end
    if isCommit or notice then tidy() end
  end
  saveMeta()
  if type(result) == 'table' and result.err then return result end
  return {meta.head, now, isServing() and nextExpiry() or false, notice, result}
end

return main(request.op)
`;

/** The script without its first line. Lua needs each function before its first use. */
export const BODY: string = [
  STATE_LUA,
  ROWS_LUA,
  CALLERS_LUA,
  CHECKS_LUA,
  COMMANDS_LUA,
  ROUNDS_LUA,
  HELLO_LUA,
  MOVES_LUA,
  MAIN_LUA,
].join("");

/** The first lines that make the variants of the script. */
export const HEADERS: Readonly<Record<"usual" | "growing" | "hello", string>> = {
  usual: "#!lua flags=allow-oom\n",
  /** A full Redis refuses this variant before it starts. */
  growing: "#!lua\n",
  /** Only `hello` loads this variant, so a server that lacks it may be a new one. */
  hello: "#!lua flags=allow-oom\n-- hello\n",
};
export type Variant = keyof typeof HEADERS;
