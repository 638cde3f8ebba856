local c = claim_of(ARGV[5], KEYS[2])
local no = begin(KEYS[1], KEYS[2])
if no then return no end
local reply = carry_out(c, judge(c))
if freed then wake() end
return reply
