import { createHash } from "node:crypto";
import type { Command } from "./random-commands.ts";

// Scripts whose replies must be the same at Valkey and at a node, byte for byte. They run in this order.

const RETURNED = `
nil
1, 2
3.99
-3.99
2^53 + 2
true
false
'a\\0\\255'
{1, 'a', {2, {}}, false, true, nil, 3}
{type, cjson.null}
{ok = 'fine\\r\\nx'}
{err = 'MY problem\\nx'}
{err = 'problem'}
{{err = 'ERR inner'}, {ok = 1}}
{double = 3.5}
{double = 0.1}
{double = 1e100}
{double = 1/0}
{big_number = '123456789012345678901234567890'}
{verbatim_string = {format = 'txt', string = 'hi'}}
{map = {a = 1}}
{set = {[7] = true}}
setmetatable({}, {__index = function() error('no') end})
{KEYS, ARGV}
'w:' .. 120000 / 60000
string.format('%d %d %i|%15d|%-15d|%015d|%+d|%.14d', 1798000000123, '4294967296', 3.9, 2^40, 2^40, -2^40, 2^40, 2^40)
string.format('%x %X %#x %x %u %% %s %5.2f %q', 2^40 + 10, 2^32 - 1, 2^33, -1, 2^33, 'a', 1.5, 'b')
('%d'):format(2^45)
{tonumber('ffffffffff', 16), tonumber('0xffffffffff'), tonumber('ffffffff', 16), tonumber('4294967295'), tonumber('z')}
cjson.encode({1, 'a', {b = 1798000000123}})
cjson.decode('{"a":[1,2.5,null,"x"]}').a
cmsgpack.pack({1, 'a', 2^40, -2^40, 1.5})
{cmsgpack.unpack(cmsgpack.pack(2^40, -2^40, 2^32 - 1, -1))}
{struct.unpack('>I2i4d', struct.pack('>I2i4d', 1, -2, 3))}
struct.pack('>I4i4 Bxc2dsHh', 2^32 + 258, -2^32 - 258, 2^40 + 1, 'ab', 2^40, 2^40, 1798000000123, '-8589934595')
{math.random(2^32 + 7, 2^32 + 7), math.random(2^32 + 1)}
#cjson.encode(cjson.decode(('{"a":'):rep(1000) .. '1' .. ('}'):rep(1000)))
cjson.decode(('['):rep(1001))
{redis.breakpoint(), redis.debug('a')}
{bit.band(6, 3), bit.tohex(2^32 - 1), bit.lshift(1, 31)}
{redis.sha1hex(''), redis.sha1hex(1)}
redis.sha1hex()
redis.error_reply('MY problem')
redis.error_reply('problem')
redis.error_reply('-ERR problem\\r\\n')
redis.error_reply(1)
redis.status_reply('fine')
redis.status_reply()
{redis.replicate_commands(), redis.set_repl(redis.REPL_ALL), redis.log(redis.LOG_DEBUG, 'a', 1)}
redis.log(1)
redis.log(9, 'a')
redis.setresp(4)
server.call('ping')
redis.call('get', KEYS[1])
redis.call('set', KEYS[1], 1798000000123456)
redis.call('incrby', KEYS[1], 1e15)
{redis.call('mset', 'a', 0.1, 'b', 1/3, 'c', -0, 'd', 1e21), redis.call('mget', 'a', 'b', 'c', 'd', 'none')}
{redis.call('set', 'brief', 1, 'px', 5000), redis.call('pttl', 'brief'), redis.call('del', 'brief')}
redis.call('time')[2] == redis.call('time')[2]
{redis.call('hset', 'h', 'f', 1), redis.call('hgetall', 'h'), redis.call('sadd', 's', 'm'), redis.call('smembers', 's')}
redis.call('incr', 'h')
redis.pcall('incr', 'h')
{pcall(redis.call, 'incr', 'h')}
{xpcall(function() redis.call('incr', 'h') end, function(problem) return problem.err end)}
{pcall(error, {code = 1})}
{pcall(function() return missing end)}
redis.call()
redis.call('nothing')
redis.call('get')
redis.call('mget')
redis.call('mset', 'a', 1, 'b')
redis.call('get', {})
redis.pcall('get', nil)
error('problem')
error({err = 'MY problem'})
error()
1 + {}
missing
loadstring(string.dump(function() return 1 end))()
loadstring('return 1 + 1')()
getfenv(0)
io
os.exit
(`;

const STATEMENTS = [
  "x = 1",
  "redis.call = nil",
  "string.rep = nil",
  "getmetatable('').__index = nil",
  "setmetatable(_G, nil)",
  "rawset(_G, 'x', 1)",
  "redis.call('set', 'kept', 1)\nredis.call('incr', 'h')\nredis.call('set', 'kept', 2)",
  "return redis.call('get', 'kept')",
  "redis.setresp(3) return {redis.call('hgetall', 'h'), redis.call('smembers', 's'), true, false}",
  "redis.setresp(3) return {type(redis.call('get', 'none')), type(redis.call('mget', 'none')[1])}",
  "#!lua\nreturn 1",
  "#!lua flags=\n\nerror('third line')",
  "#!lua flags=no-writes,allow-stale\nredis.call('del', 'a')",
  "#!lua flags=unknown\nreturn 1",
  "#!lua option\nreturn 1",
  "#!js\nreturn 1",
  "#!lua",
];

const INCREMENT = "return redis.call('incr', KEYS[1])";
const SHA = createHash("sha1").update(INCREMENT).digest("hex");
const returned = RETURNED.split("\n").map((values) => `return ${values}`);

export const SCRIPT_COMMANDS: readonly Command[] = [
  ...[...returned, ...STATEMENTS].map((script) => ["eval", script, "1", "k", "argument"]),
  ...["-1", "2", "x"].map((count) => ["eval", "return 1", count, "k"]),
  ["eval_ro", INCREMENT, "1", "n"],
  ["eval_ro", "#!lua\nreturn 1", "0"],
  ["eval_ro", "return redis.call('get', 'kept')", "0"],
  ["script", "load", INCREMENT],
  ["script", "load", "return ("],
  ...[
    `evalsha ${SHA.toUpperCase()} 1 n; evalsha_ro ${SHA} 1 n; script exists ${SHA} other; script kill; script load`,
    `multi; incr n; evalsha ${SHA} 1 n; evalsha ${SHA} 1 h; evalsha ${SHA} 5 n; evalsha other 0; get n; exec`,
    `script flush now; script flush async; script exists ${SHA}; evalsha ${SHA} 1 n; eval`,
  ].flatMap((line) => line.split("; ").map((command) => command.split(" "))),
];
