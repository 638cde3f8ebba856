-- The fast path for a claim that does not wait, on a lock that another client holds without a queue.
if existing == 1 and string.sub(ARGV[5], 33, 33) == 'N' then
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
