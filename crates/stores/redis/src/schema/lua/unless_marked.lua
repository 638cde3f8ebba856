-- Returns the server time and a marker, if it is stored and has not expired. The last of KEYS has the markers, and the last
-- of ARGV is its key.
local marker = redis.call('HGET', KEYS[#KEYS], ARGV[#ARGV])
if marker then
  local time, expires = redis.call('TIME'), expiry_of(marker)
  if not expires then return UNKNOWN_FORMAT end
  local now = time[1] * 1000000 + time[2]
  if expires > now then return bounded({now, marker}) end
end
