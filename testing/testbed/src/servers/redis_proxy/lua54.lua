-- Gives scripts the API of Redis with Dragonfly's types. It speaks RESP2 on its standard input and output.
-- A request is the script's hash, its source or an empty string, the number of keys, the keys and the arguments. It is
-- answered by `+result` and a reply. Before that, each `+command` and its words ask for the server's reply to them.
local function read()
  local line = io.read('l') or os.exit()
  local kind, text = line:sub(1, 1), line:sub(2, -2)
  if kind == '+' then return {ok = text} end
  if kind == '-' then return {err = text} end
  local number = tonumber(text)
  if kind == ':' then return number end
  if number < 0 then return false end
  if kind == '$' then return io.read(number + 2):sub(1, -3) end
  local list = {}
  for at = 1, number do list[at] = read() end
  return list
end

local function encode(value)
  -- Redis truncates a float, and Dragonfly sends it as text.
  assert(math.type(value) ~= 'float', 'the script has returned a float')
  if not value then return '$-1\r\n' end
  if value == true then return ':1\r\n' end
  if type(value) == 'number' then return ':' .. value .. '\r\n' end
  if type(value) == 'string' then return '$' .. #value .. '\r\n' .. value .. '\r\n' end
  if value.err then return '-' .. value.err:gsub('%s', ' ') .. '\r\n' end
  if value.ok then return '+' .. value.ok .. '\r\n' end
  local parts = {}
  for at, element in ipairs(value) do parts[at] = encode(element) end
  return '*' .. #parts .. '\r\n' .. table.concat(parts)
end

local function write(kind, frame)
  io.write('+', kind, '\r\n', frame)
  io.flush()
end

redis = {}
function redis.pcall(...)
  local words = table.pack(...)
  for at = 1, words.n do
    local word = words[at]
    assert(type(word) == 'string' or type(word) == 'number', 'arguments must be strings or integers')
    words[at] = math.type(word) == 'float' and string.format('%.17g', word) or tostring(word)
  end
  write('command', encode(words))
  local reply = read()
  if words[1] == 'ZSCORE' and type(reply) == 'string' then return tonumber(reply) end
  local step = words[1] == 'TIME' and 1 or words[#words] == 'WITHSCORES' and 2
  if step then
    for at = step, #reply, step do reply[at] = tonumber(reply[at]) end
  end
  return reply
end
function redis.call(...)
  local reply = redis.pcall(...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end

unpack = table.unpack
-- Supports only strings of one fixed length.
struct = {}
function struct.pack(format, ...)
  local texts = {...}
  for at, text in ipairs(texts) do texts[at] = text:sub(1, format:match('%d+')) end
  return string.pack(format, unpack(texts))
end

local scripts = {}
local function run(hash, source, count, ...)
  if source ~= '' then scripts[hash] = assert(load(source, '=script')) end
  if not scripts[hash] then return encode({err = 'NOSCRIPT No matching script. Please use EVAL.'}) end
  KEYS = {unpack({...}, 1, count)}
  ARGV = {select(count + 1, ...)}
  return encode((scripts[hash]()))
end

while true do
  local has_ended, result = pcall(run, unpack(read()))
  if not has_ended then result = encode(type(result) == 'table' and result or {err = 'ERR ' .. result}) end
  write('result', result)
end
