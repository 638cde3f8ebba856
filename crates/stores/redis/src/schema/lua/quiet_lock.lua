-- Recognises the lock for which permits and read locks have a fast path: its holders have a summary and the same terms,
-- without a lock delay, nothing has expired, and there is no waiter or cooldown. KEYS: plain key, index key.
-- Returns the summary, the holders' terms, their number and the server time, or nothing.
local function read_quiet_lock(base)
  local call = redis.call
  local summary = call('ZRANGEBYSCORE', base .. 'u', '0', '0')[1]
  if not summary then return end
  local terms, count = string.match(summary, '^(%x+0000000000000000):(%d+)$')
  if not terms or call('ZCARD', base .. 'h') ~= tonumber(count) then return end
  if call('EXISTS', base .. 'p') == 1 or call('HGET', KEYS[2], 's') or redis.pcall('GET', KEYS[1]) ~= OCCUPIED then return end
  local time = call('TIME')
  local now = time[1] * 1000000 + time[2]
  if call('ZRANGEBYSCORE', base .. 'u', '(0', string.format('%.0f', now), 'LIMIT', '0', '1')[1] then return end
  -- The placeholder lasts as long as the latest lease, so it shows a backward clock step.
  if call('PTTL', KEYS[1]) >= tonumber(string.sub(terms, 33, 40), 16) then return end
  return summary, terms, tonumber(count), now
end
