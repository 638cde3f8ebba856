-- Grants an exclusive claim on a free lock without a queue. It uses as few commands and arguments as possible, because
-- an argument costs the server as much as a command. KEYS and ARGV start as in claim_header.lua.
local existing
if ARGV[1] ~= '' then
  local call, keys, args = redis.call, KEYS, ARGV
  existing = call('EXISTS', keys[1], keys[2], keys[3])
  if existing == 0 then
    local time = call('TIME')
    -- Padded to 16 digits, so that strings compare like numbers.
    local now = time[1] .. string.sub('00000' .. time[2], -6)
    if string.sub(args[4], 1, 16) < now and now <= string.sub(args[4], 17) then
      -- Scripts are atomic, so the counter can be set before checking that the clock is ahead of it.
      local last = call('GETSET', keys[4], now)
      if not last or #last < 16 or (#last == 16 and last < now) then
        call('SET', keys[1], string.format(args[1], now, now, now), 'PX', args[2])
        if args[3] ~= '' then call('SET', keys[3], '1', 'PX', args[3]) end
        return now
      end
      call('SET', keys[4], last)
    end
  end
end
