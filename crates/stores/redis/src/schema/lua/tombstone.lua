-- Writes a tombstone, or extends it. KEYS: the tombstone. ARGV: its TTL in milliseconds.
-- A full server rejects only a script's first write, and PEXPIRE needs no memory.
if redis.call('PEXPIRE', KEYS[1], ARGV[1]) == 0 then redis.call('SET', KEYS[1], '1', 'PX', ARGV[1]) end
