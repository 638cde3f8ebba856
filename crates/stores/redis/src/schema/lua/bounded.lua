-- `bounded` returns a reply, or an error in its place if it is larger than 16 MiB. Each element counts for 32 bytes
-- more than its length, which it costs the client.
local TOO_LARGE = {err = 'TOOLARGE the reply exceeds the limit'}
local function size_of(reply)
  if type(reply) ~= 'table' then return 32 + (type(reply) == 'string' and #reply or 0) end
  local size = 32
  for _, element in ipairs(reply) do size = size + size_of(element) end
  return size
end
local function bounded(reply) return size_of(reply) <= 16777216 and reply or TOO_LARGE end
