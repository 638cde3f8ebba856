-- Ends a cooldown if the given owner started it. KEYS: plain key and index key; the other queue keys.
-- ARGV: the owner. Returns 1 if a cooldown ended.
local failure = load_lock(KEYS[1], KEYS[2])
if failure == undeclared then return undeclared end
-- A key of another type has no cooldown.
if failure then return failure.err and failure or 0 end

-- Host, pid and tag, as in `Owner::id`.
local function identity(owner)
  return table.concat({string.match(owner, '^([^/|]*)/[^/|]*/(%d+)/[^/|]*/([^|]*)')}, '/')
end
local ended = cooldown and identity(cooldown.rest) == identity(ARGV[1])
if ended then
  redis.call('HDEL', INDEX, 's')
  cooldown, freed = nil, true
  update_placeholder()
end
if freed then wake() end
return ended and 1 or 0
