-- What those do all the time who want a name that others want as well: they join the line, and the first in it takes the
-- name once that is free. Each step costs the server as much as a whole page of the law, to which is left whatever is not
-- plainly so.
if ARGV[1] ~= '' and string.sub(ARGV[5], 33, 33) ~= 'N' then
  local stands, index, base = redis.pcall('GET', KEYS[1]), KEYS[2], string.sub(KEYS[2], 1, -2)
  local id, places, ends = string.sub(ARGV[5], 1, 32), base .. 'p', base .. 'u'
  local clear, place, left = true, 0, nil
  if stands then
    local ttl
    clear = type(stands) == 'string' and string.sub(stands, 33, 33) == '|' and string.sub(stands, 1, 32) ~= id
    if clear then place, ttl = string.match(stands, '^%x+|(%d+)|%d+|%d+|(%d+)|') end
    left = ttl and redis.call('PTTL', KEYS[1]) + 1
    -- A clock that stepped back must not make it longer.
    clear = left and left > 0 and left <= tonumber(ttl)
  elseif redis.call('EXISTS', base .. 'h') == 1 or redis.call('HGET', index, 's') then
    clear = false
  end
  local time = clear and redis.call('TIME')
  local micros = time and string.sub('00000' .. time[2], -6)
  local now = time and time[1] .. micros
  if now and string.sub(ARGV[4], 1, 16) < now and now <= string.sub(ARGV[4], 17) then
    local waits, number = redis.call('HGET', index, id), time[1] * 1000000 + time[2]
    if waits and not stands then
      local first = redis.call('ZRANGE', places, '0', '0')[1]
      -- It stands there with all that it says now, and in time.
      if first and string.sub(first, 1, 32) == id and string.sub(first, 34, 97) == string.sub(ARGV[5], 34, 97)
        and tonumber(redis.call('ZSCORE', ends, id) or 0) > number then
        local last = redis.call('GETSET', KEYS[4], now)
        if not last or #last < 16 or (#last == 16 and last < now) then
          -- Only a claim that has waited may have died while nobody looked.
          local lasting, buried = ARGV[2], ARGV[3]
          if tonumber(lasting) > 1399 then lasting, buried = '1399', string.format('%d', lasting + 11400) end
          redis.call('SET', KEYS[1], string.format(ARGV[1], now, now, now), 'PX', lasting)
          redis.call('SET', KEYS[3], '1', 'PX', buried)
          redis.call('ZREM', places, first)
          redis.call('ZREM', ends, id)
          redis.call('HDEL', index, id, 'c' .. id)
          return {'g', number, number, 1, (lasting + 1) * 1000}
        end
        redis.call('SET', KEYS[4], last)
      end
    elseif not waits and (stands or string.sub(ARGV[5], 33, 33) == 'F') then
      local last, soon = redis.call('ZREVRANGE', places, '0', '0', 'WITHSCORES')[2], nil
      local joins
      if last then
        soon = redis.call('ZRANGE', ends, '0', '0', 'WITHSCORES')[2] - number
        joins = soon > 0 and redis.call('EXISTS', KEYS[3]) == 0 and redis.call('PTTL', index) > 2000
      else
        joins = stands and redis.call('EXISTS', index, KEYS[3]) == 0
      end
      if joins then
        local ahead = last and redis.call('ZCARD', places) or 0
        redis.call('ZADD', places, string.format('%d', math.max(last or 0, place) + 1), string.sub(ARGV[5], 1, 97) .. now)
        redis.call('ZADD', ends, string.format('%d%s', time[1] + 2, micros), id)
        local channel, rest = string.match(ARGV[5], '^|%d*|%d*|%d*|%d*|%x*|([^|]*)|(.*)$', 98)
        if channel ~= '' then
          redis.call('HSET', index, id, rest, 'c' .. id, channel)
        else
          redis.call('HSET', index, id, rest)
        end
        if not last then
          for _, key in ipairs({places, ends, index}) do redis.call('PEXPIRE', key, '62000') end
        end
        if stands then ahead, soon = ahead + 1, math.min(soon or left * 1000, left * 1000) end
        return {'w', number, ahead, soon, 0}
      end
    end
  end
end
