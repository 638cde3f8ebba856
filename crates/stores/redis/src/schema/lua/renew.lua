-- Renews plain leases. KEYS: each plain key, then the tombstones to extend. ARGV: all leases in one string, which is
-- cheaper than one argument each (id, `|`, `+` if its tombstone is extended, TTL in 9 characters); then each tenure,
-- unless all are unchanged since the grant.
-- Returns the server time and one digit per lease, as in renew_plain.lua.
local time, keys, leases = call('TIME'), KEYS, ARGV[1]
local last_key = #leases / 43
-- MGET returns nil for a key that is not a string, which cannot be a lease.
local results = call('MGET', unpack(keys, 1, last_key))
local own_ttl = last_key == 1 and tonumber(sub(leases, 35))
local previous, extends_tombstone, ttl_left, tombstone_ttl
for at = 1, last_key do
  local options = sub(leases, 43 * at - 9, 43 * at)
  if options ~= previous then
    local ttl = sub(options, 2)
    -- The tombstone must last until its next extension, four renewals from now, plus its usual margin.
    ttl_left, tombstone_ttl = string.format('%d', ttl - 1), string.format('%d', 5 * ttl + 9999)
    previous, extends_tombstone = options, sub(options, 1, 1) == '+'
  end
  results[at] = renew(keys[at], results[at], sub(leases, 43 * at - 42, 43 * at - 10), ttl_left, ARGV[at + 1] or '',
    own_ttl)
  if extends_tombstone then
    last_key = last_key + 1
    if results[at] == '1' then call('PEXPIRE', keys[last_key], tombstone_ttl) end
  end
end
return {time[1] * 1000000 + time[2], table.concat(results)}
