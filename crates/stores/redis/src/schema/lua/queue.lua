-- The queue state machine of one lock, ported from `Queue` in leasehold-core. The conformance suite compares the two on
-- random operations.
local WAITER_TTL, SHORT_GRANT, LONG_WAIT, TOMBSTONE_TTL = 2000000, 1400000, 100000, 10000000
-- A cooldown with this note is the rest of a timeout of redis-py's kind, so it ends with its placeholder.
local KEY_BOUND_NOTE = 'its holder has exited; deleting the key frees it'

local function read_cooldown()
  cooldown = nil
  local text = redis.call('HGET', INDEX, 's')
  if text then
    local expires, duration, rest = string.match(text, '^(%d+)|(%d+)|(.*)$')
    cooldown = {expires = math.min(tonumber(expires), now + duration), duration = tonumber(duration), rest = rest}
  end
end
-- Starts a cooldown, unless a longer one is running.
local function start_cooldown(expires, duration, rest)
  if expires > now and (not cooldown or expires > cooldown.expires) then
    cooldown = {expires = expires, duration = duration, rest = rest}
    redis.call('HSET', INDEX, 's', num(expires) .. '|' .. num(duration) .. '|' .. rest)
  end
end

-- Returns until when a holder blocks the lock, including the cooldown that follows if its lease expires.
local function blocked_until(entry, expires)
  local delay, at_least = hex(entry, 74), hex(entry, 82)
  if delay + at_least == 0 then return expires end
  return math.max(expires + delay * 1000, since_of(entry) + at_least * 1000)
end

local function read_deadlines()
  local flat, map = redis.call('ZRANGE', DEADLINES, '0', '-1', 'WITHSCORES'), {}
  for at = 1, #flat, 2 do map[flat[at]] = tonumber(flat[at + 1]) end
  return map
end

local function waiting_ids()
  local ids = {}
  for _, entry in ipairs(read_waiters(waiter_count)) do ids[id_of(entry)] = true end
  return ids
end

-- Returns until when the holders block the lock.
local function holders_end()
  if holder_count == 0 then return 0 end
  -- Without an at_least or differing delays, the latest deadline decides.
  local delay, is_uniform = hex(next(groups), 74), true
  for terms in pairs(groups) do
    if hex(terms, 74) ~= delay or hex(terms, 82) > 0 then is_uniform = false end
  end
  if is_uniform then
    local latest = redis.call('ZREVRANGE', DEADLINES, '0', '0', 'WITHSCORES')
    if latest[1] and not find_waiter(latest[1]) then return latest[2] + delay * 1000 end
    local is_waiting = waiting_ids()
    latest = redis.call('ZREVRANGE', DEADLINES, '0', num(waiter_count), 'WITHSCORES')
    for at = 1, #latest, 2 do
      if not is_waiting[latest[at]] then return latest[at + 1] + delay * 1000 end
    end
  end
  local last, expires = 0, read_deadlines()
  for id, entry in pairs(all_holders()) do last = math.max(last, blocked_until(entry, expires[id] or 0)) end
  return last
end

-- Keeps the queue's keys for at least this long. They get an extra minute, and are extended again only once that has
-- been used up.
local function extend_queue_keys(micros)
  local remaining = redis.call('PTTL', INDEX)
  local need = micros / 1000
  if remaining < need then remaining = need + 60000 elseif waiter_count ~= 1 and holder_count ~= 1 then return end
  local ttl = num(remaining)
  if waiter_count > 0 then redis.call('PEXPIRE', WAITERS, ttl) end
  if holder_count > 0 then redis.call('PEXPIRE', HOLDERS, ttl) end
  redis.call('PEXPIRE', DEADLINES, ttl)
  redis.call('PEXPIRE', INDEX, ttl)
end

-- Third-party clients see only the plain key, so it holds a placeholder until all holders in the queue and the cooldown
-- have ended. A lost placeholder is never restored for earlier holders.
local function update_placeholder()
  local last = math.max(cooldown and cooldown.expires or 0, holders_end())
  if last > now then
    if current == OCCUPIED then
      redis.call('PEXPIRE', PLAIN_KEY, ms(last - now))
      left = (last - now) / 1000
    elseif not current and holder_count == 0 then
      redis.call('SET', PLAIN_KEY, OCCUPIED, 'PX', ms(last - now))
      current, left = OCCUPIED, (last - now) / 1000
    end
    extend_queue_keys(last - now)
  elseif current == OCCUPIED then
    redis.call('DEL', PLAIN_KEY)
    current, left = false, -2
  end
end

local function drop_holder(entry)
  local id = id_of(entry)
  redis.call('ZREM', DEADLINES, id)
  change_holders(entry)
  redis.call('HDEL', INDEX, id, 'g' .. id)
  freed = true
end
local function drop_waiter(at)
  local entry = remove_waiter(at)
  redis.call('ZREM', DEADLINES, id_of(entry))
  redis.call('HDEL', INDEX, id_of(entry), 'c' .. id_of(entry))
  freed = true
  return entry
end

-- Asks for the tombstones of the holders whose deadline is `latest` or earlier. Returns whether one is undeclared.
local is_requested = {}
local function ask_for_tombstones(latest)
  local is_missing, is_waiting = false, waiting_ids()
  for _, id in ipairs(redis.call('ZRANGEBYSCORE', DEADLINES, '(0', latest)) do
    local key = tombstone_of(id)
    if not is_waiting[id] and not is_declared(key) then
      if not is_requested[key] then table.insert(undeclared, key) end
      is_requested[key], is_missing = true, true
    end
  end
  return is_missing
end

-- Shortens leases that a backward clock step has made longer than their TTL. May return `undeclared`.
local function clamp_deadlines()
  local too_late = '(' .. num(now + math.max(WAITER_TTL, longest_holder_ttl()))
  if not redis.call('ZRANGEBYSCORE', DEADLINES, too_late, '+inf', 'LIMIT', '0', '1')[1] then return end
  if ask_for_tombstones('+inf') then return undeclared end
  local expires = read_deadlines()
  for id, entry in pairs(all_holders()) do
    if (expires[id] or 0) > now + ttl_of(entry) then
      redis.call('ZADD', DEADLINES, num(now + ttl_of(entry)), id)
      redis.call('PEXPIRE', tombstone_of(id), ms(2 * ttl_of(entry) + TOMBSTONE_TTL))
    end
  end
  for _, entry in ipairs(read_waiters(waiter_count)) do
    if (expires[id_of(entry)] or 0) > now + WAITER_TTL then
      redis.call('ZADD', DEADLINES, num(now + WAITER_TTL), id_of(entry))
    end
  end
  update_placeholder()
end

-- May return `undeclared`.
local function remove_expired()
  local expired = redis.call('ZRANGEBYSCORE', DEADLINES, '-inf', num(now), 'WITHSCORES')
  local first = summary and 3 or 1
  if not (expired[first] or cooldown or freed) then return end
  local cooldowns = {}
  -- Check all tombstones before any change. Ask for those that will soon be needed too, so that one more call is enough.
  for at = first, #expired, 2 do
    local id = expired[at]
    if not find_waiter(id) and not is_declared(tombstone_of(id)) then
      if ask_for_tombstones(num(now + WAITER_TTL)) then return undeclared end
    end
  end
  for at = first, #expired, 2 do
    local id, expires = expired[at], tonumber(expired[at + 1])
    local waiter_at = find_waiter(id)
    local entry = not waiter_at and expires > 0 and find_holder(id)
    if entry then
      -- On a full server a renewal extends only the tombstone, which outlives the lease by its TTL plus TOMBSTONE_TTL.
      local more = key_ttl(tombstone_of(id)) * 1000 - ttl_of(entry) - TOMBSTONE_TTL
      if more > 1000 then
        redis.pcall('ZADD', DEADLINES, num(now + more), id)
      else
        local over = blocked_until(entry, expires)
        if over > math.max(expires, now) then
          local owner = string.match(redis.call('HGET', INDEX, id) or '', '^([^|]*)|') or ''
          local position = tonumber(redis.call('ZSCORE', HOLDERS, entry))
          table.insert(cooldowns, {over, hex(entry, 74) * 1000 + hex(entry, 82) * 1000, owner .. '|', position})
        end
        drop_holder(entry)
      end
    elseif waiter_at then
      drop_waiter(waiter_at)
    else
      -- This also removes a summary whose holders are gone.
      redis.call('ZREM', DEADLINES, id)
    end
  end
  table.sort(cooldowns, function(a, b) return a[4] < b[4] end)
  for _, one in ipairs(cooldowns) do start_cooldown(one[1], one[2], one[3]) end
  if #cooldowns > 0 then update_placeholder() end
  if cooldown and cooldown.expires <= now then
    redis.call('HDEL', INDEX, 's')
    cooldown, freed = nil, true
  end
  if freed and holder_count == 0 and not cooldown then update_placeholder() end
end

-- Drops holders that have lost the plain key and have no deadline. An earlier version may have stored the holders key without an
-- expiry, so that it outlives the queue's other keys.
local function drop_orphans()
  -- With a summary, every holder has a deadline.
  if summary then return end
  for id, entry in pairs(all_holders()) do
    if not redis.call('ZSCORE', DEADLINES, id) then drop_holder(entry) end
  end
end

-- Returns the common prefix of a queue's keys, given its index key.
local function base_of(index) return string.sub(index, 1, -3) end
-- Reads a lock and removes expired entries. Returns an error reply if the plain key cannot be used, and
-- `undeclared` if more keys are needed.
local function load_lock(key, index)
  PLAIN_KEY, INDEX, BASE = key, index, base_of(index)
  WAITERS, HOLDERS, DEADLINES = BASE .. ':p', BASE .. ':h', BASE .. ':u'
  current, freed, plain, foreign, left = redis.pcall('GET', PLAIN_KEY), false, nil, false, -2
  if type(current) == 'table' then
    if string.sub(current.err, 1, 9) ~= 'WRONGTYPE' then return current end
    -- A key of another type is a third-party lock if it expires, and otherwise probably data. Its type stands in for
    -- its value.
    current = redis.call('TYPE', PLAIN_KEY).ok
    if key_ttl(PLAIN_KEY) < 0 then return {'T', now, current} end
  end
  if current then
    left = key_ttl(PLAIN_KEY)
    plain = parse_lease(current)
    if plain and (left < 0 or left * 1000 > plain.ttl) then
      left = plain.ttl / 1000
      redis.call('PEXPIRE', PLAIN_KEY, ms(plain.ttl))
    end
    foreign = not plain and current ~= OCCUPIED
  end
  load_waiters()
  load_holders()
  read_cooldown()
  if current ~= OCCUPIED then
    drop_orphans()
    if cooldown and string.match(cooldown.rest, '|(.*)$') == KEY_BOUND_NOTE then
      redis.call('HDEL', INDEX, 's')
      cooldown, freed = nil, true
    end
  end
  if waiter_count + holder_count > 0 then
    if clamp_deadlines() or remove_expired() then return undeclared end
  elseif cooldown and cooldown.expires <= now then
    remove_expired()
  end
  if current == OCCUPIED and holder_count == 0 and not cooldown then update_placeholder() end
end

-- Returns whether the placeholder was deleted. The holders have then lost the lock, and all wait until they expire.
local function placeholder_lost() return holder_count > 0 and current ~= OCCUPIED end

-- Notifies a client, and returns whether it is certain that no subscriber received it. In a cluster only a shard
-- channel can tell, because other subscribers may be on another node. If this user may not publish, the waiter
-- keeps its queue entry and finds out when it next polls.
local function notify(channel, id)
  if string.sub(channel, 1, 9) == 'lh:wake:{' then return redis.pcall('SPUBLISH', channel, id) == 0 end
  return redis.pcall('PUBLISH', channel, id) == 0 and string.sub(channel, 9, 9) ~= '~'
end

-- Notifies the holders with these terms, if they have a pending upgrade that can now be granted.
local function wake_upgrades(terms)
  local wanted = hex(terms, 50)
  if wanted == 0 then return end
  local taken, limit = others_of(terms)
  if taken + wanted > math.min(limit, hex(terms, 58)) then return end
  for id, entry in pairs(all_holders()) do
    local channel = terms_of(entry) == terms and redis.call('HGET', INDEX, 'c' .. id)
    if channel then notify(channel, id) end
  end
end

-- Notifies the waiters that can now be admitted. Drops those whose client is no longer subscribed.
local function wake()
  if cooldown or plain or foreign or placeholder_lost() then return end
  for terms in pairs(groups) do wake_upgrades(terms) end
  if waiter_count == 0 then return end
  local taken, limit = reserved_by_holders()
  local at = 1
  while at <= waiter_count and taken + 1 <= limit do
    local entry, unreachable = read_waiters(at)[at], false
    if taken + take_of(entry) <= math.min(limit, limit_of(entry)) then
      local channel = redis.call('HGET', INDEX, 'c' .. id_of(entry))
      unreachable = channel and notify(channel, id_of(entry))
    end
    if unreachable then
      drop_waiter(at)
    else
      taken, limit, at = taken + take_of(entry), math.min(limit, limit_of(entry)), at + 1
    end
  end
end
