local EXCLUSIVE = 536870911 -- the share that an exclusive claim takes
local OCCUPIED = 'leasehold:occupied' -- the placeholder in a plain key whose holders are in the queue
local TOKEN_LIMIT = 9007199254740992 -- Lua's numbers are exact up to here
