-- The fast ways of release.lua and claim.lua for many at once, releases first. Whoever is not plainly served is left as he
-- was, and asks alone.
-- KEYS: tokens; then of each its plain key, what is known of its line, and its tombstone, which ends with its id.
-- ARGV: how many are releases; the two moments between which claims may be granted; then for each run of claims on the same
-- terms how many they are, their lease without its id, and how many milliseconds that and its tombstone live.
-- Answers the token of all that were granted, and a digit for each: 1 if it was served.
local call, sub, keys, releases = redis.call, string.sub, KEYS, tonumber(ARGV[1])
local served, now = {}, nil
for at = 1, (#keys - 1) / 3 do served[at] = '0' end

-- Before anything else is written: a server that is full refuses only the first write of a script.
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
  local plain, lines, gone, going = {}, {}, {}, {}
  for at = 1, releases do plain[at], lines[at] = keys[3 * at - 1], keys[3 * at] end
  local stand, no_line = call('MGET', unpack(plain)), call('EXISTS', unpack(lines)) == 0
  for at = 1, releases do
    local key, tombstone = plain[at], keys[3 * at + 1]
    local owns = stand[at] and sub(stand[at], 1, 32) == sub(tombstone, -32)
    if owns and not going[key] and (no_line or call('EXISTS', lines[at]) == 0)
      and call('PEXPIRE', tombstone, '9999') == 1 then
      gone[#gone + 1], going[key], served[at] = key, true, '1'
    end
  end
  if gone[1] then call('DEL', unpack(gone)) end
end

if now then
  local at, all_free = releases, call('EXISTS', unpack(keys, 3 * releases + 2)) == 0
  for run = 3, #ARGV, 4 do
    local lease, lasts, buried = string.format(ARGV[run + 1], now, now, now), ARGV[run + 2], ARGV[run + 3]
    for _ = 1, tonumber(ARGV[run]) do
      at = at + 1
      local tombstone = keys[3 * at + 1]
      -- Another one of this batch may have taken it.
      if (all_free or call('EXISTS', keys[3 * at], tombstone) == 0)
        and call('SET', keys[3 * at - 1], sub(tombstone, -32) .. lease, 'NX', 'PX', lasts) then
        call('SET', tombstone, '1', 'PX', buried)
        served[at] = '1'
      end
    end
  end
end
return {now or '0', table.concat(served)}
