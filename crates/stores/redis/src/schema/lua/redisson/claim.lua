-- Grants all claims or none. KEYS: for each claim its lock, its tombstone, its token counter, and the tombstone of the
-- lease that it takes over. ARGV: the cluster flag; '1' if the claims are a batch, or '2' for a fresh claim; each claim.
-- A single claim that waits also has its lock's witness as a fifth key, and the value that it has last seen after it.
-- Returns the server time, then 'granted' and the grants, or a verdict, the index of its claim, and its details.
local TOKEN_LIMIT = 9007199254740992
local HOUR, DAY, WEEK_MS = 3600000000, 86400000000, 604800000

-- The counters' values once the claims decided so far are granted.
local counters = {}

local function parse_claim(at)
  local id, ttl, delay, at_least, tokens, seen, proposed, not_after, old, counter_expires, owner, note =
    string.match(ARGV[at + 2], '^(%x+)' .. ('|(%d*)'):rep(7) .. '|(%x*)|(%d)|([^|]*)|(.*)$')
  return {
    lock = read_lock(KEYS[4 * at - 3]), tombstone = KEYS[4 * at - 2], counter = KEYS[4 * at - 1],
    old_tombstone = KEYS[4 * at], old = old ~= '' and old or nil, counter_expires = counter_expires == '1',
    tokens = tonumber(tokens), seen = tonumber(seen) or 0, proposed = tonumber(proposed),
    not_after = tonumber(not_after),
    lease = {id = id, since = now, delay = tonumber(delay), at_least = tonumber(at_least), ttl = tonumber(ttl),
      renewals = 0, tenure = 1, owner = owner, note = note},
  }
end

-- Gives the claim's lease its tokens, by the rule of `Counter` in the core crate. Returns a verdict if it cannot.
local function allocate(claim)
  local last, first, run = counters[claim.counter] or read_counter(claim.counter), claim.proposed, 1
  if not first then
    local lowest = math.max(last + 1, claim.seen <= now + DAY and claim.seen + 1 or 0)
    first, run = math.max(lowest, now), lowest > now and 1 or claim.tokens
    if first + run > TOKEN_LIMIT then return 'exhausted' end
  elseif first <= last or first > now + HOUR then
    return 'refused', last > 0 and last or first
  end
  claim.lease.first, claim.lease.token, claim.lease.run = first, first, run
  counters[claim.counter] = first + run - 1
end

-- Returns nothing if the claim can be granted, and otherwise a verdict and its details. Writes nothing.
local function decide(claim)
  local lock = claim.lock
  if claim.not_after and now > claim.not_after then return 'late' end
  local held = lease_of(lock, claim.lease.id)
  if held then
    claim.lease = held
    claim.is_repeat = not claim.proposed or claim.proposed == held.token
    if claim.is_repeat then return nil end
    return allocate(claim)
  end
  if call('EXISTS', claim.tombstone) == 1 then return 'spent' end
  if claim.old then
    if not lease_of(lock, claim.old) then
      -- This is final: a duplicate must not take over a lease that is later granted under the old id.
      if ARGV[2] ~= '1' then set_tombstone(claim.tombstone, TOMBSTONE_MARGIN) end
      return 'spent'
    end
  elseif lock.kind ~= 'free' then
    return 'blocked', describe(lock)
  end
  return allocate(claim)
end

local function grant(claim)
  local lock, lease = claim.lock, claim.lease
  if claim.is_repeat then
    -- WAIT covers only this connection's writes, so a repeated claim writes too.
    set_tombstone(claim.tombstone, lock.left + lease.ttl + TOMBSTONE_MARGIN)
    return {lease.first, lease.run, lock.left}
  end
  -- SET comes first, so that a full server refuses the claim.
  call('SET', claim.counter, num(lease.first + lease.run - 1))
  if claim.counter_expires then call('PEXPIREAT', claim.counter, num(lease.first / 1000 + WEEK_MS)) end
  if ARGV[2] ~= '2' or claim.old then call('SET', claim.tombstone, '1', 'PX', num(tombstone_ttl(lease))) end
  if claim.old and lease_of(lock, claim.old) then
    set_tombstone(claim.old_tombstone, lock.lease.ttl + TOMBSTONE_MARGIN)
  end
  write_lease(lock, lease)
  return {lease.first, lease.run, lease.ttl}
end

local witness = #KEYS == 5 and KEYS[5]
if witness and ARGV[4] and time_if_lost(witness, ARGV[4]) then return {'lost', {now, 'blocked', 0, {'free', 0, ''}}} end

local claims, grants = {}, {}
for at = 1, #KEYS / 4 do
  claims[at] = parse_claim(at)
  local verdict, details = decide(claims[at])
  if verdict then
    local reply, lock = {now, verdict, at - 1, details}, claims[at].lock
    if not witness or verdict ~= 'blocked' then return reply end
    return with_witness(reply, witness, now, lock.lease and lock.lease.ttl or lock.left)
  end
end
for at, claim in ipairs(claims) do grants[at] = grant(claim) end
return {now, 'granted', grants}
