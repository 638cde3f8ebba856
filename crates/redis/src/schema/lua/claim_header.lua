-- States a claim. KEYS: plain, what is known of its line, tombstone, tokens; in a cluster all others of the line as well.
-- ARGV: the plain lease that it would be, for how many milliseconds it lives and its tombstone, after and until when it
-- may be granted, in the clock's 16 digits; and the claim.
local TOKENS = KEYS[4]
