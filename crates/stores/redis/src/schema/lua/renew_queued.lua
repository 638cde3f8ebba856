-- Renews leases that are stored in the queue. KEYS: per lease its plain key and index key; the other queue keys and
-- the tombstones. ARGV: per lease its id, token, tenure count and note. Returns the same as renew.lua.
local results, renewed = {}, {}
for at = 1, #ARGV / 4 do
  local id = ARGV[4 * at - 3]
  local failure = load_lock(KEYS[2 * at - 1], KEYS[2 * at])
  if failure and not failure[1] then return failure end
  local holder = not failure and find_holder(id)
  if holder and not placeholder_lost() then
    local ttl = ttl_of(holder)
    -- The tombstone's TTL records the renewal even if a full server rejects the ZADD.
    redis.call('PEXPIRE', tombstone_of(id), ms(2 * ttl + TOMBSTONE_TTL))
    redis.pcall('ZADD', DEADLINES, num(now + ttl), id)
    local ttl_left = blocked_until(holder, now + ttl) - now
    if ttl_left > left * 1000 then redis.call('PEXPIRE', PLAIN_KEY, ms(ttl_left)) end
    extend_queue_keys(ttl_left)
    table.insert(renewed, at)
    results[at] = 1
  elseif plain and not failure and plain.id == id then
    results[at] = 2
  else
    -- A holder that is told of its loss is removed, even if the placeholder comes back.
    if holder then
      drop_holder(holder)
      -- A cooldown takes the plain key back once the last lost holder has gone.
      update_placeholder()
    end
    results[at] = 0
  end
  if freed then wake() end
end
if undeclared[2] then return undeclared end
-- Renewals are counted last, because after `undeclared` the client repeats the whole call.
for _, at in ipairs(renewed) do
  local index, id, held, count, note = KEYS[2 * at], unpack(ARGV, 4 * at - 3, 4 * at)
  local first, run, renewals, token = string.match(redis.call('HGET', index, 'g' .. id) or '',
    '^(%d+)|(%d+)|(%d+)|(%d+)|')
  if first then
    token = num(math.max(tonumber(token), tonumber(held)))
    local owner = string.match(redis.call('HGET', index, id) or '', '^([^|]*)|') or ''
    redis.pcall('HSET', index, id, owner .. '|' .. note, 'g' .. id, table.concat({first, run,
      num(math.min(tonumber(renewals) + 1, 4294967295)), token, count}, '|'))
  end
end
return {now, table.concat(results)}
