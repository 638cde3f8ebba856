-- Ends a cooldown if the given owner started it. KEYS: the plain key and the index of its line; in a cluster the other
-- keys of the line as well. ARGV: the owner. Returns 1 if a cooldown ended.
local no = begin(KEYS[1], KEYS[2])
-- A key of another type has no cooldown.
if no then return no.err and no or 0 end

-- Host, pid and tag, as in `Owner::id`.
local function identity(owner)
  return table.concat({string.match(owner, '^([^/|]*)/[^/|]*/(%d+)/[^/|]*/([^|]*)')}, '/')
end
local ended = shut and identity(shut.rest) == identity(ARGV[1])
if ended then
  redis.call('HDEL', I, 's')
  shut, freed = nil, true
  mark()
end
if freed then wake() end
return ended and 1 or 0
