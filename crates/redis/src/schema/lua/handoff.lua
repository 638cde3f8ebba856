-- Hands a released lock to the first waiter, if it is exclusive. A waiter that accepts a direct handoff is granted the
-- lock here and receives the grant in its notification; any other is only notified. Returns whether the notification
-- was delivered, or nil, with nothing changed, if this fast path does not apply.
--
-- The releasing client cannot know the waiter's tombstone, so a direct handoff needs a server that accepts undeclared
-- keys. On any other, the client passes more than three keys.
--
-- Third-party clients do not queue, so they get the lock only while its key is absent. Unless the waiter asked for strict
-- order, the key is therefore freed whenever the released `lease` lasted into another period of the server's clock.
local FREE_PERIOD = 10000
local function hand_off(key, index, lease)
  local base = string.sub(index, 1, -2)
  local waiters_key, deadlines_key = base .. 'p', base .. 'u'
  local first = redis.call('ZRANGE', waiters_key, '0', '0')[1]
  if not first or string.sub(first, 34, 49) ~= '1fffffff1fffffff' then return nil end
  local id, time = string.sub(first, 1, 32), redis.call('TIME')
  local now_micros = time[1] * 1000000 + time[2]
  local fields = redis.call('HMGET', index, id, 'c' .. id)
  if not fields[2] or tonumber(redis.call('ZSCORE', deadlines_key, id) or 0) <= now_micros then return nil end
  -- The number of tokens for a direct handoff, or 0 if the waiter must resubmit its claim.
  local run = not KEYS[4] and tonumber(string.sub(first, 58, 65), 16) or 0
  if string.sub(first, 33, 33) ~= 'F' then
    local since = lease and tonumber(string.match(lease, '^|%d+|%d+|%d+|%d+|(%d+)|', 33))
    if not since or since < now_micros - now_micros % FREE_PERIOD then run = 0 end
  end
  if run == 0 then
    local kind = string.sub(fields[2], 9, 9)
    -- A broadcast channel cannot tell whether the waiter received the message.
    if kind == '~' or redis.pcall(kind == '{' and 'SPUBLISH' or 'PUBLISH', fields[2], id) == 0 then return nil end
    redis.call('DEL', key)
    return true
  end
  local now = time[1] .. string.sub('00000' .. time[2], -6)
  local token, last = now,
    redis.pcall('GETSET', TOKENS, run == 1 and now or string.format('%.0f', now_micros + run - 1))
  -- A full server must not reject a release.
  if type(last) == 'table' then return nil end
  if last and (#last > 16 or #last == 16 and last >= now) then
    if #last > 32 or not tonumber(last) then
      redis.call('SET', TOKENS, last)
      return nil
    end
    token, run = string.format('%.0f', last + 1), 1
    redis.call('SET', TOKENS, token)
  end
  -- The waiter may have died unnoticed, so its first grant is short.
  local ttl, duration, left = tonumber(string.sub(first, 66, 73), 16), '1400', '1399'
  if ttl < 1400 then duration, left = ttl, string.format('%d', ttl - 1) end
  local conversion, owner = string.sub(first, 90, 97), string.find(fields[1], '|', 1, true)
  conversion = conversion == '00000000' and '0' or tonumber(conversion, 16)
  -- Store the whole grant before notifying the waiter.
  redis.call('SET', base .. 'x:' .. id, '1', 'PX', string.format('%d', duration + ttl + 9999))
  redis.call('SET', key, id .. '|1|' .. token .. '|' .. run .. '|' .. ttl .. '|' .. now .. '|' .. conversion .. '|'
    .. string.sub(fields[1], 1, owner) .. token .. '|1' .. string.sub(fields[1], owner), 'PX', left)
  redis.call('ZREM', waiters_key, first)
  redis.call('ZREM', deadlines_key, id)
  redis.call('HDEL', index, id, 'c' .. id)
  local grant = id .. '|' .. token .. '|' .. run .. '|' .. duration .. '|' .. string.sub(first, 98)
  -- If this user may not publish, the grant stands and the waiter finds it when it next polls.
  if redis.pcall('PUBLISH', fields[2], grant) ~= 0 then return true end
  -- The waiter's client is no longer subscribed, so undo the grant.
  redis.call('DEL', key, base .. 'x:' .. id)
  return false
end
