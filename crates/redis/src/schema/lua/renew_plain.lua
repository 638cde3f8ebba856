-- Prolongs one plain lease, without memory unless a tenure changed: its key, what stands there, its id with a bar behind it, how many
-- milliseconds the key is to live, and its tenure (token, count, note), or an empty text if that is as it was granted. Gives
-- 1: kept, 0: lost, 2: it may be in the line. As texts: a number would be printed with 14 digits.
local call, sub = redis.call, string.sub
local function renew(key, stands, id, lasts, tenure)
  if not stands or sub(stands, 1, 33) ~= id then return stands == OCCUPIED and '2' or '0' end
  call('PEXPIRE', key, lasts)
  if tenure ~= '' and sub(stands, -#tenure - 1) ~= '|' .. tenure then
    local head, old = string.match(stands, '^(%x+|%d+|%d+|%d+|%d+|%d+|%d+|[^|]*)|(%d+)|')
    local token, rest = string.match(tenure, '^(%d+)(|.*)$')
    -- One that was sent before the lease got a new token knows the old one only.
    if head and tonumber(old) > tonumber(token) then token = old end
    local value = head and head .. '|' .. token .. rest
    -- For those who look; a full server may refuse it.
    if value and value ~= stands then redis.pcall('SET', key, value, 'PX', lasts) end
  end
  return '1'
end
