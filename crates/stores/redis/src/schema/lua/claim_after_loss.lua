-- Grants nothing to a waiter whose holder the server has forgotten.
if ARGV[7] then
  local now = time_if_lost(string.sub(KEYS[2], 1, -2) .. 'w', ARGV[7])
  if now then return {'lost', {'w', now, 1, -1}} end
end

