-- The waiters in a lock's queue. A script reads the first few, and the others only if it needs them. See "Many waiters" in
-- DESIGN.md.
local FIRST_WAITERS = 32
local waiter_count
local waiters -- the entries of the first waiters or of all, in order

local function load_waiters()
  waiters = redis.call('ZRANGE', WAITERS, '0', num(FIRST_WAITERS - 1))
  waiter_count = #waiters < FIRST_WAITERS and #waiters or redis.call('ZCARD', WAITERS)
end

-- Returns the entries of at least this many waiters. Beyond the first few, its cost grows with the queue.
local function read_waiters(count)
  if count > #waiters then waiters = redis.call('ZRANGE', WAITERS, '0', '-1') end
  return waiters
end

-- Returns a waiter's index and entry, or nothing. `position` is a hint of its score in WAITERS.
local function find_waiter(id, position)
  if #waiters < waiter_count and not index_of(waiters, id) then
    -- A binary search, because the documented ACL has no ZRANK.
    local low, high = #waiters + 1, waiter_count
    while position and low <= high do
      local at = math.floor((low + high) / 2)
      local found = redis.call('ZRANGE', WAITERS, num(at - 1), num(at - 1), 'WITHSCORES')
      if id_of(found[1]) == id then return at, found[1] end
      if tonumber(found[2]) < position then low = at + 1 else high = at - 1 end
    end
    local is_holder = redis.call('HGET', INDEX, 'g' .. id)
    if is_holder or not (redis.call('ZSCORE', DEADLINES, id) or redis.call('HGET', INDEX, id)) then return nil end
    read_waiters(waiter_count)
  end
  local at = index_of(waiters, id)
  return at, at and waiters[at]
end

local function add_waiter(entry, position)
  redis.call('ZADD', WAITERS, position, entry)
  if #waiters == waiter_count then table.insert(waiters, entry) end
  waiter_count = waiter_count + 1
end

-- Returns the waiter's entry.
local function remove_waiter(at)
  local entry = table.remove(read_waiters(at), at)
  redis.call('ZREM', WAITERS, entry)
  waiter_count = waiter_count - 1
  return entry
end

