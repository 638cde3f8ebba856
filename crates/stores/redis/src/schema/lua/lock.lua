-- The state of a lock, and the formats of its entries and leases. Microseconds are formatted with `num`, because Redis
-- prints numbers with only 14 digits.
local now = redis.call('TIME')
now = now[1] * 1000000 + now[2]

-- These variables describe one lock at a time. `load_lock` in queue.lua reads it and removes expired entries.
local PLAIN_KEY, WAITERS, HOLDERS, DEADLINES, INDEX, BASE -- the plain key, the queue's keys and their common prefix
local current, left -- the plain key's value, and its TTL in milliseconds
local plain -- the parsed value, if it is a Leasehold lease
local foreign -- whether it belongs to a third-party client
local cooldown -- the cooldown, if any
local freed -- whether anything was removed that a waiter may be waiting for

local function num(n) return string.format('%.0f', n) end
-- Redis keeps a key through the millisecond in which it expires and the state machine does not, so subtract one.
local function ms(micros) return string.format('%.0f', math.max(1, math.ceil(micros / 1000) - 1)) end
local function key_ttl(key)
  local remaining = redis.call('PTTL', key)
  return remaining < 0 and remaining or remaining + 1
end
local function tombstone_of(id) return BASE .. ':x:' .. id end

-- A queue entry is one string: id, queue policy, lock mode, pending upgrade, TTL, delay, at_least, conversion, since.
local function id_of(entry) return string.sub(entry, 1, 32) end
local function hex(entry, from) return tonumber(string.sub(entry, from, from + 7), 16) end
local function take_of(entry) return hex(entry, 34) end
local function limit_of(entry) return hex(entry, 42) end
local function ttl_of(entry) return hex(entry, 66) * 1000 end
local function since_of(entry) return tonumber(string.sub(entry, 98)) end
-- Returns the share that later claims must leave for this entry, including a pending upgrade.
local function reserved_by(entry)
  local wanted = hex(entry, 50)
  if wanted > 0 then return wanted, hex(entry, 58) end
  return take_of(entry), limit_of(entry)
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

local function index_of(list, id)
  for at = 1, #list do
    if string.sub(list[at], 1, 32) == id then return at end
  end
end

