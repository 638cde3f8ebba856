local claim = parse_claim(ARGV[5], KEYS[2])
claim.is_woken = ARGV[6]
local failure = load_lock(KEYS[1], KEYS[2])
if failure then return failure end
local reply = apply(claim, decide(claim))
if freed then wake() end
return reply
