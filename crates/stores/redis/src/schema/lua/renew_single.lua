-- Renews one plain lease without its tombstone. KEYS: the plain key. ARGV: its id followed by `|`, TTL, tenure.
local time = redis.call('TIME')
local result = renew(KEYS[1], call('MGET', KEYS[1])[1], ARGV[1], string.format('%d', ARGV[2] - 1), ARGV[3],
  tonumber(ARGV[2]))
return {time[1] * 1000000 + time[2], result}
