-- Sets a marker unless it exists. KEYS: the markers of this name and kind. ARGV: key, lifetime in microseconds, author,
-- text. Leaves the server time in `now`, and the marker that was there in `existing`.
--
-- Removing the expired markers takes a sweep of the whole hash, because the documented ACL has no HSCAN. A large hash
-- therefore has a schedule: `<next sweep>|0|<writes until then>|<last expiry>`. That is an expired marker, so readers
-- ignore it.
local SCHEDULE, MIN_SCHEDULED, MAX_INTERVAL = '\0sweep', 128, 86400 * 1000000
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

-- Removes the expired markers. Returns the number of the others and their last expiry, or nil for an unknown format.
local function sweep()
  local all = redis.call('HGETALL', KEYS[1])
  local expired, count, last = {}, 0, 0
  for at = 1, #all, 2 do
    local expires = expiry_of(all[at + 1])
    if not expires then return nil end
    if expires <= now then
      expired[#expired + 1] = all[at]
    else
      count = count + 1
      last = math.max(last, expires)
    end
  end
  for _, key in ipairs(expired) do redis.call('HDEL', KEYS[1], key) end
  return count, last
end

local existing = redis.call('HGET', KEYS[1], ARGV[1]) or nil
if existing then
  local expires = expiry_of(existing)
  if not expires then return UNKNOWN_FORMAT end
  if expires <= now then existing = nil end
end

local schedule = redis.call('HGET', KEYS[1], SCHEDULE)
local due, writes, last = string.match(schedule or '', '^(%d+)|0|(%d+)|(%d+)$')
if due and now < tonumber(due) and tonumber(writes) > 0 then
  writes = writes - 1
  last = tonumber(last)
else
  local count
  count, last = sweep()
  if not count then return UNKNOWN_FORMAT end
  due = now + MAX_INTERVAL
  writes = count >= MIN_SCHEDULED and math.floor(count / 2)
end

if not existing then
  local expires = now + ARGV[2]
  redis.call('HSET', KEYS[1], ARGV[1], string.format('%.0f|%.0f|%s|%s', now, expires, ARGV[3], ARGV[4]))
  last = math.max(last, expires)
end
-- A marker that has the schedule's key takes precedence.
if writes and ARGV[1] ~= SCHEDULE and (not schedule or expiry_of(schedule) <= now) then
  redis.call('HSET', KEYS[1], SCHEDULE, string.format('%.0f|0|%.0f|%.0f', due, writes, last))
end
-- Also for an existing marker: WAIT covers it only after a write on this connection.
redis.call('PEXPIREAT', KEYS[1], string.format('%.0f', math.ceil(last / 1000)))
