-- Sets a marker unless it exists. KEYS: the markers of this name and kind. ARGV: key, lifetime in microseconds, author,
-- text. Returns the server time, and the existing marker if there is one.
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local all = redis.call('HGETALL', KEYS[1])
for at = 2, #all, 2 do
  if not expiry_of(all[at]) then return UNKNOWN_FORMAT end
end
local last, existing = 0, nil
for at = 1, #all, 2 do
  local expires = expiry_of(all[at + 1])
  if expires <= now then
    redis.call('HDEL', KEYS[1], all[at])
  else
    last = math.max(last, expires)
    if all[at] == ARGV[1] then existing = all[at + 1] end
  end
end
if not existing then
  local expires = now + ARGV[2]
  redis.call('HSET', KEYS[1], ARGV[1], string.format('%.0f|%.0f|%s|%s', now, expires, ARGV[3], ARGV[4]))
  last = math.max(last, expires)
end
-- Also for an existing marker: WAIT covers it only after a write on this connection.
redis.call('PEXPIREAT', KEYS[1], string.format('%.0f', math.ceil(last / 1000)))
return bounded({now, existing})
