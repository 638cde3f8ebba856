-- Returns the ids of one page of history, newest first, and their records. KEYS: the ids, all records. ARGV: the upper
-- and lower bound of the ids, and the size of the page.
local ids = redis.call('ZREVRANGEBYSCORE', KEYS[1], ARGV[1], ARGV[2], 'LIMIT', '0', ARGV[3])
return bounded({ids, ids[1] and redis.call('HMGET', KEYS[2], unpack(ids)) or {}})
