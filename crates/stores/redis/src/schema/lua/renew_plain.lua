-- `renew` renews one plain lease, and needs no memory unless the tenure changed. It takes the key, its value, the id
-- followed by `|`, the key's TTL in milliseconds, and the tenure (token, count, note), empty if unchanged since the
-- grant. Returns '1' for renewed, '0' for lost and '2' if the lease may be in the queue. Numbers are passed as strings,
-- because Redis prints them with only 14 digits.
--
-- A lease that is renewed alone may get another TTL than it was granted. `ttl` is then given, and is recorded in the
-- value, or else the next claim would shorten the lease again.
local call, sub = redis.call, string.sub
local function renew(key, current, id, ttl_left, tenure, ttl)
  if not current or sub(current, 1, 33) ~= id then return current == OCCUPIED and '2' or '0' end
  call('PEXPIRE', key, ttl_left)
  if ttl then
    local head, recorded, rest = string.match(current, '^(%x+|%d+|%d+|%d+|)(%d+)(|.*)$')
    if head and tonumber(recorded) ~= ttl then
      current = head .. string.format('%d', ttl) .. rest
      -- A full server rejects only a script's first write.
      call('SET', key, current, 'PX', ttl_left)
    end
  end
  if tenure ~= '' and sub(current, -#tenure - 1) ~= '|' .. tenure then
    local head, old = string.match(current, '^(%x+|%d+|%d+|%d+|%d+|%d+|%d+|[^|]*)|(%d+)|')
    local token, rest = string.match(tenure, '^(%d+)(|.*)$')
    -- A renewal that was sent before the lease got a new token carries the old one.
    if head and tonumber(old) > tonumber(token) then token = old end
    local value = head and head .. '|' .. token .. rest
    -- Only inspection needs this, so a full server may reject it.
    if value and value ~= current then redis.pcall('SET', key, value, 'PX', ttl_left) end
  end
  return '1'
end
