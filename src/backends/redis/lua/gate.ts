/** Decides whether a request may run at all. Both scripts contain this part. */
import { LAYOUT } from "./state.ts";

/**
 * `hello` checks that the user may run these commands, because a refusal would end a script
 * halfway. Each number is a valid count of arguments after the key, which the check needs.
 */
const COMMANDS = `HSET = 2, HDEL = 1, HGET = 1, HEXISTS = 1, HKEYS = 0, HLEN = 0, XADD = 3, XTRIM = 2, XRANGE = 2,
    ZADD = 2, ZREM = 1, ZPOPMIN = 0, ZREMRANGEBYSCORE = 2, ZRANGE = 2, ZSCORE = 1, ZCARD = 0, ZCOUNT = 2, ZLEXCOUNT = 2`;

export const GATE_LUA: string = `
-- Names the server's history of writes. It changes with each restart and each failover.
local function lineage()
  local isKnown, isAllowed = pcall(redis.acl_check_cmd, 'INFO', 'replication')
  local info = isKnown and isAllowed and redis.pcall('INFO', 'replication')
  return type(info) == 'string' and match(info, 'master_replid:(%x+)')
end

local function phase() return meta.movePhase == '' and 'none' or meta.movePhase end
local function isServing() return ({none = 1, reopened = 1, opened = 1, discarded = 1})[phase()] end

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
  -- Only a client that may create a store upgrades one, so a command that only looks stops no program.
  local mayUpgrade = meta.layout == 1 and (op == 'check' or request.newId) and isServing()
  if meta.id ~= '' and meta.layout ~= ${LAYOUT} and not mayUpgrade then return 'LAYOUT ' .. meta.layout end
  if present < LASTING or meta.id == '' then return 'GONE some of its keys' end
  if isFirst then return end
  if request.seen > meta.head or (isCommit and request.hasInfo and (lineage() or meta.lineage) ~= meta.lineage) then
    return 'CHANGED the server has changed'
  end
  if request.skips ~= meta.skips then return 'CHANGED revisions were skipped' end
  if op ~= 'commit' and op ~= 'round' and op ~= 'read' and op ~= 'sync' and op ~= 'take' then return end
  if not isServing() then return table.concat({'NOTSERVING', meta.movePhase, meta.moveId, meta.moveOther}, ' ') end
  if (request.tokenBase or meta.tokenBase) ~= meta.tokenBase then return 'CHANGED a move has loaded the store' end
end
`;
