-- Appends a history record. KEYS: last id, all ids, all records, this name's ids. ARGV: kind, name, author, text, and
-- the key prefix of the per-name ids. Ids increase across all names, even after data loss.
-- The limits per name are those of retention.rs in leasehold-core. Readers build a summary from the newest 32 records.
local MAX_RECORDS, MAX_PER_NAME, NEWEST, SUMMARY = 200000, 1000, 100, 32
local function ids_of_name(id)
  return ARGV[5] .. (string.match(redis.call('HGET', KEYS[3], id) or '', '^[^\31]*\31[^\31]*\31([^\31]*)\31') or '')
end
-- Limit the total too, so that records of unused names do not accumulate. Ask only once, and for several keys, because
-- other clients may remove the oldest records in the meantime.
local oldest = redis.call('ZCARD', KEYS[2]) >= MAX_RECORDS and redis.call('ZRANGE', KEYS[2], 0, 15) or {}
if oldest[1] and #KEYS == 4 and not is_declared(ids_of_name(oldest[1])) then
  for _, old in ipairs(oldest) do table.insert(undeclared, ids_of_name(old)) end
  return bounded(undeclared)
end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local id = string.format('%.0f', math.max(read_counter(KEYS[1]) + 1, now))
redis.call('SET', KEYS[1], id)
-- The leading zero says that the record belongs to the prefix of these keys alone; see ledger/records.rs.
redis.call('HSET', KEYS[3], id, table.concat({string.format('0%.0f', now), ARGV[1], ARGV[2], ARGV[3], ARGV[4]}, '\31'))
redis.call('ZADD', KEYS[2], id, id)
redis.call('ZADD', KEYS[4], id, id)
local function forget(old, ids)
  redis.call('HDEL', KEYS[3], old)
  redis.call('ZREM', KEYS[2], old)
  redis.call('ZREM', ids, old)
end
local function is_skip(record)
  return record and string.find(record, '^%d*\31skip\31')
end
-- Removes up to 100 of a name's oldest skips that are not among its `newest` records, and returns whether there were
-- any. Reading all records takes milliseconds, so that is done only if a sample has a skip. The sample leaves out the
-- newest ninth, so that the next skips gather there and go in one batch.
local function forget_skips(ids, newest)
  local count, skips = math.min(redis.call('ZCARD', ids) - newest, MAX_PER_NAME), {}
  local function read(first, last)
    local page = redis.call('ZRANGE', ids, math.max(first, 0), last)
    return page, redis.call('HMGET', KEYS[3], unpack(page))
  end
  local has_skips = false
  for last = count - 1 - math.floor(math.max(count, 0) / 9), 0, -100 do
    local _, records = read(last - 1, last)
    has_skips = is_skip(records[1]) or is_skip(records[2])
    if has_skips then break end
  end
  if not has_skips then return false end
  for first = 0, count - 1, 50 do
    local page, records = read(first, math.min(first + 50, count) - 1)
    for at, record in ipairs(records) do
      if #skips < 100 and is_skip(record) then skips[#skips + 1] = page[at] end
    end
    if #skips == 100 then break end
  end
  for _, old in ipairs(skips) do forget(old, ids) end
  return true
end
if redis.call('ZCARD', KEYS[4]) > MAX_PER_NAME and not forget_skips(KEYS[4], NEWEST) then
  forget(redis.call('ZRANGE', KEYS[4], 0, 0)[1], KEYS[4])
end
-- Unless the oldest record of all is a skip, skips of the writer's name or of that record's name go in its place.
for _ = 1, #oldest do
  if redis.call('ZCARD', KEYS[2]) <= MAX_RECORDS then break end
  local old = redis.call('ZRANGE', KEYS[2], 0, 0)[1]
  local ids = ids_of_name(old)
  if not is_declared(ids) then break end
  if is_skip(redis.call('HGET', KEYS[3], old)) or not (forget_skips(KEYS[4], SUMMARY) or forget_skips(ids, SUMMARY)) then
    forget(old, ids)
  end
end
return id
