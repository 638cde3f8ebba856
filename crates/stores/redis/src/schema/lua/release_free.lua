-- Releases one settled plain lease whose lock has no queue, and returns nothing in any other case.
-- KEYS: plain key, index key. ARGV: claim id.
local call, current = redis.call, redis.pcall('GET', KEYS[1])
if type(current) == 'string' and string.sub(current, 1, 32) == ARGV[1] and call('EXISTS', KEYS[2]) == 0 then
  return call('DEL', KEYS[1])
end
