-- Releases many settled plain leases. One that is not in its plain key, or whose lock has a queue, is declined, and the
-- client sends it alone.
-- KEYS: the plain keys; the index keys. ARGV: the claim ids in one string. Returns the positions of the declined leases.
local call, sub, keys, ids = redis.call, string.sub, KEYS, ARGV[1]
local count = #ids / 32
local values, no_queue = call('MGET', unpack(keys, 1, count)), call('EXISTS', unpack(keys, count + 1)) == 0
-- Joins the first 32 characters of all values, which is cheaper than a loop. It fails if one is missing or shorter.
local _, holders = pcall(struct.pack, string.rep('c32', count), unpack(values))
if no_queue and holders == ids then
  call('DEL', unpack(keys, 1, count))
  return {}
end

local released, declined = {}, {}
for at = 1, count do
  local owns = values[at] and sub(values[at], 1, 32) == sub(ids, 32 * at - 31, 32 * at)
  if owns and (no_queue or call('EXISTS', keys[count + at]) == 0) then
    released[#released + 1] = keys[at]
  else
    declined[#declined + 1] = at
  end
end
if released[1] then call('DEL', unpack(released)) end
return declined
