-- Renews leases. KEYS: each lock, then either each tombstone or none. ARGV: the cluster flag, then for each lease its
-- id, TTL, token, tenure and note. Returns the server time and one digit per lease: '1' for renewed, '0' for lost.
local count, results = #ARGV - 1, {}
for at = 1, count do
  local id, ttl, token, tenure, note = string.match(ARGV[at + 1], '^(%x+)|(%d+)|(%d+)|(%d+)|(.*)$')
  local lock = read_lock(KEYS[at])
  local lease = lease_of(lock, id)
  if lease then
    lease.ttl, lease.renewals = tonumber(ttl), lease.renewals + 1
    lease.token, lease.tenure, lease.note = math.max(lease.token, tonumber(token)), tonumber(tenure), note
    write_lease(lock, lease)
    if KEYS[count + at] then call('PEXPIRE', KEYS[count + at], num(tombstone_ttl(lease))) end
  end
  results[at] = lease and '1' or '0'
end
return {now, table.concat(results)}
