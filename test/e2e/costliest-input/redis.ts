import type { Outcome, SmallNode } from "./harness.ts";
import { ANSWERED, listOf, overTcp, type ProtocolRow, row, slow } from "./protocol-row.ts";
import { BODY_BYTES, fill, KIB, MIB, nameOf } from "./shapes.ts";

/** What the node counts for a word besides its bytes. */
const WORD_BYTES = 16;
const ROOM = BODY_BYTES - KIB;
const END = "end of the row";

/** Each command with its costliest arguments. `LONG` is one word that fills the command. `KEYS`, `MEMBERS` and `FIELDS` are as many
 *  different words as a command takes, each as long as it may be, and `PAIRS` adds values. `word…` repeats a word up to the size limit. */
export const COMMANDS: Readonly<Record<string, readonly string[]>> = {
  get: ["LONG"],
  strlen: ["LONG"],
  getrange: ["text 0 LONG"],
  substr: ["text LONG 0"],
  set: ["text LONG", "text v nx…"],
  setnx: ["other LONG"],
  getset: ["text LONG"],
  setex: ["text LONG v"],
  psetex: ["text 1 LONG"],
  getex: ["text ex LONG"],
  getdel: ["LONG"],
  incr: ["LONG"],
  decr: ["LONG"],
  incrby: ["number LONG"],
  decrby: ["number LONG"],
  type: ["LONG"],
  exists: ["KEYS"],
  touch: ["KEYS"],
  del: ["KEYS"],
  unlink: ["LONG"],
  rename: ["text LONG"],
  renamenx: ["LONG text"],
  mget: ["KEYS"],
  mset: ["PAIRS"],
  expire: ["text 1 MEMBERS"],
  pexpire: ["text LONG"],
  expireat: ["text 1 LONG"],
  pexpireat: ["text LONG"],
  persist: ["LONG"],
  ttl: ["LONG"],
  pttl: ["LONG"],
  expiretime: ["LONG"],
  pexpiretime: ["LONG"],
  hget: ["hash LONG"],
  hmget: ["hash MEMBERS"],
  hexists: ["hash LONG"],
  hstrlen: ["hash LONG"],
  hgetall: ["LONG"],
  hkeys: ["LONG"],
  hvals: ["LONG"],
  hlen: ["LONG"],
  hscan: ["hash 0 match LONG"],
  hset: ["hash PAIRS", "hash LONG v"],
  hmset: ["hash MEMBERS"],
  hsetnx: ["hash new LONG"],
  hdel: ["hash FIELDS", "hash MEMBERS"],
  hincrby: ["hash f LONG"],
  smembers: ["LONG"],
  scard: ["LONG"],
  sismember: ["set LONG"],
  smismember: ["set MEMBERS"],
  sscan: ["set 0 match LONG"],
  sadd: ["set MEMBERS", "set LONG"],
  srem: ["set MEMBERS"],
  sunion: ["KEYS"],
  sinter: ["KEYS"],
  sdiff: ["KEYS"],
  eval: ["LONG 0", "return 0 ab…"],
  eval_ro: ["return 10000 KEYS"],
  evalsha: ["LONG 0"],
  evalsha_ro: ["0 LONG"],
  script: ["load LONG", "exists ab…"],
  auth: ["LONG"],
  hello: ["2 setname…"],
  ping: ["LONG"],
  echo: ["LONG"],
  time: ["LONG"],
  info: ["ab…"],
  select: ["LONG"],
  client: ["setinfo lib-name LONG"],
  scan: ["0 match…"],
  keys: ["LONG"],
  dbsize: ["LONG"],
  flushdb: ["LONG"],
  subscribe: ["LONG"],
  ssubscribe: ["LONG"],
  psubscribe: ["LONG", "KEYS"],
  unsubscribe: ["KEYS"],
  sunsubscribe: ["LONG"],
  punsubscribe: ["LONG"],
  publish: ["channel LONG"],
  spublish: ["LONG message"],
  pubsub: ["numsub FIELDS", "numsub KEYS", "channels LONG"],
  multi: ["LONG"],
  exec: ["LONG"],
  watch: ["FIELDS", "KEYS"],
  unwatch: ["LONG"],
  discard: ["LONG"],
  reset: ["LONG"],
};

const bulk = (word: string): string => `$${word.length}\r\n${word}\r\n`;
const command = (...words: readonly string[]): string => `*${words.length}\r\n${words.map(bulk).join("")}`;
const names = (count: number, length = 0): string[] => listOf(count, (index) => nameOf(index).padEnd(length, "-"));

function wordsOf(mark: string): readonly string[] {
  if (mark === "LONG") return ["1".repeat(ROOM)];
  if (mark === "KEYS") return names(10_000, KIB - 1);
  if (mark === "MEMBERS") return names(9_998, 1_000);
  if (mark === "FIELDS") return names(1_000, KIB);
  return mark === "PAIRS" ? names(256, KIB).flatMap((name) => [name, "v".repeat(62 * KIB)]) : [mark];
}

function commandOf(template: string): string {
  const marks = template.split(" ");
  const word = marks.at(-1)?.endsWith("…") ? (marks.pop() ?? "").slice(0, -1) : null;
  const words = marks.flatMap(wordsOf);
  const count = word === null ? 0 : 2 * Math.floor(ROOM / (word.length + WORD_BYTES) / 2);
  return `*${words.length + count}\r\n${words.map(bulk).join("")}${bulk(word ?? "").repeat(count)}`;
}

/** A transaction of 256 commands, each on its own key. */
function transaction(name: string, key: string, args: readonly string[]): string {
  const rest = args.map(bulk).join("");
  const commands = listOf(256, (index) => `*${args.length + 2}\r\n${bulk(name)}${bulk(key + index)}${rest}`);
  return command("multi") + commands.join("") + command("exec");
}

/** The outcome is the first error among the replies. */
function send(node: SmallNode, input: string): Promise<Outcome> {
  let [tail, error]: [string, string | undefined] = ["\n", undefined];
  return overTcp(node, "redis", Buffer.from(input + command("echo", END), "latin1"), (piece) => {
    const text = tail + (piece?.toString("latin1") ?? "");
    error ??= /\n-([A-Z]+ [^\r]{0,200})/.exec(text)?.[1];
    tail = text.slice(-100);
    if (!tail.endsWith(`${END}\r\n`) && (piece || !error)) return null;
    if (!error) return { kind: "answered", detail: "" };
    return { kind: /internal/.test(error) ? "failed" : "refused", detail: error };
  });
}

const input = (name: string, expected: RegExp, make: () => string): ProtocolRow =>
  row(name, expected, (node) => send(node, make()));
const withValues = (fields: readonly string[]): string[] => fields.flatMap((field) => [field, "v"]);

/** A command that the reader refuses for its size would not reach its own code. */
const IS_READ = /^answered|^refused: (?!.*Protocol error)/;
const TOO_MANY = /at most 131072 arguments/;

const STOPPED = /script was stopped/;
const MEMBERS = "local t = {} for i = 1, 5000 do t[i] = 'm' .. i end";
const SCRIPTS: Readonly<Record<string, readonly [script: string, expected: RegExp]>> = {
  "a loop around pcall": ["while true do pcall(function() while true do end end) end", STOPPED],
  "a slow pattern": ["return string.find(string.rep('a', 3000), '.-.-.-.-b')", STOPPED],
  "a growing string": ["local s = 'x' while true do s = s .. s end", STOPPED],
  "many members": [`${MEMBERS} for i = 1, 256 do redis.call('sadd', 'lua' .. i, unpack(t)) end`, STOPPED],
  "large values": ["local v = string.rep('v', 1e6) for i = 1, 256 do redis.call('set', 'lua' .. i, v) end", STOPPED],
  "many large reads": ["while true do redis.call('hgetall', 'hash') redis.call('smembers', 'set') end", STOPPED],
  // The limit in time depends on the machine's load. test/api/redis/scripts.test.ts checks the reply with a simulated clock.
  "a long reply": ["local t = {} for i = 1, 100000 do t[i] = i end return t", /^answered|it took more than \d+ ms/],
};

export const REDIS_ROWS: readonly ProtocolRow[] = [
  input("a key of each type", ANSWERED, () => "SET text v\nHSET hash f 1\nSADD set m\n"),
  ...Object.entries(COMMANDS).flatMap(([name, templates]) =>
    templates.map((args) => ({
      ...input(`${name} ${args}`, IS_READ, () => commandOf(`${name} ${args}`)),
      // A command that takes only a key, or nothing, is refused in the same way as GET.
      isSlow: args === "LONG" && !["get", "echo", "auth"].includes(name),
    })),
  ),
  input("an unknown command", /unknown command/, () => commandOf("LONG")),
  input("nested arrays", /expected '\$'/, () => "*1\r\n".repeat(1_000)),
  input("MULTI with many members", TOO_MANY, () => transaction("sadd", "many", names(3_200))),
  input("MULTI with many fields", TOO_MANY, () => transaction("hset", "wide", withValues(names(1_000)))),
  slow(input("MULTI with many members to find", /replies/, () => transaction("smismember", "many", names(3_200)))),
  input("MULTI with as many members as it takes", ANSWERED, () => transaction("sadd", "most", names(512, 100))),
  input("MULTI with as many fields as it takes", ANSWERED, () =>
    transaction("hset", "all", withValues(names(256, 200))),
  ),
  input("as many fields as a command takes", ANSWERED, () =>
    [
      command("hset", "widest", ...withValues(names(10_000, 300))),
      command("rename", "widest", "renamed"),
      command("hdel", "renamed", ...names(10_000, 300)),
    ].join(""),
  ),
  input(
    "MULTI that renames many members",
    /too-many-items/,
    () => `${command("sadd", "a", ...names(10_000))}MULTI\n${"RENAME a b\nRENAME b a\n".repeat(64)}EXEC\n`,
  ),
  input(
    "MULTI that renames a large value",
    /too-many-items/,
    () => `${command("set", "a", "v".repeat(MIB))}MULTI\n${"RENAME a b\nRENAME b a\n".repeat(64)}EXEC\n`,
  ),
  input("MULTI with large values", ANSWERED, () => transaction("set", "large", ["v".repeat(63 * KIB)])),
  input("MULTI with many commands", /at most 256/, () => `MULTI\n${"GET k\n".repeat(10_000)}EXEC\n`),
  input("as many channels as a command takes", ANSWERED, () => commandOf("subscribe KEYS") + command("reset")),
  input("the costliest patterns of a connection", ANSWERED, () => {
    const patterns = listOf(15, (index) => `*${"?".repeat(250)}${index}*`);
    const publish = command("publish", "x".repeat(KIB), "v");
    return command("hello", "3") + command("psubscribe", ...patterns) + publish.repeat(20);
  }),
  input("a message for many patterns", /at most \d+ bytes/, () => {
    const patterns = listOf(1_000, (index) => `${"x".repeat(index)}*`);
    const publish = command("publish", "x".repeat(KIB), "v".repeat(MIB));
    return command("hello", "3") + command("psubscribe", ...patterns) + publish;
  }),
  ...Object.entries(SCRIPTS).map(([name, [script, expected]]) =>
    input(`a script with ${name}`, expected, () => command("eval", script, "0")),
  ),
  input("a pipeline of large scripts", ANSWERED, () =>
    listOf(60, (index) => command("eval", `return ${index}`.padEnd(256 * KIB), "0")).join(""),
  ),
  input("a pipeline of reads", ANSWERED, () => "GET text\n".repeat(10_000)),
  input("a pipeline of writes", ANSWERED, () => "INCR n\n".repeat(2_000)),
  input("a pipeline of large writes", ANSWERED, () =>
    listOf(12, (index) => command("sadd", `piped${index}`, ...names(10_000))).join(""),
  ),
  input("a pipeline of empty commands", ANSWERED, () => fill(2 * MIB, "*0\r\n\n")),
  input("an inline command of many words", /at most 10000 keys/, () => `${fill(64 * KIB, " k", { before: "DEL" })}\n`),
  input("an inline command of many quotes", ANSWERED, () => `${fill(64 * KIB, `"\\x41"''`, { before: "ECHO " })}\n`),
  input("an inline command with open quotes", /unbalanced/, () => `${fill(64 * KIB, "\\'", { before: 'ECHO "' })}\n`),
];
