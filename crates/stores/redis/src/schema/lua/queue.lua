-- The queue state machine of one lock, ported from `Queue` in leasehold-core. The conformance suite compares the two on
-- random operations. Microseconds are formatted with `num`, because Redis prints numbers with only 14 digits.
--
-- The variables below describe one lock at a time. `load_lock` reads it and removes expired entries.
local WAITER_TTL, SHORT_GRANT, LONG_WAIT, TOMBSTONE_TTL = 2000000, 1400000, 100000, 10000000
-- A cooldown with this note is the rest of a timeout of redis-py's kind, so it ends with its placeholder.
local KEY_BOUND_NOTE = 'its holder has exited; deleting the key frees it'
local now = redis.call('TIME')
now = now[1] * 1000000 + now[2]

local PLAIN_KEY, WAITERS, HOLDERS, DEADLINES, INDEX, BASE -- the plain key, the queue's keys and their common prefix
local current, left -- the plain key's value, and its TTL in milliseconds
local plain -- the parsed value, if it is a Leasehold lease
local foreign -- whether it belongs to a third-party client
local waiters, holders -- the queue's entries, by position
local cooldown -- the cooldown, if any
local freed -- whether anything was removed that a waiter may be waiting for

local function num(n) return string.format('%.0f', n) end
-- Redis keeps a key through the millisecond in which it expires and the state machine does not, so subtract one.
local function ms(micros) return string.format('%.0f', math.max(1, math.ceil(micros / 1000) - 1)) end
local function key_ttl(key)
  local remaining = redis.call('PTTL', key)
  return remaining < 0 and remaining or remaining + 1
end

-- A queue entry is one string: id, queue policy, lock mode, pending upgrade, TTL, delay, at_least, conversion, since.
local function id_of(entry) return string.sub(entry, 1, 32) end
local function hex(entry, from) return tonumber(string.sub(entry, from, from + 7), 16) end
local function take_of(entry) return hex(entry, 34) end
local function limit_of(entry) return hex(entry, 42) end
local function ttl_of(entry) return hex(entry, 66) * 1000 end
local function since_of(entry) return tonumber(string.sub(entry, 98)) end
local function conversion_of(entry) return hex(entry, 90) end
local function new_entry(claim, take, of, since)
  return string.format('%s%s%08x%08x%08x%08x%08x%08x%08x%08x%.0f', claim.id, claim.policy, take, of, 0, 0,
    claim.ttl / 1000, claim.delay, claim.at_least, claim.conversion, since)
end
-- Returns the share that later claims must leave for this entry, including a pending upgrade.
local function reserved_by(entry)
  local wanted = hex(entry, 50)
  if wanted > 0 then return wanted, hex(entry, 58) end
  return take_of(entry), limit_of(entry)
end
-- Returns the entry with another lock mode and pending upgrade.
local function with_mode(entry, take, of, wanted_take, wanted_of, conversion)
  return string.sub(entry, 1, 33) .. string.format('%08x%08x%08x%08x', take, of, wanted_take, wanted_of)
    .. string.sub(entry, 66, 89) .. string.format('%08x', conversion) .. string.sub(entry, 98)
end

local function parse_lease(value)
  if string.sub(value, 33, 33) ~= '|' then return nil end
  local id, position, first, run, ttl, since, conversion, owner, token, count, note =
    string.match(value, '^(%x+)|(%d+)|(%d+)|(%d+)|(%d+)|(%d+)|(%d+)|([^|]*)|(%d+)|(%d+)|(.*)$')
  if not id then return nil end
  return {id = id, position = tonumber(position), first = tonumber(first), run = tonumber(run), ttl = ttl * 1000,
    since = tonumber(since), conversion = tonumber(conversion), owner = owner,
    token = tonumber(token), count = tonumber(count), note = note}
end
local function format_lease(lease)
  return table.concat({lease.id, num(lease.position), num(lease.first), num(lease.run), num(lease.ttl / 1000),
    num(lease.since), num(lease.conversion), lease.owner, num(lease.token), num(lease.count), lease.note}, '|')
end

local function index_of(list, id)
  for at = 1, #list do
    if string.sub(list[at], 1, 32) == id then return at end
  end
end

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
  local flat, map = redis.call('ZRANGE', DEADLINES, 0, -1, 'WITHSCORES'), {}
  for at = 1, #flat, 2 do map[flat[at]] = tonumber(flat[at + 1]) end
  return map
end

-- Keeps the queue's keys for at at_least this long. They get an extra minute, and are extended again only once that has
-- been used up.
local function extend_queue_keys(micros)
  local remaining = redis.call('PTTL', INDEX)
  local need = micros / 1000
  if remaining < need then remaining = need + 60000 elseif #waiters ~= 1 and #holders ~= 1 then return end
  for _, key in ipairs({WAITERS, HOLDERS, DEADLINES, INDEX}) do redis.call('PEXPIRE', key, num(remaining)) end
end

-- Third-party clients see only the plain key, so it holds a placeholder until all holders in the queue and the cooldown
-- have ended. A lost placeholder is never restored for earlier holders.
local function update_placeholder()
  local last = cooldown and cooldown.expires or 0
  if #holders > 0 then
    local expires = read_deadlines()
    for _, entry in ipairs(holders) do last = math.max(last, blocked_until(entry, expires[id_of(entry)] or 0)) end
  end
  if last > now then
    if current == OCCUPIED then
      redis.call('PEXPIRE', PLAIN_KEY, ms(last - now))
      left = (last - now) / 1000
    elseif not current and #holders == 0 then
      redis.call('SET', PLAIN_KEY, OCCUPIED, 'PX', ms(last - now))
      current, left = OCCUPIED, (last - now) / 1000
    end
    extend_queue_keys(last - now)
  elseif current == OCCUPIED then
    redis.call('DEL', PLAIN_KEY)
    current, left = false, -2
  end
end

local function drop_holder(at)
  local entry = table.remove(holders, at)
  redis.call('ZREM', HOLDERS, entry)
  redis.call('ZREM', DEADLINES, id_of(entry))
  redis.call('HDEL', INDEX, id_of(entry), 'g' .. id_of(entry))
  freed = true
  return entry
end
local function drop_waiter(at)
  local entry = table.remove(waiters, at)
  redis.call('ZREM', WAITERS, entry)
  redis.call('ZREM', DEADLINES, id_of(entry))
  redis.call('HDEL', INDEX, id_of(entry), 'c' .. id_of(entry))
  freed = true
  return entry
end

local function tombstone_of(id) return BASE .. ':x:' .. id end
-- Asks for the tombstones of all holders, so that one more call is enough even if others expire in the meantime.
local function ask_for_tombstones()
  for _, entry in ipairs(holders) do
    local key = tombstone_of(id_of(entry))
    if not is_declared(key) then table.insert(undeclared, key) end
  end
  return undeclared
end

-- Shortens leases that a backward clock step has made longer than their TTL. May return `undeclared`.
local function clamp_deadlines()
  local top = redis.call('ZREVRANGE', DEADLINES, 0, 0, 'WITHSCORES')
  if #top == 0 or tonumber(top[2]) <= now + WAITER_TTL then return end
  local longest = WAITER_TTL
  for _, entry in ipairs(holders) do longest = math.max(longest, ttl_of(entry)) end
  if tonumber(top[2]) <= now + longest then return end
  for _, entry in ipairs(holders) do
    if not is_declared(tombstone_of(id_of(entry))) then return ask_for_tombstones() end
  end
  local expires = read_deadlines()
  for _, entry in ipairs(holders) do
    if (expires[id_of(entry)] or 0) > now + ttl_of(entry) then
      redis.call('ZADD', DEADLINES, num(now + ttl_of(entry)), id_of(entry))
      redis.call('PEXPIRE', tombstone_of(id_of(entry)), ms(2 * ttl_of(entry) + TOMBSTONE_TTL))
    end
  end
  for _, entry in ipairs(waiters) do
    if (expires[id_of(entry)] or 0) > now + WAITER_TTL then
      redis.call('ZADD', DEADLINES, num(now + WAITER_TTL), id_of(entry))
    end
  end
  update_placeholder()
end

-- May return `undeclared`.
local function remove_expired()
  local expired = redis.call('ZRANGEBYSCORE', DEADLINES, '-inf', num(now), 'WITHSCORES')
  local cooldowns, order = {}, {}
  for at, entry in ipairs(holders) do order[id_of(entry)] = at end
  -- Read all tombstones before any change, because one may be undeclared.
  local tombstone_ttls = {}
  for at = 1, #expired, 2 do
    local id = expired[at]
    if order[id] then
      if not is_declared(tombstone_of(id)) then return ask_for_tombstones() end
      tombstone_ttls[id] = key_ttl(tombstone_of(id))
    end
  end
  for at = 1, #expired, 2 do
    local id, expires = expired[at], tonumber(expired[at + 1])
    local holder_at, waiter_at = index_of(holders, id), index_of(waiters, id)
    if holder_at then
      local entry = holders[holder_at]
      -- On a full server a renewal extends only the tombstone, which outlives the lease by its TTL plus TOMBSTONE_TTL.
      local more = tombstone_ttls[id] * 1000 - ttl_of(entry) - TOMBSTONE_TTL
      if more > 1000 then
        redis.pcall('ZADD', DEADLINES, num(now + more), id)
      else
        local over = blocked_until(entry, expires)
        if over > math.max(expires, now) then
          local owner = string.match(redis.call('HGET', INDEX, id) or '', '^([^|]*)|') or ''
          table.insert(cooldowns, {over, hex(entry, 74) * 1000 + hex(entry, 82) * 1000, owner .. '|', order[id]})
        end
        drop_holder(holder_at)
      end
    elseif waiter_at then
      drop_waiter(waiter_at)
    else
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
  if freed and #holders == 0 and not cooldown then update_placeholder() end
end

-- Drops holders that have lost the plain key and have no deadline. An earlier version may have stored the holders key without an
-- expiry, so that it outlives the queue's other keys.
local function drop_orphans()
  for at = #holders, 1, -1 do
    if not redis.call('ZSCORE', DEADLINES, id_of(holders[at])) then drop_holder(at) end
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
  waiters, holders = redis.call('ZRANGE', WAITERS, 0, -1), redis.call('ZRANGE', HOLDERS, 0, -1)
  read_cooldown()
  if current ~= OCCUPIED then
    drop_orphans()
    if cooldown and string.match(cooldown.rest, '|(.*)$') == KEY_BOUND_NOTE then
      redis.call('HDEL', INDEX, 's')
      cooldown, freed = nil, true
    end
  end
  if #waiters + #holders > 0 then
    if clamp_deadlines() or remove_expired() then return undeclared end
  elseif cooldown and cooldown.expires <= now then
    remove_expired()
  end
  if current == OCCUPIED and #holders == 0 and not cooldown then update_placeholder() end
end

-- Returns whether the placeholder was deleted. The holders have then lost the lock, and all wait until they expire.
local function placeholder_lost() return #holders > 0 and current ~= OCCUPIED end

-- Returns the total share, the limit and the number of entries ahead of a waiter, or of a new claim with this policy.
local function ahead_of(own, policy)
  local taken, limit, count = 0, EXCLUSIVE, 0
  if plain or foreign then taken, count = EXCLUSIVE, 1 end
  local function add(entry)
    local take, of = reserved_by(entry)
    taken, limit, count = taken + take, math.min(limit, of), count + 1
  end
  for _, entry in ipairs(holders) do add(entry) end
  for at = 1, own and own - 1 or #waiters do
    local entry = waiters[at]
    if own or policy == 'F' or string.sub(entry, 33, 33) == 'F' or now - since_of(entry) >= LONG_WAIT then
      add(entry)
    end
  end
  return taken, limit, count
end

-- Returns the same for all holders except one.
local function others_of(own)
  local taken, limit, count = 0, EXCLUSIVE, 0
  for at, entry in ipairs(holders) do
    if at ~= own then taken, limit, count = taken + take_of(entry), math.min(limit, limit_of(entry)), count + 1 end
  end
  return taken, limit, count
end

-- Returns the microseconds until the first entry other than `own` expires, or -1.
local function next_expiry(own)
  local first
  if current and left > 0 then first = left * 1000 end
  local earliest = redis.call('ZRANGE', DEADLINES, 0, 1, 'WITHSCORES')
  for at = 1, #earliest, 2 do
    local expires = tonumber(earliest[at + 1]) - now
    if earliest[at] ~= own and (not first or expires < first) then first = expires end
  end
  return math.floor(first or -1)
end

-- Notifies a client, and returns whether it is certain that no subscriber received it. In a cluster only a shard
-- channel can tell, because other subscribers may be on another node. If this user may not publish, the waiter
-- keeps its queue entry and finds out when it next polls.
local function notify(channel, id)
  if string.sub(channel, 1, 9) == 'lh:wake:{' then return redis.pcall('SPUBLISH', channel, id) == 0 end
  return redis.pcall('PUBLISH', channel, id) == 0 and string.sub(channel, 9, 9) ~= '~'
end

-- Notifies the waiters that can now be admitted. Drops those whose client is no longer subscribed.
local function wake()
  if cooldown or plain or foreign or placeholder_lost() then return end
  for at, entry in ipairs(holders) do
    local wanted, of = hex(entry, 50), hex(entry, 58)
    if wanted > 0 then
      local taken, limit = others_of(at)
      local channel = redis.call('HGET', INDEX, 'c' .. id_of(entry))
      if channel and taken + wanted <= math.min(limit, of) then notify(channel, id_of(entry)) end
    end
  end
  local taken, limit = 0, EXCLUSIVE
  for _, entry in ipairs(holders) do
    local take, of = reserved_by(entry)
    taken, limit = taken + take, math.min(limit, of)
  end
  local at = 1
  while at <= #waiters and taken + 1 <= limit do
    local entry, unreachable = waiters[at], false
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
