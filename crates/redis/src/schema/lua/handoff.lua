-- Passes a name that is given back to the first in line, if he wants all of it. If he agreed, he need not even ask: it is the
-- law's next claim, stated for him, and he is told what he got. Answers whether he heard it; nothing at all, and nothing has
-- changed, if it is not as plain as that.
local function pass_on(key, index)
  local base = string.sub(index, 1, -2)
  local places, ends = base .. 'p', base .. 'u'
  local first = redis.call('ZRANGE', places, '0', '0')[1]
  if not first or string.sub(first, 34, 49) ~= '1fffffff1fffffff' then return nil end
  local id, time = string.sub(first, 1, 32), redis.call('TIME')
  local number = time[1] * 1000000 + time[2]
  local known = redis.call('HMGET', index, id, 'c' .. id)
  if not known[2] or tonumber(redis.call('ZSCORE', ends, id) or 0) <= number then return nil end
  -- How many tokens he wants; none if he is to ask.
  local run = tonumber(string.sub(first, 58, 65), 16)
  if run == 0 then
    local kind = string.sub(known[2], 9, 9)
    -- By such a channel nobody knows who heard.
    if kind == '~' or redis.pcall(kind == '{' and 'SPUBLISH' or 'PUBLISH', known[2], id) == 0 then return nil end
    redis.call('DEL', key)
    return true
  end
  local now = time[1] .. string.sub('00000' .. time[2], -6)
  local token, last = now, redis.pcall('GETSET', TOKENS, run == 1 and now or string.format('%.0f', number + run - 1))
  -- A server that is full must not refuse to take a name back.
  if type(last) == 'table' then return nil end
  if last and (#last > 16 or #last == 16 and last >= now) then
    token, run = string.format('%.0f', last + 1), 1
    redis.call('SET', TOKENS, token)
  end
  -- He may have died while nobody looked.
  local ttl, lasting, left = tonumber(string.sub(first, 66, 73), 16), '1400', '1399'
  if ttl < 1400 then lasting, left = ttl, string.format('%d', ttl - 1) end
  local reshape, owner = string.sub(first, 90, 97), string.find(known[1], '|', 1, true)
  reshape = reshape == '00000000' and '0' or tonumber(reshape, 16)
  -- All of it stands before he is told.
  redis.call('SET', key, id .. '|1|' .. token .. '|' .. run .. '|' .. ttl .. '|' .. now .. '|' .. reshape .. '|'
    .. string.sub(known[1], 1, owner) .. token .. '|1' .. string.sub(known[1], owner), 'PX', left)
  redis.call('SET', base .. 'x:' .. id, '1', 'PX', string.format('%d', lasting + ttl + 9999))
  redis.call('ZREM', places, first)
  redis.call('ZREM', ends, id)
  redis.call('HDEL', index, id, 'c' .. id)
  local grant = id .. '|' .. token .. '|' .. run .. '|' .. lasting .. '|' .. string.sub(first, 98)
  -- If this user may not publish, the grant stands and the waiter finds it when it next polls.
  if redis.pcall('PUBLISH', known[2], grant) ~= 0 then return true end
  -- A place whose process does not listen is no place.
  redis.call('DEL', key, base .. 'x:' .. id)
  return false
end
