-- Releases many settled plain leases. One that is not in its plain key, or whose lock has a queue, is declined, and the
-- client sends it alone.
-- KEYS: the plain keys; the index keys; on a quorum node also the tombstones. ARGV: the claim ids in one string.
-- Returns the positions of the declined leases.
local call, sub, keys, ids = redis.call, string.sub, KEYS, ARGV[1]
local count = #ids / 32
local values, no_queue = call('MGET', unpack(keys, 1, count)), call('EXISTS', unpack(keys, count + 1, 2 * count)) == 0
local function set_tombstone(key)
  if key and call('PEXPIRE', key, '9999') == 0 then redis.pcall('SET', key, '1', 'PX', '9999') end
end
-- Joins the first 32 characters of all values, which is cheaper than a loop. It fails if one is missing or shorter.
local _, holders = pcall(struct.pack, string.rep('c32', count), unpack(values))
if no_queue and holders == ids then
  call('DEL', unpack(keys, 1, count))
  for at = 2 * count + 1, #keys do set_tombstone(keys[at]) end
  return {}
end

local declined = {}
for at = 1, count do
  local owns = values[at] and sub(values[at], 1, 32) == sub(ids, 32 * at - 31, 32 * at)
  if owns and (no_queue or call('EXISTS', keys[count + at]) == 0) then
    call('DEL', keys[at])
    set_tombstone(keys[2 * count + at])
  else
    declined[#declined + 1] = at
  end
end
return declined
