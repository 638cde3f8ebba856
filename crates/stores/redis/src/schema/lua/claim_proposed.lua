-- Grants many exclusive claims with proposed tokens on a quorum node, and stores what admission.lua would. A claim whose
-- lock is held or has a queue, whose id is spent or whose token is too low is declined, and the client sends it alone.
-- KEYS: the plain keys; the index keys; the tombstones; the counters.
-- ARGV: the claim ids in one string; the range of server times in which they may be granted; then per run of claims with
-- the same parameters its last position, the lease without its id, its TTL and its tombstone's in milliseconds, and its token.
-- Returns the server time and the positions of the declined claims, or nothing if it declines the whole batch.
local call, sub, keys, ids = redis.call, string.sub, KEYS, ARGV[1]
local count = #ids / 32
local HOUR, WEEK = 3600000000, 604800000000
local time = call('TIME')
local now = time[1] .. sub('00000' .. time[2], -6)
if now > sub(ARGV[2], 17) then return end
local all_new = call('EXISTS', unpack(keys, count + 1, 3 * count)) == 0
local counters = call('MGET', unpack(keys, 3 * count + 1))

local reply, from = {now}, 1
for run = 3, #ARGV, 5 do
  local to, ttl, tombstone_ttl, token = tonumber(ARGV[run]), ARGV[run + 2], ARGV[run + 3], ARGV[run + 4]
  local lease, proposed = string.format(ARGV[run + 1], token, now, token), tonumber(token)
  local is_timely = proposed <= now + HOUR and proposed >= now - HOUR
  local counter_ttl = string.format('%d', math.floor((proposed + WEEK - now) / 1000))
  for at = from, to do
    local granted = is_timely and (not counters[at] or (tonumber(counters[at]) or proposed) < proposed)
      and (all_new or call('EXISTS', keys[count + at], keys[2 * count + at]) == 0)
      and call('SET', keys[at], sub(ids, 32 * at - 31, 32 * at) .. lease, 'NX', 'PX', ttl)
    if granted then
      call('SET', keys[3 * count + at], token, 'PX', counter_ttl)
      call('SET', keys[2 * count + at], '1', 'PX', tombstone_ttl)
    else
      reply[#reply + 1] = at
    end
  end
  from = to + 1
end
return reply
