-- Returns the value of a counter, which is 0 if it does not exist.
local function read_counter(key)
  local text = redis.call('GET', key) or '0'
  return #text <= 32 and tonumber(text) or error('-COUNTERFORMAT ' .. key)
end
