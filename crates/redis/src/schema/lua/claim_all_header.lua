-- States several claims as one. KEYS: tokens; for each the plain key and what is known of its line; in a cluster all
-- others of these lines as well. ARGV: the claims.
local TOKENS = KEYS[1]
