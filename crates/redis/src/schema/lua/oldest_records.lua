-- Reads one page of history, oldest first, up to the first record below a given age. Returns the last id and all names.
-- KEYS: all ids, all records. ARGV: the lower bound of the ids, the size of the page, and the age in microseconds.
local time = redis.call('TIME')
local newest = time[1] * 1000000 + time[2] - ARGV[3]
local ids, names = redis.call('ZRANGEBYSCORE', KEYS[1], ARGV[1], '+inf', 'LIMIT', '0', ARGV[2]), {}
for at, id in ipairs(ids) do
  local made, name = string.match(redis.call('HGET', KEYS[2], id) or '', '^(%d+)\31[^\31]*\31([^\31]*)\31')
  if made and tonumber(made) > newest then break end
  names[at] = name or ''
end
return {ids[#names] or '', names}
