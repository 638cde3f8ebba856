-- Submits a claim. KEYS: plain key, index key, tombstone, token counter; the other queue keys and the witness, if they must
-- be declared.
-- ARGV: the plain lease for the fast path; its TTL in milliseconds; its tombstone's, which is empty for a fresh claim;
-- the range of server times in which it may be granted, as two 16-digit numbers; the claim; 'woken', if its
-- waiter has just been woken; the witness that it has last seen, with its position.
local TOKENS = KEYS[4]
