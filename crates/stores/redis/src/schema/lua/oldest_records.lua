-- Reads one page of history, oldest first, up to the first record below a given age. Returns the last id and all names.
-- KEYS: all ids, all records. ARGV: the last id that was read, the size of the page, and the age in microseconds.
local time = redis.call('TIME')
local newest = time[1] * 1000000 + time[2] - ARGV[3]
-- A binary search, because the permissions of Redisson's layout lack ZRANGEBYSCORE.
local first, beyond = 0, redis.call('ZCARD', KEYS[1])
while first < beyond do
  local middle = math.floor((first + beyond) / 2)
  if tonumber(redis.call('ZRANGE', KEYS[1], middle, middle)[1]) > tonumber(ARGV[1]) then beyond = middle else first = middle + 1 end
end
local ids, names = redis.call('ZRANGE', KEYS[1], first, first + ARGV[2] - 1), {}
for at, id in ipairs(ids) do
  local made, name = string.match(redis.call('HGET', KEYS[2], id) or '', '^(%d+)\31[^\31]*\31([^\31]*)\31')
  if made and tonumber(made) > newest then break end
  names[at] = name or ''
end
return {ids[#names] or '', names}
