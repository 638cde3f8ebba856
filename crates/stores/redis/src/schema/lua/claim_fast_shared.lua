-- The fast path for one more holder of a quiet lock. It stores what admission.lua would.
if string.sub(ARGV[5], 34, 41) ~= '1fffffff' then
  local call, claim, base = redis.call, ARGV[5], string.sub(KEYS[2], 1, -2)
  local summary, terms, count, now = read_quiet_lock(base)
  -- The claim asks for one token, proposes none, and is no transfer.
  local seen, not_after, owner_and_note = string.match(claim, '^|1|(%d*)||(%d*)||[^|]*|(.*)$', 98)
  if seen and terms == string.sub(claim, 34, 89) and now <= (tonumber(not_after) or now) then
    local id, ttl = string.sub(claim, 1, 32), tonumber(string.sub(terms, 33, 40), 16)
    local fits = (count + 1) * tonumber(string.sub(terms, 1, 8), 16) <= tonumber(string.sub(terms, 9, 16), 16)
    local is_new = fits and call('EXISTS', KEYS[3]) == 0 and not call('ZSCORE', base .. 'u', id)
    local token = is_new and call('PTTL', KEYS[2]) >= ttl and math.max(read_counter(KEYS[4]) + 1, now)
    if token and token > (tonumber(seen) or 0) and token < TOKEN_LIMIT then
      local token_text = string.format('%.0f', token)
      local position = string.format('%.0f', call('ZREVRANGE', base .. 'h', '0', '0', 'WITHSCORES')[2] + 1)
      call('SET', KEYS[4], token_text)
      call('ZREM', base .. 'u', summary)
      call('ZADD', base .. 'h', position, string.format('%s%.0f', string.sub(claim, 1, 97), now))
      call('ZADD', base .. 'u', string.format('%.0f', now + ttl * 1000), id, '0', string.format('%s:%d', terms, count + 1))
      call('HSET', KEYS[2], id, owner_and_note, 'g' .. id, token_text .. '|1|0|' .. token_text .. '|1')
      call('PEXPIRE', KEYS[1], string.format('%.0f', math.max(ttl - 1, 1)))
      call('SET', KEYS[3], position, 'PX', string.format('%.0f', 2 * ttl + 9999))
      return {'g', now, token, 1, ttl * 1000}
    end
  end
end
