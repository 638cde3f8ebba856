-- Returns the server time, and one marker if it is stored. KEYS: the markers of this name and kind. ARGV: key.
local time = redis.call('TIME')
return bounded({time[1] * 1000000 + time[2], redis.call('HGET', KEYS[1], ARGV[1]) or nil})
