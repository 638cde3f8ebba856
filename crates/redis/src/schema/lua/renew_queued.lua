-- Prolongs leases whose holders are in the line. KEYS: for each the plain key and what is known of its line; in a cluster
-- all others of these lines as well. ARGV: for each id, token, count, note. Answers as renew.lua does.
local became = {}
for at = 1, #ARGV / 4 do
  local id, held, count, note = unpack(ARGV, 4 * at - 3, 4 * at)
  local no = begin(KEYS[2 * at - 1], KEYS[2 * at])
  if no and not no[1] then return no end
  local holds = not no and index_of(holders, id)
  if holds and not broken() then
    local m = holders[holds]
    local ttl = ttl_of(m)
    -- The tombstone remembers what a full server refuses to write down.
    redis.call('PEXPIRE', BASE .. ':x:' .. id, ms(2 * ttl + TOMB))
    redis.pcall('ZADD', U, num(now + ttl), id)
    local lasts = end_of(m, now + ttl) - now
    if lasts > left * 1000 then redis.call('PEXPIRE', K, ms(lasts)) end
    keep(lasts)
    local first, run, renewals, token = string.match(redis.call('HGET', I, 'g' .. id) or '', '^(%d+)|(%d+)|(%d+)|(%d+)|')
    if first then
      token = num(math.max(tonumber(token), tonumber(held)))
      local owner = string.match(redis.call('HGET', I, id) or '', '^([^|]*)|') or ''
      redis.pcall('HSET', I, id, owner .. '|' .. note, 'g' .. id, table.concat({first, run,
        num(math.min(tonumber(renewals) + 1, 4294967295)), token, count}, '|'))
    end
    became[at] = 1
  elseif plain and not no and plain.id == id then
    became[at] = 2
  else
    -- Whoever is told so holds nothing, whatever becomes of the mark.
    if holds then
      drop_holder(holds)
      -- A cooldown takes the plain key back once the last lost holder has gone.
      mark()
    end
    became[at] = 0
  end
  if freed then wake() end
end
return {now, table.concat(became)}
