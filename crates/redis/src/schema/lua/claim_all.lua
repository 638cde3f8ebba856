local count = #ARGV
local function each(at)
  local c = claim_of(ARGV[at], KEYS[2 * at + 1])
  c.turn = 'N'
  return c, begin(KEYS[2 * at], KEYS[2 * at + 1])
end
local GRANTS = {grant = true, raise = true, less = true, grow = true, succeed = true}
for at = 1, count do
  local c, no = each(at)
  local verdict = not no and judge(c)
  if freed and not no then wake() end
  if no then return {'N', now, at - 1, no} end
  if not GRANTS[verdict[1]] then
    return {'N', now, at - 1, refusal(c, verdict)}
  end
end
local replies = {}
for at = 1, count do
  local c = each(at)
  replies[at] = carry_out(c, judge(c))
  if freed then wake() end
end
return {'A', now, replies}
