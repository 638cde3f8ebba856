-- Ends a cooldown if it is still the one that the client has read. KEYS: the lock. ARGV: the cluster flag, and the token
-- of the lease that started the cooldown. Returns 1 if it ended.
local lock = read_lock(KEYS[1])
if lock.kind ~= 'cooldown' or string.match(lock.text, '^%d+') ~= ARGV[2] then return 0 end
delete(lock)
return 1
