-- The fast path for a contended lock: a claim joins the queue, or the first waiter takes the free lock. One command
-- costs the server as much as a page of Lua. Every other case falls through to admission.lua.
if ARGV[1] ~= '' and string.sub(ARGV[5], 33, 33) ~= 'N' then
  local current, index, base = redis.pcall('GET', KEYS[1]), KEYS[2], string.sub(KEYS[2], 1, -2)
  local id, waiters_key, deadlines_key = string.sub(ARGV[5], 1, 32), base .. 'p', base .. 'u'
  -- A lock that has just been released goes to its first waiter, if that can be notified.
  -- Overtaking it would cost both claims a run of admission.lua.
  local function reaches_first_waiter()
    local first = string.sub(redis.call('ZRANGE', waiters_key, '0', '0')[1] or '', 1, 32)
    local channel = redis.call('HGET', index, 'c' .. first)
    local kind = channel and string.sub(channel, 9, 9)
    local receivers = channel and kind ~= '~' and kind ~= '{' and redis.pcall('PUBLISH', channel, first)
    return type(receivers) == 'number' and receivers > 0
  end
  local eligible, position, left, ttl = true, 0, nil, nil
  if current then
    eligible = type(current) == 'string' and string.sub(current, 33, 33) == '|' and string.sub(current, 1, 32) ~= id
    if eligible then position, ttl = string.match(current, '^%x+|(%d+)|%d+|%d+|(%d+)|') end
    left = ttl and redis.call('PTTL', KEYS[1]) + 1
    -- A backward clock step must not extend the lease.
    eligible = left and left > 0 and left <= tonumber(ttl)
  elseif redis.call('EXISTS', base .. 'h') == 1 or redis.call('HGET', index, 's') then
    eligible = false
  end
  local time = eligible and redis.call('TIME')
  local micros = time and string.sub('00000' .. time[2], -6)
  local now = time and time[1] .. micros
  if now and string.sub(ARGV[4], 1, 16) < now and now <= string.sub(ARGV[4], 17) then
    local queued, now_micros = redis.call('HGET', index, id), time[1] * 1000000 + time[2]
    if queued and not current then
      local first = redis.call('ZRANGE', waiters_key, '0', '0')[1]
      -- The first entry is this claim, with the same parameters, and has not expired.
      if first and string.sub(first, 1, 32) == id and string.sub(first, 34, 97) == string.sub(ARGV[5], 34, 97)
        and tonumber(redis.call('ZSCORE', deadlines_key, id) or 0) > now_micros then
        local last = redis.call('GETSET', KEYS[4], now)
        if not last or #last < 16 or (#last == 16 and last < now) then
          -- A waiter may have died unnoticed, so its first grant is short, unless it has just answered a wake-up.
          local duration = ARGV[6] ~= 'woken' and tonumber(ARGV[2]) > 1399 and '1399' or ARGV[2]
          redis.call('SET', KEYS[1], string.format(ARGV[1], now, now, now), 'PX', duration)
          redis.call('SET', KEYS[3], '1', 'PX', string.format('%d', duration + ARGV[2] + 10001))
          redis.call('ZREM', waiters_key, first)
          redis.call('ZREM', deadlines_key, id)
          redis.call('HDEL', index, id, 'c' .. id)
          return {'g', now_micros, now_micros, 1, (duration + 1) * 1000}
        end
        redis.call('SET', KEYS[4], last)
      end
    elseif not queued and (current or string.sub(ARGV[5], 33, 33) == 'F' or reaches_first_waiter()) then
      local last, next_expiry_in = redis.call('ZREVRANGE', waiters_key, '0', '0', 'WITHSCORES')[2], nil
      local joins
      if last then
        next_expiry_in = (redis.call('ZRANGE', deadlines_key, '0', '0', 'WITHSCORES')[2] or 0) - now_micros
        joins = next_expiry_in > 0 and redis.call('EXISTS', KEYS[3]) == 0 and redis.call('PTTL', index) > 2000
      else
        joins = current and redis.call('EXISTS', index, KEYS[3]) == 0
      end
      if joins then
        local ahead = last and redis.call('ZCARD', waiters_key) or 0
        local own_position = math.max(tonumber(last or 0), tonumber(position)) + 1
        redis.call('ZADD', waiters_key, string.format('%d', own_position), string.sub(ARGV[5], 1, 97) .. now)
        redis.call('ZADD', deadlines_key, string.format('%d%s', time[1] + 2, micros), id)
        local channel, rest = string.match(ARGV[5], '^|%d*|%d*|%d*|%d*|%x*|([^|]*)|(.*)$', 98)
        if channel ~= '' then
          redis.call('HSET', index, id, rest, 'c' .. id, channel)
        else
          redis.call('HSET', index, id, rest)
        end
        if not last then
          for _, key in ipairs({waiters_key, deadlines_key, index}) do redis.call('PEXPIRE', key, '62000') end
        end
        if current then ahead, next_expiry_in = ahead + 1, math.min(next_expiry_in or left * 1000, left * 1000) end
        local reply = {'w', now_micros, ahead, next_expiry_in, 0}
        return with_witness(reply, base .. 'w', now_micros, tonumber(ttl or 0), own_position)
      end
    end
  end
end
