-- Publishes to the channels on which Redisson's waiters listen.
-- For the first message, each Redisson client wakes one waiting thread, or the next one to wait. For the second, it
-- wakes only those that are already asleep.
local WAKE_ONE, WAKE_ALL = '0', '1'

local function derived_name(prefix, key)
  return prefix .. ':' .. (string.find(key, '{', 1, true) and key or '{' .. key .. '}')
end

-- Scripts that publish get '1' as ARGV[1] in a cluster. Redisson subscribes there to a shard channel or an ordinary one,
-- depending on its settings. A refused message only delays the waiters.
local function publish(key, message, suffix)
  local channel = derived_name('redisson_lock__channel', key) .. (suffix or '')
  if ARGV[1] == '1' then redis.pcall('SPUBLISH', channel, message) end
  redis.pcall('PUBLISH', channel, message)
end
