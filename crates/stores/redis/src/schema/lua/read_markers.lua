-- Returns the server time and all markers. KEYS: the markers of this name and kind.
local time = redis.call('TIME')
return bounded({time[1] * 1000000 + time[2], redis.call('HGETALL', KEYS[1])})
