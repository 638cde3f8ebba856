-- Grants many fresh exclusive claims, as claim_free.lua does, with one token for all. A claim whose lock is held or has
-- a queue is declined, and the client sends it alone.
-- KEYS: the plain keys; the index keys; the batch's tombstone; the token counter.
-- ARGV: the claim ids in one string; the range of server times in which they may be granted; then per run of claims with
-- the same parameters its last position, the lease without its id, and its TTL in milliseconds.
-- Returns the token and the positions of the declined claims, or nothing if it declines the whole batch.
local call, sub, keys, ids = redis.call, string.sub, KEYS, ARGV[1]
local count = #ids / 32
local no_queue = call('EXISTS', unpack(keys, count + 1, 2 * count + 1)) == 0
if not no_queue and call('EXISTS', keys[2 * count + 1]) == 1 then return end

local time = call('TIME')
local now = time[1] .. sub('00000' .. time[2], -6)
if now <= sub(ARGV[2], 1, 16) or now > sub(ARGV[2], 17) then return end
local last = call('GETSET', keys[#keys], now)
if last and (#last > 16 or #last == 16 and last >= now) then
  call('SET', keys[#keys], last)
  return
end

-- Asking the ACL fails if the server lacks the command, and leaves no trace in its logs.
local has_msetex, may_msetex = pcall(redis.acl_check_cmd, 'MSETEX', '1', keys[1], '')
-- Grants a run of claims with one command, if all their locks are free and different.
local function grant_all(from, to, lease, ttl)
  local args, length, seen = {}, 0, {}
  for at = from, to do
    local key = keys[at]
    if seen[key] then return false end
    length, seen[key] = length + 2, true
    args[length - 1], args[length] = key, sub(ids, 32 * at - 31, 32 * at) .. lease
  end
  args[length + 1], args[length + 2], args[length + 3] = 'NX', 'PX', ttl
  return redis.pcall('MSETEX', to - from + 1, unpack(args)) == 1
end

local reply, from = {now}, 1
for run = 3, #ARGV, 3 do
  local to, lease, ttl = tonumber(ARGV[run]), string.format(ARGV[run + 1], now, now, now), ARGV[run + 2]
  if not (no_queue and has_msetex and may_msetex and grant_all(from, to, lease, ttl)) then
    for at = from, to do
      local granted = (no_queue or call('EXISTS', keys[count + at]) == 0)
        and call('SET', keys[at], sub(ids, 32 * at - 31, 32 * at) .. lease, 'NX', 'PX', ttl)
      if not granted then reply[#reply + 1] = at end
    end
  end
  from = to + 1
end
return reply
