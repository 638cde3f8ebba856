-- The fast path for an exclusive claim on a lock without a queue. It uses as few commands and arguments as possible,
-- because an argument costs the server as much as a command.
if ARGV[1] ~= '' then
  local existing = redis.call('EXISTS', KEYS[1], KEYS[2], KEYS[3])
  if existing == 0 then
    local time = redis.call('TIME')
    -- Padded to 16 digits, so that strings compare like numbers.
    local now = time[1] .. string.sub('00000' .. time[2], -6)
    if string.sub(ARGV[4], 1, 16) < now and now <= string.sub(ARGV[4], 17) then
      -- Scripts are atomic, so the counter can be set before checking that the clock is ahead of it.
      local last = redis.call('GETSET', KEYS[4], now)
      if not last or #last < 16 or (#last == 16 and last < now) then
        redis.call('SET', KEYS[1], string.format(ARGV[1], now, now, now), 'PX', ARGV[2])
        redis.call('SET', KEYS[3], '1', 'PX', ARGV[3])
        return now
      end
      redis.call('SET', KEYS[4], last)
    end
  elseif existing == 1 and string.sub(ARGV[5], 33, 33) == 'N' then
    local current = redis.pcall('GET', KEYS[1])
    if type(current) == 'string' and current ~= OCCUPIED
      and string.sub(current, 1, 32) ~= string.sub(ARGV[1], 1, 32) then
      local time = redis.call('TIME')
      local now = time[1] * 1000000 + time[2]
      if now <= tonumber(string.sub(ARGV[4], 17)) then
        return {'w', now, 1, (redis.call('PTTL', KEYS[1]) + 1) * 1000}
      end
    end
  end
end
