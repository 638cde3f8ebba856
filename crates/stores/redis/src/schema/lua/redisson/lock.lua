-- Reads and writes a lock in Redisson's layout. Its key is always absent or a hash with a TTL: Redisson's renewal fails
-- on any other type, and RFencedLock takes a hash without a TTL for its own grant.
local call = redis.call
local LEASE, COOLDOWN = 'leasehold:lease', 'leasehold:cooldown' -- Leasehold's hash has one of these fields
local REDISSON_OWNER = '^' .. ('%x'):rep(8) .. ('%-%x%x%x%x'):rep(3) .. '%-' .. ('%x'):rep(12) .. ':%-?%d+$'
local MAX_FIELDS, MAX_VALUE, MAX_FAIR_WAITERS = 16, 65536, 100
local TOMBSTONE_MARGIN = 9999

local time = call('TIME')
local now = time[1] * 1000000 + time[2]

-- Lua prints numbers with only 14 digits.
local function num(number) return string.format('%.0f', number) end

-- A lease's key outlives it by `tail` milliseconds, which are its lock delay if it expires.
local NUMBERS = {'first', 'run', 'since', 'delay', 'at_least', 'ttl', 'tail', 'renewals', 'token', 'tenure'}
local LEASE_FORMAT = '^(%x+)' .. ('|(%d+)'):rep(#NUMBERS) .. '|([^|]*)|(.*)$'

local function parse_lease(text)
  local parts = {string.match(text, LEASE_FORMAT)}
  if not parts[1] then return nil end
  local lease = {id = parts[1], owner = parts[#NUMBERS + 2], note = parts[#NUMBERS + 3]}
  for at, name in ipairs(NUMBERS) do lease[name] = tonumber(parts[at + 1]) end
  return lease
end

local function format_lease(lease)
  local parts = {lease.id}
  for at, name in ipairs(NUMBERS) do parts[at + 1] = num(lease[name]) end
  return table.concat(parts, '|') .. '|' .. lease.owner .. '|' .. lease.note
end

-- Returns the kind of a hash with a TTL, the milliseconds left in that state, its text, and its lease if it has one.
local function read_hash(key, key_ttl)
  if call('HLEN', key) > MAX_FIELDS then return nil end
  local fields = call('HKEYS', key)
  if #fields == 1 and fields[1] == COOLDOWN then
    return 'cooldown', math.max(key_ttl, 1), call('HGET', key, COOLDOWN)
  end
  if #fields == 1 and fields[1] == LEASE then
    local text = call('HGET', key, LEASE)
    local lease = parse_lease(text)
    if not lease then return nil end
    -- Redis keeps a key through its last millisecond.
    local left = key_ttl + 1 - lease.tail
    if left > 0 then return 'lease', math.min(left, lease.ttl), text, lease end
    return 'cooldown', math.max(key_ttl, 1), num(lease.first) .. '|' .. lease.owner .. '|'
  end
  for _, field in ipairs(fields) do
    if not (string.find(field, REDISSON_OWNER) and string.find(call('HGET', key, field), '^%d+$')) then return nil end
  end
  return 'redisson', key_ttl + 1, fields[1]
end

-- Returns a lock's state. Its kind is 'free', 'lease', 'cooldown', 'redisson', or 'data' for any other key.
local function read_lock(key)
  local lock = {key = key, key_ttl = call('PTTL', key), kind = 'free', left = 0, text = ''}
  if lock.key_ttl == -2 then return lock end
  local key_type = call('TYPE', key).ok
  local kind, left, text
  if key_type == 'hash' and lock.key_ttl >= 0 then kind, left, text, lock.lease = read_hash(key, lock.key_ttl) end
  lock.kind, lock.left, lock.text = kind or 'data', left or 0, text or key_type
  return lock
end

local function describe(lock) return {lock.kind, lock.left, string.sub(lock.text, 1, MAX_VALUE)} end

local function lease_of(lock, id) return lock.lease and lock.lease.id == id and lock.lease or nil end

-- Wakes a waiter of each Redisson client, and the next one in a fair lock's queue, which has a channel of its own. As in
-- Redisson, waiters whose time is up do not count. The queue is not declared and may be refused, because an ACL without
-- it would otherwise reject the whole script.
local function wake(key)
  publish(key, WAKE_ONE)
  for at = 0, MAX_FAIR_WAITERS - 1 do
    local is_allowed, waiter = pcall(call, 'LINDEX', derived_name('redisson_lock_queue', key), at)
    if not (is_allowed and waiter) then return end
    publish(key, WAKE_ONE, ':' .. waiter)
    local is_known, ends = pcall(call, 'ZSCORE', derived_name('redisson_lock_timeout', key), waiter)
    if not (is_known and ends and tonumber(ends) * 1000 <= now) then return end
  end
end

local function delete(lock)
  call('DEL', lock.key)
  wake(lock.key)
end

-- Sets a field and the key's TTL. The first PEXPIRE fails before there is a hash if the user may not set TTLs. It also
-- lets the HSET through on a full server, which rejects only a script's first write.
local function write(lock, field, text, key_ttl)
  local existed = call('PEXPIRE', lock.key, num(key_ttl)) == 1
  call('HSET', lock.key, field, text)
  if not existed then call('PEXPIRE', lock.key, num(key_ttl)) end
  -- Each of Redisson's waiters sleeps for the TTL that it last read, and may be between the read and the sleep.
  if key_ttl < lock.key_ttl then
    publish(lock.key, WAKE_ALL)
    wake(lock.key)
  end
end

-- Writes a lease that lasts for its TTL from now.
local function write_lease(lock, lease)
  local delay = math.max(lease.delay, lease.at_least - math.floor((now - lease.since) / 1000) - lease.ttl)
  -- The extra millisecond keeps rounding from shortening the delay.
  lease.tail = delay > 0 and delay + 1 or 0
  write(lock, LEASE, format_lease(lease), lease.ttl - 1 + lease.tail)
end

local function tombstone_ttl(lease) return 2 * lease.ttl + TOMBSTONE_MARGIN end

-- Writes a tombstone, or sets its TTL, which needs no memory.
local function set_tombstone(key, ttl)
  if call('PEXPIRE', key, num(ttl)) == 0 then call('SET', key, '1', 'PX', num(ttl)) end
end
