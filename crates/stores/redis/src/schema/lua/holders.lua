-- The holders in a lock's queue. A script takes their totals from a summary, and reads only the entries that it needs.
-- "Many holders" in DESIGN.md explains why a stored summary is never out of date.
local holder_count
local groups -- the number of holders with each set of terms
local entries -- each holder's entry by id, once all have been read
local summary -- the stored form of `groups`, if there is one: a member of DEADLINES with the score 0

-- An entry's terms are its lock mode, pending upgrade, TTL, delay and at_least. The padding keeps them in their places, so
-- that they can be read like an entry.
local PADDING = '                                 '
local function terms_of(entry) return PADDING .. string.sub(entry, 34, 89) end

local function count_holder(entry, change)
  local terms = terms_of(entry)
  local count = (groups[terms] or 0) + change
  groups[terms] = count > 0 and count or nil
  holder_count = holder_count + change
end

-- Returns each holder's entry by id. Its cost grows with the holders.
local function all_holders()
  if not entries then
    entries = {}
    for _, entry in ipairs(redis.call('ZRANGE', HOLDERS, '0', '-1')) do entries[id_of(entry)] = entry end
  end
  return entries
end

-- Must precede a change of HOLDERS, because a script that fails is not rolled back.
local function remove_summary()
  if summary then redis.call('ZREM', DEADLINES, summary) end
  summary = nil
end

-- `is_checked` says that every holder is known to have a deadline, which `find_holder` relies on.
local function store_summary(is_checked)
  if holder_count < 2 then return end
  local parts = {}
  for terms, count in pairs(groups) do
    -- Each change rewrites the summary, so a long one would save nothing.
    if #parts == 64 then return end
    parts[#parts + 1] = string.format('%s:%d', string.sub(terms, 34), count)
  end
  if not is_checked and redis.call('ZCARD', DEADLINES) ~= holder_count + waiter_count then return end
  local text = table.concat(parts, ',')
  -- A full server may reject it.
  if redis.pcall('ZADD', DEADLINES, '0', text) == 1 then summary = text end
end

local function load_holders()
  holder_count, groups, entries, summary = 0, {}, nil, nil
  local first_two = redis.call('ZRANGE', HOLDERS, '0', '1')
  if #first_two < 2 then
    entries = {}
    if first_two[1] then
      entries[id_of(first_two[1])] = first_two[1]
      count_holder(first_two[1], 1)
    end
    return
  end
  summary = redis.call('ZRANGEBYSCORE', DEADLINES, '0', '0')[1]
  for terms, count in string.gmatch(summary or '', '(%x+):(%d+)') do
    groups[PADDING .. terms] = tonumber(count)
    holder_count = holder_count + tonumber(count)
  end
  if summary and holder_count == redis.call('ZCARD', HOLDERS) then return end
  remove_summary()
  holder_count, groups = 0, {}
  for _, entry in pairs(all_holders()) do count_holder(entry, 1) end
  store_summary(false)
end

-- Returns a holder's entry, or nothing. Its tombstone must be declared.
local function find_holder(id)
  if entries then return entries[id] end
  if not redis.call('ZSCORE', DEADLINES, id) then return nil end
  -- The position in the tombstone is only a hint: the key may have been evicted, and 0.1.6 always writes 1.
  local position = redis.call('GET', tombstone_of(id))
  local entry = position and redis.call('ZRANGEBYSCORE', HOLDERS, position, position)[1]
  if entry and id_of(entry) == id then return entry end
  return all_holders()[id]
end

-- Makes every change to HOLDERS: removes the entry `old`, adds the entry `new` at a position, or both. A holder's deadline
-- must be added or removed before.
local function change_holders(old, new, position)
  local had_summary = summary ~= nil
  remove_summary()
  if old then
    redis.call('ZREM', HOLDERS, old)
    count_holder(old, -1)
    if entries then entries[id_of(old)] = nil end
  end
  if new then
    redis.call('ZADD', HOLDERS, position, new)
    count_holder(new, 1)
    if entries then entries[id_of(new)] = new end
  end
  store_summary(had_summary)
end

-- Returns the total share that later claims must leave for the holders, and their lowest limit.
local function reserved_by_holders()
  local taken, limit = 0, EXCLUSIVE
  for terms, count in pairs(groups) do
    local take, of = reserved_by(terms)
    taken, limit = taken + count * take, math.min(limit, of)
  end
  return taken, limit
end

-- Returns the total share, the limit and the number of all holders except one.
local function others_of(own)
  local taken, limit, own_terms = 0, EXCLUSIVE, terms_of(own)
  for terms, count in pairs(groups) do
    local others = terms == own_terms and count - 1 or count
    if others > 0 then taken, limit = taken + others * take_of(terms), math.min(limit, limit_of(terms)) end
  end
  return taken, limit, holder_count - 1
end

local function longest_holder_ttl()
  local longest = 0
  for terms in pairs(groups) do longest = math.max(longest, ttl_of(terms)) end
  return longest
end

