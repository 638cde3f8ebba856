-- Lets a waiter tell a release or an expiry from lost data. Each claim that waits behind a holder writes the lock's
-- witness, `<created>|<writes>|<expires>`, and brings that value with its next request. Nothing else changes the key.
local function read_witness(key)
  local text = redis.pcall('GET', key)
  return string.match(type(text) == 'string' and text or '', '^(%d+)|(%d+)|(%d+)$')
end

-- Returns the server time if the witness has gone before its time, or is older than the value that the waiter has seen.
local function time_if_lost(key, seen)
  local created, writes = read_witness(key)
  local seen_created, seen_writes, expires = string.match(seen, '^(%d+)|(%d+)|(%d+)')
  if created == seen_created and tonumber(writes) >= tonumber(seen_writes) then return nil end
  local time = redis.call('TIME')
  local now = time[1] * 1000000 + time[2]
  if now >= tonumber(expires) then return nil end
  -- Later writes would hide the rollback from the other waiters.
  if created == seen_created then redis.call('DEL', key) end
  return now
end

-- Writes the witness, and adds it to a waiter's reply. `ttl` is the holder's TTL in milliseconds, or 0 without a holder.
-- The waiter's copy ends with `@<position>`, if that is given, so that `find_waiter` gets it with the next request.
local function with_witness(reply, key, now, ttl, position)
  if ttl <= 0 then return reply end
  ttl = math.floor(math.min(ttl, 86400000))
  local created, writes, expires = read_witness(key)
  -- It outlasts the holder's lease, so that a loss is also found after an outage.
  expires = math.max(tonumber(expires or 0), now + (ttl + 10000) * 1000)
  local text = string.format('%.0f|%.0f|%.0f', created or now, (writes or 0) + 1, expires)
  local result = redis.pcall('SET', key, text, 'PX', string.format('%.0f', (expires - now) / 1000 + 2))
  if position then text = string.format('%s@%.0f', text, position) end
  return result.ok and {'witness', text, ttl, reply} or reply
end

