-- Finds the commands that this user may not call from a script. KEYS: an unused key, which is deleted again.
-- ARGV: channels without subscribers, for the server and, in a cluster, for the slot.
-- Returns pairs of command and error.
local key, denied = KEYS[1], {}
local function try(...)
  local reply = redis.pcall(...)
  if type(reply) == 'table' and reply.err then
    denied[#denied + 1], denied[#denied + 2] = (...), reply.err
    return false
  end
  return true
end
try('TIME') try('GET', key) try('MGET', key) try('EXISTS', key) try('PTTL', key) try('TYPE', key)
try('PUBLISH', ARGV[1], '')
if ARGV[2] ~= '' then try('SPUBLISH', ARGV[2], '') end
-- Write only if the key can be deleted again.
if try('DEL', key) then
  try('SET', key, '1', 'PX', 60000) try('GETSET', key, '1') try('PEXPIRE', key, 60000) try('PEXPIREAT', key, 1)
  redis.call('DEL', key)
  try('HSET', key, 'a', '1') try('HGET', key, 'a') try('HMGET', key, 'a') try('HGETALL', key) try('HDEL', key, 'a')
  redis.call('DEL', key)
  try('ZADD', key, 1, 'a') try('ZCARD', key) try('ZSCORE', key, 'a') try('ZRANGE', key, 0, 0) try('ZREVRANGE', key, 0,
    0)
  try('ZRANGEBYSCORE', key, 0, 0) try('ZREVRANGEBYSCORE', key, 0, 0) try('ZREM', key, 'a')
  redis.call('DEL', key)
end
return denied
