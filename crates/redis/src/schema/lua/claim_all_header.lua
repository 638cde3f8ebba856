-- Submits several claims atomically. KEYS: the token counter; per claim its plain key and index key; in a cluster also
-- the other queue keys. ARGV: the claims.
local TOKENS = KEYS[1]
