-- Grants fresh claims without a lock delay, with one token for all. A claim whose key exists is declined, and the client
-- sends it alone.
-- KEYS: the locks; the tombstone of the batch or of its only claim; one token counter, or one per lock.
-- ARGV: as in the default layout's claim_batch.lua.
-- Returns the token, in a list with the positions of the declined claims if there are any, or nothing if it declines all.
local call, sub, keys, ids = redis.call, string.sub, KEYS, ARGV[1]
local count = #ids / 32
local all_free = call('EXISTS', unpack(keys, 1, count + 1)) == 0
if not all_free and (count == 1 or call('EXISTS', keys[count + 1]) == 1) then return end

local time = call('TIME')
local now = time[1] .. sub('00000' .. time[2], -6)
if now <= sub(ARGV[2], 1, 16) or now > sub(ARGV[2], 17) then return end
-- Sets a counter to the clock, if that is ahead of it. This is the first write, so a full server refuses the claims.
local function advance(counter)
  local last = redis.pcall('GET', counter)
  return (not last or (tonumber(last) or math.huge) < tonumber(now)) and call('SET', counter, now)
end
local has_one_counter = #keys == count + 2
if has_one_counter and not advance(keys[#keys]) then return end

local reply, granted, from, may_expire = nil, {}, 1, nil
for run = 3, #ARGV, 3 do
  local to, lease, ttl = tonumber(ARGV[run]), string.format(ARGV[run + 1], now, now, now), ARGV[run + 2]
  for at = from, to do
    local key = keys[at]
    if not granted[key] and (all_free or call('EXISTS', key) == 0)
      and (has_one_counter or advance(keys[count + 1 + at])) then
      -- This fails before there is a hash if the user may not set TTLs.
      may_expire = may_expire or call('PEXPIRE', key, ttl)
      call('HSET', key, 'leasehold:lease', sub(ids, 32 * at - 31, 32 * at) .. lease)
      granted[key] = call('PEXPIRE', key, ttl)
    else
      reply = reply or {now}
      reply[#reply + 1] = at
    end
  end
  from = to + 1
end
return reply or now
