-- Removes a marker. KEYS: the markers of this name and kind. ARGV: key. Returns 1 if an unexpired one existed.
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local marker = redis.call('HGET', KEYS[1], ARGV[1])
if not marker then return 0 end
local expires = expiry_of(marker)
if not expires then return UNKNOWN_FORMAT end
redis.call('HDEL', KEYS[1], ARGV[1])
if expires <= now then return 0 end
return 1
