-- Submits several claims atomically. KEYS: per claim its plain key and index key; the token counter; the other queue
-- keys and the tombstones. ARGV: the claims.
local TOKENS = KEYS[2 * #ARGV + 1]
