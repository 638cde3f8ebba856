-- Prolongs plain leases. KEYS: the plain key of each, then the tombstones of those that need it. ARGV: of all leases in one
-- text, which costs less than a word for each: id, a bar, + if its tombstone is prolonged, and its ttl in 9 characters; then
-- the tenure of each, unless all are as they were granted.
-- Answers what became of each, a digit for each lease.
local time = redis.call('TIME')
local became, tombs = {}, #ARGV[1] / 43
local before, lasts, remembered
for at = 1, #ARGV[1] / 43 do
  local lease = string.sub(ARGV[1], 43 * at - 42, 43 * at)
  local ttl = string.sub(lease, 35)
  if ttl ~= before then
    -- Until the next renewal that prolongs it, which is the fourth from here, and as long after it as any.
    before, lasts, remembered = ttl, string.format('%.0f', ttl - 1), string.format('%.0f', 5 * ttl + 9999)
  end
  local what = renew(KEYS[at], string.sub(lease, 1, 33), lasts, ARGV[at + 1] or '')
  if type(what) == 'table' then return what end
  if string.sub(lease, 34, 34) == '+' then
    tombs = tombs + 1
    if what == 1 then redis.call('PEXPIRE', KEYS[tombs], remembered) end
  end
  became[at] = what
end
return {time[1] * 1000000 + time[2], table.concat(became)}
