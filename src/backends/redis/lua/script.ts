/**
 * The end of the script, and the script as a whole. It takes one JSON request, whose `op` names an
 * operation. It returns the revision, the time, the next expiry of a lease, a notice and the result.
 *
 * Invariants:
 * - I1 Every request passes the checks in `main` before anything is written.
 * - I2 A client uses only the store that it first connected to, and only while that is complete.
 * - I3 After a change of server, `hello` skips the revisions that the old server may have given out.
 *   No revision is then used twice, and tokens grow.
 * - I4 Redis refuses the whole script on a replica, because it is not marked `no-writes`.
 */
import { SKIPS_MAX } from "../../../contract/epoch.ts";
import { DATA_FORMAT } from "../../../contract/formats.ts";
import { upgradeLua } from "../../../upgrade/redis.ts";
import { ENTRIES_LUA } from "../limits/entries.ts";
import { CALLERS_LUA } from "./callers.ts";
import { CHECKS_LUA, RESERVE_LUA } from "./checks.ts";
import { COMMANDS_LUA } from "./commands.ts";
import { GATE_LUA } from "./gate.ts";
import { MOVES_LUA } from "./moves.ts";
import { ROUNDS_LUA } from "./rounds.ts";
import { HISTORY_BYTES_MAX, ROWS_LUA } from "./rows.ts";
import { LAYOUT, STATE_LUA } from "./state.ts";

/** Tokens grow if the new server's clock is behind the old one's by less than this. */
export const CLOCK_BEHIND_MS_MAX = 10_000;
/** A store gives out fewer revisions than this in `CLOCK_BEHIND_MS_MAX`. */
const SKIP_MIN = 1_000_000;
const TIDY_MS = 100;

const HELLO_LUA = `
local function create()
  for _, key in ipairs({ROWS, LEASES, REPLIES}) do call('HSET', key, '', '') end
  for _, key in ipairs({INDEX, OWNED}) do call('ZADD', key, 0, '') end
  for _, key in ipairs({EXPIRY, CALLERS}) do call('ZADD', key, '+inf', '') end
  set('layout', ${LAYOUT})
  set('dataFormat', ${DATA_FORMAT})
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
    return {meta.id, meta.tokenBase, meta.lineage ~= '', false, '', meta.dataFormat}
  end
  if meta.layout < ${LAYOUT} then raiseLayout() end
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
  return {meta.id, meta.tokenBase, current and true or false, hasLost, meta.skips, meta.dataFormat}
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
  local sweeps = op == 'read' or op == 'commit' or op == 'trim'
  local hasMoreToSweep = sweeps and isServing() and sweepEntries(0)
  if not isBlocked and (isCommit or op == 'sync' or op == 'read') and isServing() then endDueLeases() end
  if isBlocked and request.needsLock then
    local hasWaited = call('ZADD', WAITERS, 'NX', now, request.client) == 0
    -- An executor that waits is not silent, and a take-over would only add waiters. One that keeps
    -- missing its turn never counts as waiting, so it is replaced.
    if hasWaited and meta.executor == caller then claimTerm(request.claim) end
  else
    result = operations[op]() or false
    if request.needsLock and not request.takesLock then operations.unlock() end
    if isCommit or request['do'] == 'load' then noteGrowth() end
    if isCommit or notice then tidy() end
  end
  saveMeta()
  if type(result) == 'table' and result.err then return result end
  local expiry = isServing() and nextExpiry()
  -- This makes the client poll again at once.
  if hasMoreToSweep then expiry = math.min(expiry or now, now) end
  return {meta.head, now, expiry or false, notice, result}
end

return main(request.op)
`;

/** The script without its first line. Lua needs each function before its first use. */
export const BODY: string = [
  STATE_LUA,
  GATE_LUA,
  ROWS_LUA,
  ENTRIES_LUA,
  CALLERS_LUA,
  RESERVE_LUA,
  ROUNDS_LUA,
  // Lua defines the functions again for each request, so rounds and posts skip these parts.
  "if not operations[request.op] then",
  CHECKS_LUA,
  COMMANDS_LUA,
  upgradeLua(LAYOUT),
  HELLO_LUA,
  MOVES_LUA,
  "end",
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
