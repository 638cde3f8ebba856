-- Releases a plain lease whose lock has no queue, once its marker is set. KEYS after the markers: plain key, index key; the
-- tombstone, unless the lease is settled. ARGV after the marker: claim id. Returns 1 if it was released, the server time,
-- and the marker that was there.
local current, released = redis.pcall('GET', KEYS[2]), 0
if type(current) == 'string' and string.sub(current, 1, 32) == ARGV[5] and redis.call('EXISTS', KEYS[3]) == 0 then
  released = redis.call('DEL', KEYS[2])
  if KEYS[4] and redis.call('PEXPIRE', KEYS[4], '9999') == 0 then redis.pcall('SET', KEYS[4], '1', 'PX', '9999') end
end
return bounded({released, now, existing})
