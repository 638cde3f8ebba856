-- The head of claim.lua: what nearly every claim is, with as few steps and words as there can be, since each argument
-- costs the server as much as a step. Nobody stands in the line, and the claim wants all of a name for itself.
if ARGV[1] ~= '' then
  local there = redis.call('EXISTS', KEYS[1], KEYS[2], KEYS[3])
  if there == 0 then
    local time = redis.call('TIME')
    -- As 16 digits, which texts compare like numbers.
    local now = time[1] .. string.sub('00000' .. time[2], -6)
    if string.sub(ARGV[4], 1, 16) < now and now <= string.sub(ARGV[4], 17) then
      -- The counter has no other reader while we run, so it is set before it is known that the clock suffices.
      local last = redis.call('GETSET', KEYS[4], now)
      if not last or #last < 16 or (#last == 16 and last < now) then
        redis.call('SET', KEYS[1], string.format(ARGV[1], now, now, now), 'PX', ARGV[2])
        redis.call('SET', KEYS[3], '1', 'PX', ARGV[3])
        return now
      end
      redis.call('SET', KEYS[4], last)
    end
  elseif there == 1 and string.sub(ARGV[5], 33, 33) == 'N' then
    local stands = redis.pcall('GET', KEYS[1])
    if type(stands) == 'string' and stands ~= OCCUPIED and string.sub(stands, 1, 32) ~= string.sub(ARGV[1], 1, 32) then
      local time = redis.call('TIME')
      local now = time[1] * 1000000 + time[2]
      if now <= tonumber(string.sub(ARGV[4], 17)) then
        return {'w', now, 1, (redis.call('PTTL', KEYS[1]) + 1) * 1000}
      end
    end
  end
end
