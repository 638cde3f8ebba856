-- Records a client's node list and returns those of other clients. KEYS: the lists. ARGV: this list and its epoch.
-- Returns the highest epoch and its list. Unless this client is behind, the other lists of its epoch that were seen in
-- the last day follow.
local own_list, epoch = ARGV[1], tonumber(ARGV[2])
local now = tonumber(redis.call('TIME')[1])
local all = redis.call('HGETALL', KEYS[1])
local top, top_list, old, others = epoch, own_list, {}, {}
for i = 1, #all, 2 do
  local list_epoch, seen_at = string.match(all[i + 1], '^(%d+) (%d+)$')
  list_epoch, seen_at = tonumber(list_epoch or 0), tonumber(seen_at or 0)
  if list_epoch > top then top, top_list = list_epoch, all[i] end
  if all[i] ~= own_list then
    if list_epoch < epoch or math.abs(now - seen_at) > 86400 then
      old[#old + 1] = all[i]
    else
      others[#others + 1] = all[i]
    end
  end
end
if top > epoch then return bounded({string.format('%.0f', top), top_list}) end
for _, list in ipairs(old) do redis.call('HDEL', KEYS[1], list) end
redis.call('HSET', KEYS[1], own_list, string.format('%.0f %.0f', epoch, now))
table.insert(others, 1, own_list)
table.insert(others, 1, string.format('%.0f', top))
return bounded(others)
