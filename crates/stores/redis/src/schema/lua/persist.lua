-- Lets tombstone.lua write a claim's tombstone only if it has none, because the TTL of an existing one may record a
-- renewal. KEYS: tombstone, plain key. ARGV: the tombstone's TTL in milliseconds; its TTL if the claim is held; claim id.
if redis.call('EXISTS', KEYS[1]) == 1 then return end
local current = redis.pcall('GET', KEYS[2])
local ARGV = type(current) == 'string' and string.sub(current, 1, 32) == ARGV[3] and {ARGV[2]} or ARGV
