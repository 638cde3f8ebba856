-- Decides on a claim and applies the verdict. `decide` writes nothing, so several claims can be decided before any is
-- granted.

local function conversion_of(entry) return hex(entry, 90) end
local function new_entry(claim, take, of, since)
  return string.format('%s%s%08x%08x%08x%08x%08x%08x%08x%08x%.0f', claim.id, claim.policy, take, of, 0, 0,
    claim.ttl / 1000, claim.delay, claim.at_least, claim.conversion, since)
end
local function format_lease(lease)
  return table.concat({lease.id, num(lease.position), num(lease.first), num(lease.run), num(lease.ttl / 1000),
    num(lease.since), num(lease.conversion), lease.owner, num(lease.token), num(lease.count), lease.note}, '|')
end

-- Returns the total share, the limit and the number of entries ahead of a waiter, or of a new claim with this policy.
local function ahead_of(own, policy)
  local taken, limit = reserved_by_holders()
  local count = holder_count
  if plain or foreign then taken, count = taken + EXCLUSIVE, count + 1 end
  local last = own and own - 1 or waiter_count
  for at = 1, last do
    -- Once nothing more fits, the waiters that have not been read only add to the number.
    if at > #waiters and taken >= limit then return taken, limit, count + last - at + 1 end
    local entry = read_waiters(at)[at]
    if own or policy == 'F' or string.sub(entry, 33, 33) == 'F' or now - since_of(entry) >= LONG_WAIT then
      local take, of = reserved_by(entry)
      taken, limit, count = taken + take, math.min(limit, of), count + 1
    end
  end
  return taken, limit, count
end

-- Returns the microseconds until the first entry other than `own` expires, or -1.
local function next_expiry(own)
  local first
  if current and left > 0 then first = left * 1000 end
  local earliest = redis.call('ZRANGEBYSCORE', DEADLINES, '(0', '+inf', 'WITHSCORES', 'LIMIT', '0', '2')
  for at = 1, #earliest, 2 do
    local expires = tonumber(earliest[at + 1]) - now
    if earliest[at] ~= own and (not first or expires < first) then first = expires end
  end
  return math.floor(first or -1)
end

-- Allocates tokens from max(last + 1, server time in microseconds, highest seen + 1). Allocates more than one only
-- if the counter is not ahead of the clock.
local function take_tokens(claim)
  local last = read_counter(TOKENS)
  local floor = math.max(last + 1, claim.seen <= now + 86400000000 and claim.seen + 1 or 0)
  local run = floor > now and 1 or math.max(claim.tokens, 1)
  local first = math.max(floor, now)
  if first + run - 1 >= TOKEN_LIMIT then return nil end
  redis.call('SET', TOKENS, num(first + run - 1))
  return first, run
end
-- Returns whether a quorum node may accept a proposed token.
local function accepts(proposed, last)
  return proposed <= now + 3600000000 and proposed > last
end
-- A lock's counter expires a week after its value as a time. By then, tokens proposed from a clock are higher.
local function set_counter(proposed)
  redis.call('SET', TOKENS, num(proposed))
  redis.call('PEXPIREAT', TOKENS, num(math.floor(proposed / 1000) + 604800000))
end

local function excludes_own_kind(entry) return 2 * take_of(entry) > limit_of(entry) end

-- Returns a rejection if the claim's proposed token cannot be accepted.
local function check_proposal(claim)
  if not claim.proposed then return nil end
  local last = read_counter(TOKENS)
  if not accepts(claim.proposed, last) then return {'r', last > 0 and last or claim.proposed} end
end

-- Decides on a claim that already holds the lock: a repeated request, an upgrade or a downgrade.
local function decide_for_holder(claim, holder)
  local take, of, conversion = EXCLUSIVE, EXCLUSIVE, plain and plain.conversion
  if holder then
    take, of, conversion = take_of(holder), limit_of(holder), conversion_of(holder)
  end
  -- A delayed earlier request must not downgrade a holder that has since upgraded.
  if claim.conversion < conversion then return {'U'} end
  if claim.of ~= of then return {'K', take, of} end
  if claim.take > take then
    if not excludes_own_kind(holder) then return {'C', take, of} end
    local taken, limit, count = others_of(holder)
    -- A reader that died may still be reading, so an upgrade waits for the cooldown like a new claim.
    if cooldown then return {'wait_upgrade', holder, count} end
    if taken + claim.take > math.min(limit, claim.of) then return {'wait_upgrade', holder, count} end
    return check_proposal(claim) or {'upgrade', holder}
  end
  if claim.proposed then
    local token = plain and plain.token
      or tonumber(string.match(redis.call('HGET', INDEX, 'g' .. claim.id), '^%d+|%d+|%d+|(%d+)|'))
    local last = read_counter(TOKENS)
    local raised = claim.proposed > token and accepts(claim.proposed, last)
    if not raised and claim.proposed ~= token then return {'r', last > 0 and last or token} end
    return {'raise', holder, raised}
  end
  return {'repeat_or_downgrade', holder}
end

-- Returns the verdict on a claim, as {kind, ..}. It names a holder by its entry, and a waiter by its index.
local function decide(claim)
  if claim.not_after and now > claim.not_after then return {'L'} end
  local waiter_at, waiter = find_waiter(claim.id, claim.position)
  if waiter_at and waiter_at > FIRST_WAITERS then claim.position = tonumber(redis.call('ZSCORE', WAITERS, waiter)) end
  local holder = not waiter_at and find_holder(claim.id)
  local is_plain = plain and plain.id == claim.id
  if not (waiter_at or holder or is_plain) and redis.call('EXISTS', claim.tombstone) == 1 then return {'x'} end
  if holder and placeholder_lost() then return {'x'} end
  if holder or is_plain then return decide_for_holder(claim, holder) end
  if claim.old then
    local old = find_holder(claim.old)
    local take, of = EXCLUSIVE, EXCLUSIVE
    if old and not placeholder_lost() then
      take, of = take_of(old), limit_of(old)
    elseif not (plain and plain.id == claim.old) then
      return {'no_predecessor', waiter_at}
    end
    -- A transfer keeps the lock mode. Otherwise a retry after a lost reply would change it.
    if take ~= claim.take or of ~= claim.of then return {'O', take, of} end
    return check_proposal(claim) or {'transfer', old, waiter_at}
  end
  if waiter and (take_of(waiter) ~= claim.take or limit_of(waiter) ~= claim.of) then
    return {'O', take_of(waiter), limit_of(waiter)}
  end
  if cooldown then return {'cooldown', waiter_at} end
  local taken, limit, count = ahead_of(waiter_at, claim.policy)
  if placeholder_lost() or taken + claim.take > math.min(limit, claim.of) then
    if not waiter_at and claim.policy ~= 'N' then count = holder_count + waiter_count + ((plain or foreign) and 1 or 0) end
    return {'wait', waiter_at, count}
  end
  return check_proposal(claim) or {'grant', waiter_at}
end

local function next_position()
  local last = 0
  for _, key in ipairs({WAITERS, HOLDERS}) do
    local top = redis.call('ZREVRANGE', key, '0', '0', 'WITHSCORES')
    if #top > 0 then last = math.max(last, tonumber(top[2])) end
  end
  return math.max(last, plain and plain.position or 0) + 1
end

-- A holder's tombstone has its position, for `find_holder`.
local function write_tombstone(tombstone, micros, position)
  redis.call('SET', tombstone, position and num(position) or '1', 'PX', ms(micros))
end

-- Adds a holder, as a plain lease if that can represent it.
local function add_holder(claim, position, take, of, first, run, duration)
  if take == EXCLUSIVE and claim.delay + claim.at_least == 0 and holder_count == 0 then
    plain = {id = claim.id, position = position, first = first, run = run, ttl = claim.ttl, since = now,
      owner = claim.owner, conversion = claim.conversion, token = first, count = 1, note = claim.note}
    current, left = format_lease(plain), duration / 1000
    redis.call('SET', PLAIN_KEY, current, 'PX', ms(duration))
  else
    local entry = new_entry(claim, take, of, now)
    redis.call('ZADD', DEADLINES, num(now + duration), claim.id)
    change_holders(nil, entry, num(position))
    local token = num(first)
    redis.call('HSET', INDEX, claim.id, claim.owner .. '|' .. claim.note, 'g' .. claim.id,
      token .. '|' .. num(run) .. '|0|' .. token .. '|1')
    plain = nil
    local ttl_left = blocked_until(entry, now + duration) - now
    if current ~= OCCUPIED then
      redis.call('SET', PLAIN_KEY, OCCUPIED, 'PX', ms(ttl_left))
      current, left = OCCUPIED, ttl_left / 1000
    elseif ttl_left > left * 1000 then
      redis.call('PEXPIRE', PLAIN_KEY, ms(ttl_left))
    end
    extend_queue_keys(ttl_left)
  end
  write_tombstone(claim.tombstone, duration + claim.ttl + TOMBSTONE_TTL, position)
end

local function enqueue(claim)
  claim.position = next_position()
  add_waiter(new_entry(claim, claim.take, claim.of, now), num(claim.position))
  redis.call('ZADD', DEADLINES, num(now + WAITER_TTL), claim.id)
  redis.call('HSET', INDEX, claim.id, claim.owner .. '|' .. claim.note)
  extend_queue_keys(WAITER_TTL)
end
local function keep_waiting(claim, waiter_at)
  if waiter_at then
    redis.call('ZADD', DEADLINES, num(now + WAITER_TTL), claim.id)
    extend_queue_keys(WAITER_TTL)
  elseif claim.policy ~= 'N' then
    enqueue(claim)
  else
    return
  end
  -- A non-waiting claim gets no notification.
  if claim.channel ~= '' and claim.policy ~= 'N' then
    redis.call('HSET', INDEX, 'c' .. claim.id, claim.channel)
  else
    redis.call('HDEL', INDEX, 'c' .. claim.id)
  end
end

local function grant_reply(first, run, micros) return {'g', now, first, run, math.floor(micros)} end

local function take_or_propose(claim)
  if not claim.proposed then return take_tokens(claim) end
  set_counter(claim.proposed)
  return claim.proposed, 1
end
-- Removes a waiter without waking the others.
local function withdraw(waiter_at)
  local was_freed = freed
  drop_waiter(waiter_at)
  freed = was_freed
end
local function cooldown_reply(what)
  local owner, note = string.match(cooldown.rest, '^([^|]*)|(.*)$')
  return {what, now, cooldown.expires - now, string.sub(owner, 1, 65536), string.sub(note, 1, 65536)}
end

local ACTIONS = {}
function ACTIONS.grant(claim, verdict)
  local first, run = take_or_propose(claim)
  if not first then return {'N', now} end
  local waiter_at = verdict[2]
  local entry = waiter_at and read_waiters(waiter_at)[waiter_at]
  local position = waiter_at and tonumber(redis.call('ZSCORE', WAITERS, entry))
    or (waiter_count + holder_count == 0 and 1 or next_position())
  -- A waiter may have died unnoticed, so its first grant is short, unless it has just answered a wake-up.
  local duration = waiter_at and not claim.is_woken and math.min(claim.ttl, SHORT_GRANT) or claim.ttl
  if waiter_at then
    -- Keep the parameters that it was queued with.
    claim.conversion, claim.delay, claim.at_least = conversion_of(entry), hex(entry, 74), hex(entry, 82)
    withdraw(waiter_at)
  end
  add_holder(claim, position, claim.take, claim.of, first, run, duration)
  return grant_reply(first, run, duration)
end
function ACTIONS.wait(claim, verdict)
  -- A third-party holder sends no notification, so the first waiter must poll and subscribe to keyspace events. The
  -- start of the value tells it when the holder changes.
  local reply = {'w', now, verdict[3], next_expiry(claim.id), 0}
  if foreign and verdict[3] == 1 then reply[5], reply[6] = 1, string.sub(current, 1, 256) end
  keep_waiting(claim, verdict[2])
  return reply
end
function ACTIONS.cooldown(claim, verdict)
  keep_waiting(claim, verdict[2])
  return cooldown_reply('s')
end

-- Returns the actions on a lease that is already held. They are defined only when needed, because each definition takes time.
local function holder_actions()
  -- Returns the entry with another lock mode and pending upgrade.
  local function with_mode(entry, take, of, wanted_take, wanted_of, conversion)
    return string.sub(entry, 1, 33) .. string.format('%08x%08x%08x%08x', take, of, wanted_take, wanted_of)
      .. string.sub(entry, 66, 89) .. string.format('%08x', conversion) .. string.sub(entry, 98)
  end
  -- Returns an existing grant with its remaining TTL.
  local function repeat_grant(holder)
    if not holder then return grant_reply(plain.first, plain.run, left * 1000) end
    local id = id_of(holder)
    local first, run = string.match(redis.call('HGET', INDEX, 'g' .. id), '^(%d+)|(%d+)|')
    return grant_reply(tonumber(first), tonumber(run), tonumber(redis.call('ZSCORE', DEADLINES, id)) - now)
  end
  local function replace_holder(holder, entry)
    change_holders(holder, entry, redis.call('ZSCORE', HOLDERS, holder))
    -- Removing the only member deleted the key, and its expiry with it. ZADD cannot come first: a full server refuses it.
    if holder_count == 1 then extend_queue_keys(left * 1000) end
  end
  local function set_token(id, holder, first, run)
    if holder then
      local renewals, count = string.match(redis.call('HGET', INDEX, 'g' .. id), '^%d+|%d+|(%d+)|%d+|(%d+)$')
      local token = num(first)
      redis.call('HSET', INDEX, 'g' .. id, token .. '|' .. num(run) .. '|' .. renewals .. '|' .. token .. '|' .. count)
    else
      plain.first, plain.run, plain.token = first, run, first
    end
  end

  -- Rewrites a held lease with this lock mode, this pending upgrade and the claim's conversion number.
  local function rewrite(claim, holder, take, of, wanted_take, wanted_of)
    if holder then
      local entry = with_mode(holder, take, of, wanted_take, wanted_of, claim.conversion)
      if entry ~= holder then replace_holder(holder, entry) end
    elseif plain.conversion ~= claim.conversion then
      plain.conversion = claim.conversion
      current = format_lease(plain)
      redis.call('SET', PLAIN_KEY, current, 'PX', ms(left * 1000))
    end
  end
  -- Cancels the holder's pending upgrade, if it has one.
  local function cancel_upgrade(claim, holder)
    if not holder or hex(holder, 50) == 0 then return end
    redis.call('HDEL', INDEX, 'c' .. claim.id)
    freed = true
  end

  local actions = {}
  function actions.raise(claim, verdict)
    local holder, raised = verdict[2], verdict[3]
    if raised then set_counter(claim.proposed) end
    local run = holder and tonumber(string.match(redis.call('HGET', INDEX, 'g' .. claim.id), '^%d+|(%d+)|'))
      or plain.run
    set_token(claim.id, holder, claim.proposed, run)
    if holder then
      redis.call('ZADD', DEADLINES, num(now + claim.ttl), claim.id)
      cancel_upgrade(claim, holder)
      if take_of(holder) ~= claim.take then freed = true end
      rewrite(claim, holder, claim.take, claim.of, 0, 0)
      update_placeholder()
    else
      left, plain.conversion = claim.ttl / 1000, claim.conversion
      current = format_lease(plain)
      redis.call('SET', PLAIN_KEY, current, 'PX', ms(claim.ttl))
    end
    write_tombstone(claim.tombstone, 2 * claim.ttl + TOMBSTONE_TTL)
    return repeat_grant(holder)
  end
  function actions.repeat_or_downgrade(claim, verdict)
    local holder = verdict[2]
    -- WAIT covers only this connection's writes, and the grant may have been made over another one. So a repeated claim
    -- always writes: it sets the expiry of a key again, which needs no memory.
    local key = holder and INDEX or claim.tombstone
    local key_ttl_ms = math.max(redis.call('PTTL', key), left, 1)
    if redis.call('PEXPIRE', key, num(key_ttl_ms)) == 0 then
      write_tombstone(claim.tombstone, left * 1000 + claim.ttl + TOMBSTONE_TTL)
    end
    cancel_upgrade(claim, holder)
    if holder then
      if take_of(holder) ~= claim.take then freed = true end
      rewrite(claim, holder, claim.take, claim.of, 0, 0)
      return repeat_grant(holder)
    end
    if claim.take == EXCLUSIVE then
      rewrite(claim)
      return repeat_grant()
    end
    -- Others may now hold the lock too, so the lease moves into the queue's keys.
    freed = true
    local lease = plain
    lease.policy, lease.delay, lease.at_least, lease.conversion = 'A', 0, 0, claim.conversion
    local entry = new_entry(lease, claim.take, claim.of, lease.since)
    redis.call('ZADD', DEADLINES, num(now + left * 1000), lease.id)
    change_holders(nil, entry, num(lease.position))
    redis.call('HSET', INDEX, lease.id, lease.owner .. '|' .. lease.note, 'g' .. lease.id,
      num(lease.first) .. '|' .. num(lease.run) .. '|0|'
        .. num(lease.token) .. '|' .. num(lease.count))
    redis.call('SET', PLAIN_KEY, OCCUPIED, 'PX', ms(left * 1000))
    -- In the queue, the tombstone's TTL encodes the lease's expiry, and that of a plain lease may be too long for this.
    redis.call('PEXPIRE', claim.tombstone, ms(left * 1000 + lease.ttl + TOMBSTONE_TTL))
    plain, current = nil, OCCUPIED
    extend_queue_keys(left * 1000)
    return repeat_grant(entry)
  end
  function actions.upgrade(claim, verdict)
    local holder = verdict[2]
    -- Take a new token, because a paused reader may still use the old one.
    claim.tokens = 1
    local first = take_or_propose(claim)
    if not first then return {'N', now} end
    redis.call('HDEL', INDEX, 'c' .. claim.id)
    rewrite(claim, holder, claim.take, claim.of, 0, 0)
    set_token(claim.id, holder, first, 1)
    return repeat_grant(holder)
  end
  function actions.wait_upgrade(claim, verdict)
    local holder = verdict[2]
    -- A non-waiting upgrade leaves nothing pending and cancels an earlier one: the latest request counts.
    local stays = claim.policy ~= 'N'
    if stays then
      rewrite(claim, holder, take_of(holder), limit_of(holder), claim.take, claim.of)
      if claim.channel ~= '' then redis.call('HSET', INDEX, 'c' .. claim.id, claim.channel) end
    else
      cancel_upgrade(claim, holder)
      rewrite(claim, holder, take_of(holder), limit_of(holder), 0, 0)
    end
    -- The wait for an upgrade also ends when the holder's own lease expires, so include it.
    local first = next_expiry()
    if cooldown then
      local reply = cooldown_reply(stays and 'S' or 's')
      reply[6] = first
      return reply
    end
    return {stays and 'W' or 'w', now, verdict[3], first}
  end
  function actions.no_predecessor(claim, verdict)
    -- This is final: a duplicate of the request must not take over a lease that is later granted under the old id.
    if verdict[2] then drop_waiter(verdict[2]) end
    write_tombstone(claim.tombstone, TOMBSTONE_TTL)
    return {'x', now}
  end
  function actions.transfer(claim, verdict)
    local first, run = take_or_propose(claim)
    if not first then return {'N', now} end
    local old, position, ttl = verdict[2], nil, nil
    if verdict[3] then drop_waiter(verdict[3]) end
    local was_freed = freed
    if old then
      position, ttl = tonumber(redis.call('ZSCORE', HOLDERS, old)), ttl_of(old)
      if hex(old, 50) > 0 then was_freed = true end
      redis.call('HDEL', INDEX, 'c' .. claim.old)
      drop_holder(old)
    else
      position, ttl = plain.position, plain.ttl
      plain = nil
    end
    freed = was_freed
    add_holder(claim, position, claim.take, claim.of, first, run, claim.ttl)
    -- The predecessor may have held the lock for longer.
    if old and not plain then update_placeholder() end
    write_tombstone(claim.old_tombstone, ttl + TOMBSTONE_TTL)
    return grant_reply(first, run, claim.ttl)
  end
  return actions
end

-- Applies a verdict and returns the reply.
local function apply(claim, verdict)
  local act = ACTIONS[verdict[1]] or holder_actions()[verdict[1]]
  if act then return act(claim, verdict) end
  return {verdict[1], now, verdict[2], verdict[3]}
end

-- Parses a claim on the lock with this index key. The text starts like a queue entry.
local function parse_claim(text, index)
  local claim, seen, proposed, not_after, old = {}
  claim.tokens, seen, proposed, not_after, old, claim.channel, claim.owner, claim.note =
    string.match(text, '^|(%d+)|(%d*)|(%d*)|(%d*)|(%x*)|([^|]*)|([^|]*)|(.*)$', 98)
  claim.id, claim.policy, claim.take, claim.of, claim.ttl = id_of(text), string.sub(text, 33, 33), take_of(text),
    limit_of(text), ttl_of(text)
  claim.delay, claim.at_least, claim.conversion = hex(text, 74), hex(text, 82), conversion_of(text)
  claim.tokens, claim.seen, claim.proposed, claim.not_after = tonumber(claim.tokens), tonumber(seen) or 0,
    tonumber(proposed), tonumber(not_after)
  claim.old = old ~= '' and old or nil
  claim.tombstone, claim.old_tombstone = base_of(index) .. ':x:' .. claim.id, base_of(index) .. ':x:' .. old
  return claim
end
