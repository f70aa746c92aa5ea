/**
 * The part of the script that performs the steps of a move (`commands/moves.ts`).
 *
 * Invariants:
 * - I1 Unless the store is serving, `main` refuses every operation on keys or leases, and no lease ends.
 * - I2 Loaded keys are older than `meta.compacted`, so they need no history.
 */
import { MOVE_PAGE_BYTES, MOVE_PAGE_KEYS } from "../../../contract/move.ts";

/** The results of a step that was not performed. */
export const OUTDATED = 1;
export const HAS_DATA = 2;
export const LACKS_KEYS = 3;

export const MOVES_LUA: string = String.raw`
-- Returns the rows after a key, and the TTLs of their leases. The keys of an ended lease are left out.
local function pageAfter(last)
  local found, leases, ttls = {}, {}, {['0'] = true}
  repeat
    local keys = listKeys(last .. '\0', nil, ${MOVE_PAGE_KEYS})
    for i = 1, (fetch(keys, ${MOVE_PAGE_BYTES})) do
      local id = leaseOf(rows[keys[i]])
      if ttls[id] == nil then
        ttls[id] = tonumber(call('HGET', LEASES, id)) or false
        if ttls[id] then append(leases, id, ttls[id]) end
      end
      if ttls[id] then append(found, keys[i], rows[keys[i]]) end
      last = keys[i]
    end
  until #found > 0 or #keys == 0
  return found, leases
end

function operations.show()
  local found, leases = {}, {}
  if request.after then found, leases = pageAfter(request.after) end
  return {phase(), meta.moveId, meta.moveOther, meta.head, meta.tokenBase, found, leases, request.status and steps.status() or false}
end

local function loadPage()
  local keys, writes, sweeps = {}, {}, {}
  for _, lease in ipairs(request.leases) do steps.grant({id = lease[1], ttlMs = lease[2]}) end
  for i, row in ipairs(request.rows) do keys[i] = row[1] end
  fetch(keys)
  for _, row in ipairs(request.rows) do
    if not rows[row[1]] then
      append(writes, 0, row[1])
      writes[#writes + 1] = format(row[3], row[4], row[5], row[6], row[2])
    end
  end
  store(writes)
  for _, key in ipairs(request.entryKeys) do append(sweeps, now, key) end
  sweepLater(sweeps)
end

-- Deletes some of what was loaded. Returns true if nothing is left.
local function discardPage()
  local keys = listKeys('', nil, ${MOVE_PAGE_KEYS})
  delete(keys)
  if #keys > 0 then return false end
  local ids = call('ZRANGE', EXPIRY, '-inf', '(+inf', 'BYSCORE', 'LIMIT', 0, ${MOVE_PAGE_KEYS})
  callWith('HDEL', LEASES, ids)
  callWith('ZREM', EXPIRY, ids)
  return #ids == 0
end

function operations.move()
  local step, to = request['do'], request.to
  if phase() ~= request.from.phase or meta.moveId ~= request.from.id then return ${OUTDATED} end
  if isServing() then endDueLeases() end
  if step == 'open' and call('ZCARD', INDEX) - 1 < request.keys then return ${LACKS_KEYS} end
  if step == 'begin' then
    if call('ZCARD', INDEX) > 1 then return ${HAS_DATA} end
    -- See firstRevision in the contract.
    skipTo(math.max(request.revision, meta.head, meta.tokenBase + meta.head - request.tokenBase) + 1)
    set('compacted', meta.head)
    set('tokenBase', request.tokenBase)
  elseif step == 'load' then loadPage()
  elseif step == 'discard' then to.phase = discardPage() and 'discarded' or to.phase
  -- Nobody could renew a lease during the move, so each gets its whole TTL.
  elseif step == 'open' or step == 'reopen' then set('started', now) end
  set('movePhase', to.phase)
  set('moveId', to.id)
  set('moveOther', to.other)
  return operations.show()
end
`;
