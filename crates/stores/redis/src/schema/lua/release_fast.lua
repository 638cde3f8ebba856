-- The fast path of a release: a plain lease without waiters, or whose first waiter is exclusive and can be notified.
-- KEYS: plain key, index key, tombstone; the other queue keys, unless the server accepts undeclared keys.
-- ARGV: claim id; this client's channel, unless the lease is settled; for a cooldown also its length in milliseconds and
-- its note.
if not ARGV[3] then
  local current = redis.pcall('GET', KEYS[1])
  if type(current) == 'string' and string.sub(current, 1, 32) == ARGV[1] then
    if not ARGV[2] and redis.call('EXISTS', KEYS[2], KEYS[3]) == 0 then return redis.call('DEL', KEYS[1]) end
    local function notifies_first_waiter()
      local base = string.sub(KEYS[2], 1, -2)
      local first = redis.call('ZRANGE', base .. 'p', '0', '0')[1]
      if not first or string.sub(first, 34, 49) ~= '1fffffff1fffffff' then return false end
      local id, time = string.sub(first, 1, 32), redis.call('TIME')
      local channel = redis.call('HGET', KEYS[2], 'c' .. id)
      local expires = tonumber(redis.call('ZSCORE', base .. 'u', id) or 0)
      if not channel or expires <= time[1] * 1000000 + time[2] then return false end
      -- A broadcast channel cannot tell whether the waiter received the message.
      local kind = string.sub(channel, 9, 9)
      return kind ~= '~' and redis.pcall(kind == '{' and 'SPUBLISH' or 'PUBLISH', channel, id) ~= 0
    end
    if redis.call('EXISTS', KEYS[2]) == 0 or notifies_first_waiter() then
      redis.call('DEL', KEYS[1])
      if redis.call('PEXPIRE', KEYS[3], '9999') == 0 then redis.pcall('SET', KEYS[3], '1', 'PX', '9999') end
      return 1
    end
  end
end
