-- Ends a claim. KEYS: the lock and the claim's tombstone. ARGV: the cluster flag, the claim's id, and the milliseconds
-- and note of a cooldown. Returns 1 if the claim held the lock.
local lock, lasting = read_lock(KEYS[1]), tonumber(ARGV[3])
local lease = lease_of(lock, ARGV[2])
if lease and lasting > 0 then
  write(lock, COOLDOWN, num(lease.first) .. '|' .. lease.owner .. '|' .. ARGV[4], lasting)
  call('HDEL', lock.key, LEASE)
elseif lease then
  delete(lock)
end
if lease or call('PTTL', KEYS[2]) < TOMBSTONE_MARGIN then set_tombstone(KEYS[2], TOMBSTONE_MARGIN) end
return lease and 1 or 0
