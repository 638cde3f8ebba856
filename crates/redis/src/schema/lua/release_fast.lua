-- The fast path of a release: a plain lease without waiters, or with one that it can be handed to.
-- KEYS: plain key, index key, tombstone; the other queue keys, unless the server accepts undeclared keys.
-- ARGV: claim id; this client's channel, unless the lease is settled; for a cooldown also its length in milliseconds and
-- its note.
if not ARGV[3] then
  local current = redis.pcall('GET', KEYS[1])
  if type(current) == 'string' and string.sub(current, 1, 32) == ARGV[1] then
    if not ARGV[2] and redis.call('EXISTS', KEYS[2], KEYS[3]) == 0 then return redis.call('DEL', KEYS[1]) end
    local released = redis.call('EXISTS', KEYS[2]) == 0
    if released then
      redis.call('DEL', KEYS[1])
    else
      released = hand_off(KEYS[1], KEYS[2], current)
      -- The handoff was not delivered. Restore the lease, and let release.lua continue.
      if released == false then redis.call('SET', KEYS[1], current, 'PX', '1000') end
    end
    if released then
      if redis.call('PEXPIRE', KEYS[3], '9999') == 0 then redis.pcall('SET', KEYS[3], '1', 'PX', '9999') end
      return 1
    end
  end
end
