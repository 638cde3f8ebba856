-- Returns the reply for a verdict that grants nothing, without storing anything.
local function rejection_reply(claim, verdict)
  if verdict[1] == 'no_predecessor' then return {'x', now} end
  if verdict[1] == 'cooldown' or (verdict[1] == 'wait_upgrade' and cooldown) then return cooldown_reply('s') end
  if verdict[1] == 'wait' or verdict[1] == 'wait_upgrade' then return {'w', now, verdict[3], next_expiry(claim.id)} end
  return {verdict[1], now, verdict[2], verdict[3]}
end

local count = #ARGV
local function load_claim(at)
  local claim = parse_claim(ARGV[at], KEYS[2 * at])
  claim.policy = 'N'
  return claim, load_lock(KEYS[2 * at - 1], KEYS[2 * at])
end
local GRANTS = {grant = true, raise = true, repeat_or_downgrade = true, upgrade = true, transfer = true}
for at = 1, count do
  local claim, failure = load_claim(at)
  local verdict = not failure and decide(claim)
  if freed and not failure then wake() end
  -- Once a key is missing, the remaining locks are only loaded, to ask for all keys at once.
  if not undeclared[2] and (failure or not GRANTS[verdict[1]]) then
    return {'N', now, at - 1, failure or rejection_reply(claim, verdict)}
  end
end
if undeclared[2] then return undeclared end
local replies = {}
for at = 1, count do
  local claim = load_claim(at)
  replies[at] = apply(claim, decide(claim))
  if freed then wake() end
end
return {'A', now, replies}
