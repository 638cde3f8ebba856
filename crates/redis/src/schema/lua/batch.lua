-- The fast paths of release and claim for many locks, releases first. A request that does not qualify is left
-- unchanged, and its caller retries it alone.
-- KEYS: the token counter; then per request its plain key, index key and tombstone, whose name ends with the claim id.
-- ARGV: the number of releases; the range of server times in which claims may be granted; then per run of claims with
-- the same parameters its length, the lease without its id, and the TTLs of lease and tombstone in milliseconds.
-- Returns the token of all grants, and one digit per request: 1 if it was served.
local call, sub, keys, releases = redis.call, string.sub, KEYS, tonumber(ARGV[1])
local served, now = {}, nil
for at = 1, (#keys - 1) / 3 do served[at] = '0' end

-- This write comes first, because a full server rejects only a script's first write.
if ARGV[3] then
  local time = call('TIME')
  local digits = time[1] .. sub('00000' .. time[2], -6)
  if sub(ARGV[2], 1, 16) < digits and digits <= sub(ARGV[2], 17) then
    local last = redis.pcall('GETSET', keys[1], digits)
    if not last or (type(last) == 'string' and (#last < 16 or (#last == 16 and last < digits))) then
      now = digits
    elseif type(last) == 'string' then
      call('SET', keys[1], last)
    end
  end
end

if releases > 0 then
  local plain, indexes, released, seen = {}, {}, {}, {}
  for at = 1, releases do plain[at], indexes[at] = keys[3 * at - 1], keys[3 * at] end
  local values, no_queue = call('MGET', unpack(plain)), call('EXISTS', unpack(indexes)) == 0
  for at = 1, releases do
    local key, tombstone = plain[at], keys[3 * at + 1]
    local owns = values[at] and sub(values[at], 1, 32) == sub(tombstone, -32)
    if owns and not seen[key] and (no_queue or call('EXISTS', indexes[at]) == 0)
      and call('PEXPIRE', tombstone, '9999') == 1 then
      released[#released + 1], seen[key], served[at] = key, true, '1'
    end
  end
  if released[1] then call('DEL', unpack(released)) end
end

if now then
  local at, all_free = releases, call('EXISTS', unpack(keys, 3 * releases + 2)) == 0
  for run = 3, #ARGV, 4 do
    local lease, ttl_left, tombstone_ttl = string.format(ARGV[run + 1], now, now, now), ARGV[run + 2], ARGV[run + 3]
    for _ = 1, tonumber(ARGV[run]) do
      at = at + 1
      local tombstone = keys[3 * at + 1]
      -- An earlier claim in this batch may have taken the lock.
      if (all_free or call('EXISTS', keys[3 * at], tombstone) == 0)
        and call('SET', keys[3 * at - 1], sub(tombstone, -32) .. lease, 'NX', 'PX', ttl_left) then
        call('SET', tombstone, '1', 'PX', tombstone_ttl)
        served[at] = '1'
      end
    end
  end
end
return {now or '0', table.concat(served)}
