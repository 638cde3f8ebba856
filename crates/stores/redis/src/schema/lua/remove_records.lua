-- Removes a name's records of a given age, and returns their number. KEYS: all ids, all records, this name's ids. ARGV:
-- the age in microseconds, and 1 to only count them.
local time = redis.call('TIME')
local newest, count = time[1] * 1000000 + time[2] - ARGV[1], 0
for _, id in ipairs(redis.call('ZRANGE', KEYS[3], 0, 1999)) do
  local made = tonumber(string.match(redis.call('HGET', KEYS[2], id) or '', '^%d+'))
  if made and made > newest then break end
  count = count + 1
  if ARGV[2] ~= '1' then
    redis.call('HDEL', KEYS[2], id)
    redis.call('ZREM', KEYS[1], id)
    redis.call('ZREM', KEYS[3], id)
  end
end
return count
