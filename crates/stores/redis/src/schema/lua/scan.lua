-- Runs one SCAN, and leaves out Leasehold's own keys other than the index of a queue. Every stored result has such a key,
-- and no pattern can exclude them. ARGV: the arguments of SCAN.
local page = redis.call('SCAN', unpack(ARGV))
local keys = {}
for _, key in ipairs(page[2]) do
  if not string.find(key, '^lh:{') or string.sub(key, -2) == ':i' then keys[#keys + 1] = key end
end
return {page[1], keys}
