-- Runs one command unless its token is stale. Scripts are atomic, so nothing runs between the check and the command.
-- KEYS: the fence; the command's key. ARGV: the token; the command; its arguments after the key.
local token = tonumber(ARGV[1])
if not token or token < 1 or token > 9007199254740991 or token % 1 ~= 0 then
  return redis.error_reply('ERR a fencing token is a whole number from 1 to 2^53 - 1')
end
local highest = tonumber(redis.call('GET', KEYS[1]) or 0)
if token < highest then
  return redis.error_reply(string.format('STALETOKEN %.0f comes too late: %.0f has been here', token, highest))
end
if token > highest then
  redis.call('SET', KEYS[1], string.format('%.0f', token))
end
return redis.call(ARGV[2], KEYS[2], unpack(ARGV, 3))
