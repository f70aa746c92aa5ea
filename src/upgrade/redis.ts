/** The part of Redis's script that upgrades layout 1, which data formats 1 and 2 share. */
import { DATA_FORMAT } from "../contract/formats.ts";

export function upgradeLua(layout: number): string {
  return `
-- From now on, every request of an earlier release fails. Its calls that wait for the executor never run.
local function raiseLayout()
  callWith('HDEL', POSTS, call('HKEYS', POSTS))
  call('ZREMRANGEBYSCORE', URGENCY, '-inf', '+inf')
  set('executor', '')
  set('layout', ${layout})
end

-- The entries of rate limits have no revisions, so this compares their values. Each of "changes" is a key,
-- the value that it must have, and its new value. False stands for a missing key.
function operations.upgradeEntries()
  local keys, old, new, sweeps = {}, {}, {}, {}
  local head = string.format('%d %d 1 0 ', meta.head, meta.head)
  for _, change in ipairs(request.changes) do
    local key, before, after = change[1], change[2], change[3]
    local row = call('HGET', ROWS, key)
    if (row and select(2, splitRow(row))) ~= before then return 0 end
    keys[key], old[key], new[key] = true, row, after and head .. after
    if after then append(sweeps, now, key) end
  end
  storeRows(keys, old, new)
  sweepLater(sweeps)
  return 1
end

function operations.upgraded()
  set('dataFormat', ${DATA_FORMAT})
end
`;
}
