-- Ends a claim, whether it holds the lock, is waiting or is unknown.
local failure = load_lock(KEYS[1], KEYS[2])
if failure then return failure end
local id, duration, note, tombstone = ARGV[1], (ARGV[3] or 0) * 1000, ARGV[4], KEYS[3]
local waiter_at = find_waiter(id)
local holder = not waiter_at and find_holder(id)
local reply, lost = 'O', holder and placeholder_lost()
if plain and plain.id == id then
  -- Writes that need memory come first, so that a full server leaves everything unchanged.
  if duration > 0 then
    start_cooldown(now + duration, duration, plain.owner .. '|' .. note)
    redis.call('SET', PLAIN_KEY, OCCUPIED, 'PX', ms(cooldown.expires - now))
    current, plain = OCCUPIED, nil
    update_placeholder()
  else
    redis.call('DEL', PLAIN_KEY)
    current, plain = false, nil
  end
  freed, reply = true, 'R'
elseif holder then
  reply = 'R'
  if duration > 0 then
    local owner = string.match(redis.call('HGET', INDEX, id) or '', '^([^|]*)|') or ''
    start_cooldown(now + duration, duration, owner .. '|' .. note)
  end
  if hex(holder, 50) > 0 then redis.call('HDEL', INDEX, 'c' .. id) end
  drop_holder(holder)
  update_placeholder()
elseif waiter_at then
  reply = 'W'
  local channel = redis.call('HGET', INDEX, 'c' .. id)
  if channel and channel ~= ARGV[2] then notify(channel, id) end
  drop_waiter(waiter_at)
end
if freed then wake() end
if lost then reply = 'O' end
-- An ordinary claim has had its tombstone since the grant, so this needs no memory.
if reply == 'R' and redis.call('PEXPIRE', tombstone, '9999') == 1 then return {reply} end
if redis.call('PTTL', tombstone) < 9999 and redis.call('PEXPIRE', tombstone, '9999') == 0 then
  local result = redis.pcall('SET', tombstone, '1', 'PX', 9999)
  if type(result) == 'table' and result.err and reply ~= 'R' then return result end
end
return {reply}
