// The Lua code that runs once in a new engine, before the engine makes all globals read-only. It corrects where the
// engine differs from Valkey, and defines `__run`, which runs one script.
//
// `__run` returns a flat list of tags and values, which engine.ts turns into a reply. The engine's own conversion
// overflows Lua's stack on nested tables.

/** How deeply the tables of a reply may be nested. */
export const DEPTH_MAX = 64;

export const PRELUDE: string = String.raw`
local protected, format, toNumber, command, setresp = pcall, string.format, tonumber, redis.pcall, redis.setresp
local floor, find, gsub, match, type, rawget = math.floor, string.find, string.gsub, string.match, type, rawget
local log, sha1hex, resp = redis.log, redis.sha1hex, 2

local function field(value, name, kind)
  local found = type(value) == "table" and rawget(value, name)
  return type(found) == kind and found
end

local function worded(problem)
  if type(problem) ~= "string" then return problem end
  return (gsub(problem, "__RLUA_E__:global%-read:(.*)", "Script attempted to access nonexistent global variable '%1'"))
end

local function caught(ok, ...)
  if ok then return ok, ... end
  return false, field(..., "err", "string") or worded((...))
end
function pcall(...) return caught(protected(...)) end

local function fail(problem) error({err = "ERR " .. problem}) end

-- A long has only 32 bits in WebAssembly, so the C functions would cut off times in milliseconds.
local function digitsOf(n, kind)
  n = n < 0 and -floor(-n) or floor(n)
  if kind == "d" or kind == "i" or kind == "u" and n >= 0 then return format("%.0f", n) end
  if kind == "o" or kind == "u" then fail("%" .. kind .. " takes only numbers from 0 to 2^31 in Starling") end
  return (gsub(format("%" .. kind .. "%08" .. kind, floor(n / 2^32) % 2^32, n % 2^32), "^0+(.)", "%1"))
end

-- Where C takes an int, Redis keeps the low 32 bits of a number, and the engine would take the nearest int. Positions
-- and counts are left to the engine.
local function lowBits(value)
  local n = toNumber(value or "")
  if not n or n < 2^31 and n >= -2^31 then return value end
  n = (n < 0 and -floor(-n) or floor(n)) % 2^32
  return n ~= n and 0 or n < 2^31 and n or n - 2^32
end

local random, randomseed = math.random, math.randomseed
function math.randomseed(seed) randomseed(lowBits(seed)) end
function math.random(...)
  local from, to = ...
  if to then return random(lowBits(from), lowBits(to), select(3, ...)) end
  if from then return random(lowBits(from)) end
  return random(...)
end

function string.format(text, ...)
  local args, count, at = {...}, select("#", ...), 0
  text = type(text) ~= "string" and text or gsub(text, "%%([-+ #0]*)(%d?%d?)(%.?%d?%d?)(.)", function(flags, width, least, kind)
    if kind ~= "%" then at = at + 1 end
    local n = find("diuoxX", kind, 1, true) and toNumber(args[at] or "")
    if not n or n < 2^31 and n >= (find("di", kind) and -2^31 or 0) then return end
    local sign, digits = match(digitsOf(n, kind), "(-?)(.*)")
    if sign == "" and find("di", kind) then sign = match(flags, "+") or match(flags, " ") or "" end
    if find(flags, "#") and find("xX", kind) then sign = "0" .. kind end
    local isPadded = least == "" and find(flags, "0") and not find(flags, "-", 1, true)
    least = isPadded and (toNumber(width) or 0) - #sign or toNumber(least:sub(2)) or 0
    args[at] = sign .. string.rep("0", least - #digits) .. digits
    return "%" .. (match(flags, "%-") or "") .. width .. "s"
  end)
  return (format(text, unpack(args, 1, count)))
end

function tonumber(...)
  local n, text, base = toNumber(...), ...
  if n ~= 2^32 - 1 or (base or 10) == 10 then return n end
  n = 0
  for digit in string.gmatch(gsub(text, base == 16 and "0[xX]" or "^", ""), "%w") do n = n * base + toNumber(digit, base) end
  return n
end

local pack = struct.pack
function struct.pack(layout, ...)
  local args, at = {...}, 0
  for kind in string.gmatch(layout, "[bBhHiIfdcs]") do
    at = at + 1
    if find("bBhHiI", kind) then args[at] = lowBits(args[at]) end
  end
  return pack(layout, unpack(args, 1, select("#", ...)))
end

for name, original in pairs(struct) do
  struct[name] = function(layout, ...)
    if find(layout, "[lLT]") or find(layout, "[iI]0*[5-9]") or find(layout, "[iI]0*[1-9]%d") then
      fail("struct has no integers of more than 4 bytes in Starling")
    end
    return original(layout, ...)
  end
end

-- The engine would keep only 14 digits.
local function wordOf(n)
  if n == floor(n) and n > -2^62 and n < 2^62 then return format("%.0f", n + 0) end
  for digits = 15, 17 do
    local word = format("%." .. digits .. "g", n)
    if digits == 17 or toNumber(word) == n then return word end
  end
end

local function send(...)
  local words, count = {...}, select("#", ...)
  for at = 1, count do
    local kind = type(words[at])
    if kind == "number" then words[at] = wordOf(words[at])
    elseif kind ~= "string" then return {err = "ERR Command arguments must be strings or integers"} end
  end
  local reply = command(unpack(words, 1, count))
  if resp == 2 then return reply end
  for at = 1, type(reply) == "table" and #reply or 0 do reply[at] = reply[at] or nil end
  return reply or nil
end

redis.pcall = send
function redis.call(...)
  local reply = send(...)
  if field(reply, "err", "string") then error(reply) end
  return reply
end

function redis.setresp(...)
  if select("#", ...) ~= 1 then fail("server.setresp() requires one argument.") end
  if toNumber(...) ~= 2 and toNumber(...) ~= 3 then fail("RESP version must be 2 or 3.") end
  resp = toNumber(...)
  setresp(resp)
end

function redis.error_reply(...)
  if select("#", ...) ~= 1 or type(...) ~= "string" then return {err = "ERR wrong number or type of arguments"} end
  local text = gsub(..., "^%-", "")
  local code, rest = match(text, "^([^ ]*) (.*)")
  return {err = (code or "ERR") .. " " .. match(rest or text, "^[\r\n]*(.-)[\r\n]*$")}
end

function redis.status_reply(...)
  if select("#", ...) ~= 1 or type(...) ~= "string" then return {err = "ERR wrong number or type of arguments"} end
  return {ok = ...}
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then fail("wrong number of arguments") end
  return sha1hex((type(...) == "string" or type(...) == "number") and ... or "")
end

function redis.log(level, ...)
  if select("#", ...) == 0 then fail("server.log() requires two arguments or more.") end
  if not toNumber(level or "") then fail("First argument must be a number (log level).") end
  if toNumber(level) < 0 or toNumber(level) > 3 then fail("Invalid log level.") end
  local words = {}
  for at = 1, select("#", ...) do
    local word = select(at, ...)
    if type(word) == "string" or type(word) == "number" then words[#words + 1] = word end
  end
  log(level, table.concat(words, " "))
end

redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.2.0", 0x070200
function redis.replicate_commands() return true end
-- As in Redis outside its debugger.
function redis.debug() end
function redis.breakpoint() return false end
function redis.set_repl(...)
  if select("#", ...) ~= 1 then fail("server.set_repl() requires one argument.") end
  if ... ~= 3 then fail("Starling stores and replicates every write, so set_repl takes only REPL_ALL") end
end

-- Only Redis 8 has this.
cjson.decode_array_with_array_mt = nil

local out, length = {}, 0
local function put(tag, value)
  out[length + 1], out[length + 2], length = tag, value, length + 2
  return length
end

local function flatten(value, depth)
  local kind = type(value)
  if kind == "string" then return put("$", value) end
  if kind == "number" then return put(":", value) end
  if kind == "boolean" and resp == 3 then return put("#", value and 1 or 0) end
  if value == true then return put(":", 1) end
  if kind ~= "table" then return put("_", 0) end
  if depth > ${DEPTH_MAX} then return put("-", "ERR reached lua stack limit") end
  if field(value, "err", "string") then return put("-", value.err) end
  if field(value, "ok", "string") then return put("+", value.ok) end
  if field(value, "double", "number") then return put(",", wordOf(value.double)) end
  if field(value, "big_number", "string") then return put("(", value.big_number) end
  local text = field(value, "verbatim_string", "table")
  if field(text, "format", "string") and field(text, "string", "string") then
    return put("=", (text.format .. "   "):sub(1, 3) .. ":" .. text.string)
  end
  local map, set = field(value, "map", "table"), field(value, "set", "table")
  local at, count = put(map and "%" or set and "~" or "*", 0), 0
  if map or set then
    for key, item in next, map or set do
      flatten(key, depth + 1)
      if map then flatten(item, depth + 1) end
      count = count + (map and 2 or 1)
    end
  else
    for _, item in ipairs(value) do flatten(item, depth + 1) count = count + 1 end
  end
  out[at] = count
end

-- Without the debug library, only error() can tell a line. A tail call leaves no trace of its line.
local function located(problem)
  local line
  for level = 3, 12 do line = line or match(select(2, protected(error, "", level)), "^user_script:(%d+):") end
  if type(problem) ~= "table" then problem = {err = "ERR " .. worded(tostring(problem))} end
  return {field(problem, "err", "string") or "ERR unknown error", line or ""}
end

function __run()
  local source, seed = table.remove(ARGV), table.remove(ARGV)
  local script, problem = loadstring(source, "@user_script")
  if not script then return {"syntax", problem} end
  if seed == "" then return {"_", 0} end
  randomseed(seed)
  local ok, result = xpcall(script, located)
  if not ok then return {"failed", result[1] or result, result[2] or ""} end
  flatten(result, 1)
  return out
end
`;
