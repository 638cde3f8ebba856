-- Releases settled leases and wakes Redisson's waiters. One that is not held, has a lock delay, or has the queue of a fair
-- lock behind it is declined, and the client sends it alone.
-- KEYS: the locks. ARGV: the cluster flag; the claim ids in one string.
-- Returns the positions of the declined leases, or 1 if there are none.
local call, keys, ids = redis.call, KEYS, ARGV[2]
-- As in lock.lua, the queues are not declared, and one that is refused counts as absent.
local queues = {}
for at = 1, #keys do queues[at] = derived_name('redisson_lock_queue', keys[at]) end
local _, queue_count = pcall(call, 'EXISTS', unpack(queues))

local released, declined = {}, nil
for at = 1, #keys do
  local key = keys[at]
  local lease = redis.pcall('HGET', key, 'leasehold:lease')
  if type(lease) == 'string' and string.sub(lease, 1, 32) == string.sub(ids, 32 * at - 31, 32 * at)
    and string.find(lease, '^|%d+|%d+|%d+|0|0|', 33) and call('HLEN', key) == 1
    and (queue_count == 0 or select(2, pcall(call, 'EXISTS', queues[at])) ~= 1) then
    released[#released + 1] = key
  else
    declined = declined or {}
    declined[#declined + 1] = at
  end
end
if released[1] then call('DEL', unpack(released)) end
for at = 1, #released do publish(released[at], WAKE_ONE) end
return declined or 1
