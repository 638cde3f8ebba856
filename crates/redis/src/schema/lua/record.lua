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
-- Returns a name's oldest skip, unless it is among the `newest` records.
local function oldest_skip(ids, newest)
  local count = math.min(redis.call('ZCARD', ids) - newest, MAX_PER_NAME)
  for first = 0, count - 1, 50 do
    local page = redis.call('ZRANGE', ids, first, math.min(first + 50, count) - 1)
    for at, record in ipairs(redis.call('HMGET', KEYS[3], unpack(page))) do
      if is_skip(record) then return page[at] end
    end
  end
end
if redis.call('ZCARD', KEYS[4]) > MAX_PER_NAME then
  forget(oldest_skip(KEYS[4], NEWEST) or redis.call('ZRANGE', KEYS[4], 0, 0)[1], KEYS[4])
end
-- Before the oldest record of all goes, a skip of the writer's name or of that record's name goes in its place.
for _ = 1, #oldest do
  if redis.call('ZCARD', KEYS[2]) <= MAX_RECORDS then break end
  local old = redis.call('ZRANGE', KEYS[2], 0, 0)[1]
  local ids = ids_of_name(old)
  if not is_declared(ids) then break end
  if not is_skip(redis.call('HGET', KEYS[3], old)) then
    local own = oldest_skip(KEYS[4], SUMMARY)
    if own then old, ids = own, KEYS[4] else old = oldest_skip(ids, SUMMARY) or old end
  end
  forget(old, ids)
end
return id
