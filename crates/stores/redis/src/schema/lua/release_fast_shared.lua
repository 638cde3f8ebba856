-- The fast path for a holder of a quiet lock, if enough others stay for a summary. It stores what release.lua would.
if not ARGV[3] then
  local call, id, base = redis.call, ARGV[1], string.sub(KEYS[2], 1, -2)
  local summary, terms, count, now = read_quiet_lock(base)
  local position = summary and count > 2 and call('GET', KEYS[3])
  local entry = position and call('ZRANGEBYSCORE', base .. 'h', position, position)[1]
  if entry and string.sub(entry, 1, 32) == id then
    call('ZREM', base .. 'u', summary, id)
    call('ZREM', base .. 'h', entry)
    call('HDEL', KEYS[2], id, 'g' .. id)
    redis.pcall('ZADD', base .. 'u', '0', string.format('%s:%d', terms, count - 1))
    local left = call('ZREVRANGE', base .. 'u', '0', '0', 'WITHSCORES')[2] - now
    call('PEXPIRE', KEYS[1], string.format('%.0f', math.max(math.ceil(left / 1000) - 1, 1)))
    call('PEXPIRE', KEYS[3], '9999')
    return 1
  end
end
