-- Returns the kind of each key.
local kinds = {}
for at, key in ipairs(KEYS) do kinds[at] = read_lock(key).kind end
return kinds
