-- Reads a lock's state without changing it. KEYS: plain key, waiters, holders, deadlines, index.
local time = redis.call('TIME')
local current = redis.pcall('GET', KEYS[1])
if type(current) == 'table' then
  if string.sub(current.err, 1, 9) ~= 'WRONGTYPE' then return current end
  -- As in `load_lock`, a key of another type is a third-party lock if it expires.
  current = redis.call('TYPE', KEYS[1]).ok
  if redis.call('PTTL', KEYS[1]) < 0 then return {'T', time[1], current} end
end
-- A third-party value can be huge, and only its start is used. No lease comes near the larger limit.
if current then current = string.sub(current, 1, string.sub(current, 33, 33) == '|' and 65536 or 256) end
-- This many entries would exceed the limit, so do not load them.
if redis.call('ZCARD', KEYS[4]) > 50000 then return TOO_LARGE end
return bounded({'l', time[1] * 1000000 + time[2], current or '', current and redis.call('PTTL', KEYS[1]) or -2,
  redis.call('ZRANGE', KEYS[2], 0, -1, 'WITHSCORES'), redis.call('ZRANGE', KEYS[3], 0, -1, 'WITHSCORES'),
  redis.call('ZRANGE', KEYS[4], 0, -1, 'WITHSCORES'), redis.call('HGETALL', KEYS[5])})
