-- What scripts find when they begin. Runs once for each Lua state, before any script.
--
-- Scripts never see the real tables of the language or of `redis`: they see empty stand-ins whose
-- metatable reads through to the real table and refuses writes. A stand-in stays empty, so that
-- every assignment meets the refusal; what would write or read around a metatable (rawset, next,
-- table.insert ...) is wrapped below. Everything here uses locals only, so that no script can
-- change what it does.
local host, deprecated = ...

local error, getmetatable, pcall, select = error, getmetatable, pcall, select
local setmetatable, tostring, type, xpcall = setmetatable, tostring, type, xpcall
local next, rawget, rawset = next, rawget, rawset
local concat, insert, remove, sort = table.concat, table.insert, table.remove, table.sort
local match = string.match
local READONLY = "Attempt to modify a readonly table"

-- Stand-in -> real table.
local real = {}

local function refuse()
  error(READONLY, 2)
end

local sealed = {}
setmetatable(sealed, { __newindex = refuse, __metatable = sealed })
real[sealed] = {}

local function freeze(t)
  local gate = { __index = t, __newindex = refuse, __metatable = sealed }
  local stand_in = setmetatable({}, gate)
  real[stand_in] = t
  return stand_in, gate
end

local function guard(f)
  return function(t, ...)
    if real[t] then error(READONLY, 0) end
    return f(t, ...)
  end
end

local missing = {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
}
local globals = setmetatable({}, missing)
local stand_in, gate = freeze(globals)

for _, name in next, {
  "assert", "error", "gcinfo", "getmetatable", "ipairs", "rawequal", "select",
  "tonumber", "tostring", "type", "_VERSION",
} do
  globals[name] = _G[name]
end

-- Lua's own counts the results in a C `int`. Where that overflows, which an optimised build takes
-- for impossible, it writes behind its stack; so it is only asked for a few that are in order, and
-- for as many as have room there beside its arguments.
local unpack, tonumber, modf, UNPACKED_MAX = unpack, tonumber, math.modf, 8000
globals.unpack = function(t, first, last)
  local function refuse(place, wanted, got)
    local text = "bad argument #%d to 'unpack' (%s expected, got %s)"
    error(text:format(place, wanted, type(got)), 3)
  end
  if type(t) ~= "table" then refuse(1, "table", t) end
  local from = first == nil and 1 or tonumber(first) or refuse(2, "number", first)
  local to = last == nil and #t or tonumber(last) or refuse(3, "number", last)
  local arguments = last ~= nil and 3 or first ~= nil and 2 or 1
  if arguments > 1 then from, to = modf(from), (modf(to)) end
  if from > to then
    return
  end
  -- Not a number is not below either.
  if not (to - from < UNPACKED_MAX - arguments) then
    error("too many results to unpack", 2)
  end
  if arguments == 1 then
    return unpack(t)
  end
  return unpack(t, from, to)
end

if deprecated then
  globals.getfenv, globals.setfenv, globals.newproxy = getfenv, setfenv, newproxy
end

-- What a script asks of the collector ends with it; a whole round of it may take long.
local collect, tuned = collectgarbage, false
globals.collectgarbage = function(what, ...)
  host.look()
  tuned = tuned or (what ~= nil and what ~= "collect" and what ~= "count" and what ~= "step")
  return collect(what, ...)
end

globals._G = stand_in
globals.setmetatable = guard(setmetatable)
globals.rawset = guard(rawset)
globals.rawget = function(t, ...) return rawget(real[t] or t, ...) end

local function see_through(t, name) return next(real[t] or t, name) end
globals.next = see_through
globals.pairs = function(...)
  local t = ...
  if type(t) ~= "table" then
    local got = select("#", ...) == 0 and "no value" or type(t)
    error("bad argument #1 to 'pairs' (table expected, got " .. got .. ")", 2)
  end
  return (real[t] and see_through or next), t, nil
end

-- Errors of the host are objects that mean nothing to scripts: a failed command becomes a table,
-- others their text. Who catches a failed command with pcall gets its text, too.
local function unwrap(e)
  if type(e) == "userdata" then return host.unwrap(e) end
  return e
end
local function caught(ok, e, ...)
  if ok then return ok, e, ... end
  e = unwrap(e)
  if type(e) == "table" and type(rawget(e, "err")) == "string" then e = e.err end
  return ok, e
end
globals.pcall = function(...) return caught(pcall(...)) end
globals.xpcall = function(...)
  local f, h = ...
  if select("#", ...) < 2 then error("bad argument #2 to 'xpcall' (value expected)", 2) end
  return xpcall(f, function(e) return h(unwrap(e)) end)
end
local function resumed(ok, e, ...)
  if ok then return ok, e, ... end
  return ok, unwrap(e)
end
local resume = coroutine.resume
coroutine.resume = function(...) return resumed(resume(...)) end

local function compile(source, name, otherwise)
  if name == nil then name = otherwise end
  local f, problem = host.compile(source, name, stand_in)
  if f then return f end
  return nil, problem
end
globals.loadstring = function(...)
  local source, name = ...
  if type(source) == "number" then source = tostring(source) end
  if type(source) ~= "string" then
    local got = select("#", ...) == 0 and "no value" or type(source)
    error("bad argument #1 to 'loadstring' (string expected, got " .. got .. ")", 2)
  end
  return compile(source, name, source)
end
globals.load = function(...)
  local read, name = ...
  if type(read) ~= "function" then
    local got = select("#", ...) == 0 and "no value" or type(read)
    error("bad argument #1 to 'load' (function expected, got " .. got .. ")", 2)
  end
  local parts = {}
  while true do
    local part = read()
    if part == nil or part == "" then break end
    if type(part) ~= "string" then return nil, "reader function must return a string" end
    parts[#parts + 1] = part
  end
  return compile(concat(parts), name, "=(load)")
end

-- A comparison in Lua lets the clock be looked at; Lua's own does not, and may take long when there
-- is much to compare.
local function less(a, b) return a < b end
local function is_much(t)
  if type(t) ~= "table" then return false end
  if #t > 1000 then return true end
  for i = 1, #t do
    local v = rawget(t, i)
    if type(v) == "string" and #v > 10000 then return true end
  end
  return false
end
table.insert, table.remove = guard(insert), guard(remove)
table.sort = guard(function(t, by)
  if by == nil and is_much(t) then by = less end
  return sort(t, by)
end)
table.setn = guard(table.setn)
local foreach = table.foreach
table.foreach = function(t, ...) return foreach(real[t] or t, ...) end
local text = host.text
local step = text.step
string.find, string.match, string.gsub = text.find, text.match, text.gsub
string.rep = text.rep
local function gmatch_text(value, at, ...)
  if type(value) == "string" then return value end
  if type(value) == "number" then return tostring(value) end
  local got = select("#", ...) < at and "no value" or type(value)
  error("bad argument #" .. at .. " to 'gmatch' (string expected, got " .. got .. ")", 3)
end
local function gmatch(...)
  local subject, pattern = ...
  subject, pattern = gmatch_text(subject, 1, ...), gmatch_text(pattern, 2, ...)
  local at = 0
  local function found(from, ...)
    at = from
    return ...
  end
  return function() return found(step(subject, pattern, at)) end
end
string.gmatch, string.gfind = gmatch, string.gfind and gmatch
for _, name in next, { "coroutine", "math", "string", "table" } do
  globals[name] = freeze(_G[name])
end
local strings = getmetatable("")
strings.__index, strings.__metatable = globals.string, freeze({ __index = globals.string })

for name, library in next, host.libraries do
  globals[name] = freeze(library)
end
globals.server = globals.redis

-- The source of a library runs before there are requests: it finds nothing but what registers its
-- functions. They run later and find all of the above, under the same names.
local registering
if host.registration then
  local redis = freeze(setmetatable(host.registration, missing))
  local server = freeze(setmetatable(host.server_registration, missing))
  registering = setmetatable({ redis = redis, server = server }, missing)
end
local function show(registers)
  local seen = registers and registering or globals
  gate.__index, real[stand_in] = seen, seen
end

-- Runs while the stack of the error still stands, to say where it happened.
local function describe(e)
  e = unwrap(e)
  local text, source, line = host.describe(e)
  -- Lua blames the caller of a function that fails, which may be one of the wrappers above.
  local rest = source and match(text, "^prelude:%d+: (.*)")
  if rest then text = source:sub(2) .. ":" .. line .. ": " .. rest end
  if type(e) ~= "table" then
    e = { err = "ERR " .. text }
  elseif type(rawget(e, "err")) ~= "string" then
    e = { err = type(rawget(e, "err")) == "number" and tostring(e.err) or "ERR " .. text }
  end
  if source then
    rawset(e, "source", source)
    rawset(e, "line", line)
  end
  return e
end

-- What is called: kept here, so that calling it needs no function made for the occasion.
local called, first, second
local function go() return called(first, second) end

local function ended(...)
  called, first, second = nil, nil, nil
  if tuned then
    collect("restart")
    collect("setpause", 200)
    collect("setstepmul", 200)
    tuned = false
  end
  return ...
end
local function invoke(f, keys, argv, are_global)
  if are_global then
    globals.KEYS, globals.ARGV = keys, argv
    keys, argv = nil, nil
  end
  called, first, second = f, keys, argv
  return ended(xpcall(go, describe))
end

return { stand_in = stand_in, invoke = invoke, show = show }
