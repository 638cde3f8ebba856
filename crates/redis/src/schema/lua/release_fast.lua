-- The head of release.lua: a plain lease that nobody waits for, or somebody to whom it can be handed on. KEYS: plain, what is
-- known of its line, tombstone; in a cluster all others of the line as well. ARGV: id, our channel; and if the name is to
-- be left shut, for how many milliseconds, and why.
if not ARGV[3] then
  local stands = redis.pcall('GET', KEYS[1])
  if type(stands) == 'string' and string.sub(stands, 1, 32) == ARGV[1] then
    local gone = redis.call('EXISTS', KEYS[2]) == 0
    if gone then
      redis.call('DEL', KEYS[1])
    else
      gone = pass_on(KEYS[1], KEYS[2])
      -- Nobody heard it, and the law goes on from what was.
      if gone == false then redis.call('SET', KEYS[1], stands, 'PX', '1000') end
    end
    if gone then
      if redis.call('PEXPIRE', KEYS[3], '9999') == 0 then redis.pcall('SET', KEYS[3], '1', 'PX', '9999') end
      return 1
    end
  end
end
