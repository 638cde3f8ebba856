local claim = parse_claim(ARGV[5], KEYS[2])
claim.is_woken = ARGV[6] == 'woken'
claim.position = ARGV[7] and tonumber(string.match(ARGV[7], '@(%d+)$') or '')
local failure = load_lock(KEYS[1], KEYS[2])
if failure then return failure end
local verdict = decide(claim)
local reply = apply(claim, verdict)
if freed then wake() end
if (verdict[1] ~= 'wait' and verdict[1] ~= 'cooldown') or claim.policy == 'N' then return reply end
local longest = plain and plain.ttl or 0
-- A third-party lock shows only what is left of its TTL, and may have none.
if foreign then longest = left > 0 and left * 1000 or claim.ttl end
-- The holder of a lease that was broken may be at work until its cooldown ends.
if cooldown then longest = math.max(longest, cooldown.expires - now) end
longest = math.max(longest, longest_holder_ttl())
return with_witness(reply, BASE .. ':w', now, longest / 1000, claim.position)
