-- When a marker expires, in microseconds; nil if it has an unknown format.
local function expiry_of(marker) return tonumber(string.match(marker, '^%d+|(%d+)|[^|]*|') or '') end
local UNKNOWN_FORMAT = {err = 'MARKERFORMAT unknown format'}
