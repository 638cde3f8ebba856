-- Prolongs plain leases. KEYS: the plain key of each, then the tombstones of those that need it. ARGV: of all leases in one
-- text, which costs less than a word for each: id, a bar, + if its tombstone is prolonged, and its ttl in 9 characters; then
-- the tenure of each, unless all are as they were granted.
-- Answers what became of each, a digit for each lease.
local time, keys, leases = call('TIME'), KEYS, ARGV[1]
local tombs = #leases / 43
-- What is no text is told as nothing, and is none of ours.
local became = call('MGET', unpack(keys, 1, tombs))
local before, buried, lasts, remembered
for at = 1, tombs do
  local how = sub(leases, 43 * at - 9, 43 * at)
  if how ~= before then
    local ttl = sub(how, 2)
    -- Until the next renewal that prolongs it, which is the fourth from here, and as long after it as any.
    lasts, remembered = string.format('%d', ttl - 1), string.format('%d', 5 * ttl + 9999)
    before, buried = how, sub(how, 1, 1) == '+'
  end
  became[at] = renew(keys[at], became[at], sub(leases, 43 * at - 42, 43 * at - 10), lasts, ARGV[at + 1] or '')
  if buried then
    tombs = tombs + 1
    if became[at] == '1' then call('PEXPIRE', keys[tombs], remembered) end
  end
end
return {time[1] * 1000000 + time[2], table.concat(became)}
