import { createHash } from "node:crypto";
import type { Rng } from "../../../src/kernel/rng.ts";

// Random commands whose replies don't depend on when they run. They avoid only the deliberate differences from Valkey.

export type Command = readonly string[];

const utf8 = (text: string): string => Buffer.from(text).toString("latin1");

const NAMES = ["a", "b", "ab", "a*", "[b]", "x y", "a\\b", "^-", utf8("é"), utf8("🐦a"), "__proto__", "5", "line\r\n"];
const INTEGERS = [
  ...["0", "1", "-1", "2", "7", "-3", "100", "4294967296", "9007199254740993", "4611686018427387904"],
  ...["9223372036854775807", "9223372036854775806", "-9223372036854775808", "-9223372036854775807"],
];
const ODD_INTEGERS = [
  ...["", "-0", "+1", "01", " 1", "1 ", "1.0", "1e3", "0x10", "-", "ten"],
  ...["9223372036854775808", "-9223372036854775809", "18446744073709551616"],
];
const TEXTS = [
  ...["", "text", "true", "null", '"quoted"', '{"a":1}', '{"$b64":"AA=="}', "a\r\nb", "\0", "\xff\xfe\0", "\xc3"],
  ...[utf8("grüß 🐦"), utf8("\ufeffmark"), "\xed\xa0\x80", "long ".repeat(60)],
];
const PATTERN_PARTS = [
  "*",
  "*",
  "*",
  "?",
  "a",
  "b",
  "s",
  ":",
  "[",
  "]",
  "^",
  "-",
  "\\",
  "[a-c]",
  "[^a]",
  "[b-a]",
  "\xc3",
];
/** Expiry times in ms, far in the future. They recur, so that GT and LT meet equal times. */
export const FIXED_TIMES: readonly number[] = [0, 1, 499, 500, 999].map(
  (ms, at) => (Math.floor(Date.now() / 1_000) + 1_000 + 60_000_000 * (at + 1)) * 1_000 + ms,
);
/** Any two TTLs are at least this far apart, so the moment at which a server runs a command changes no comparison. */
export const TTL_STEP_SECONDS = 2_000;
const TTL_STEPS = 150_001;

/** The arguments of each command. A word in capitals is drawn by `#expand`, `x?` may be absent, and `x+` may be repeated. */
const READS: Readonly<Record<string, string>> = {
  ...each("get strlen", "STRING"),
  ...each("type ttl pttl expiretime pexpiretime", "KEY"),
  ...each("exists touch mget", "KEY+"),
  ...each("getrange substr", "STRING INDEX INDEX"),
  ...each("hget hexists hstrlen", "HASH FIELD"),
  ...each("hgetall hkeys hvals hlen", "HASH"),
  hmget: "HASH FIELD+",
  hscan: "HASH CURSOR SCANNING? SCANNING?",
  ...each("smembers scard", "SET"),
  sismember: "SET VALUE",
  smismember: "SET VALUE+",
  sscan: "SET CURSOR SCANNING? SCANNING?",
  ...each("sunion sinter sdiff", "SET+"),
};
const WRITES: Readonly<Record<string, string>> = {
  set: "STRING VALUE SETTING? SETTING? SETTING?",
  ...each("setnx getset", "STRING VALUE"),
  setex: "STRING SECONDS VALUE",
  psetex: "STRING MS VALUE",
  getex: "STRING SETTING? SETTING?",
  mset: "STRING,VALUE+",
  ...each("incr decr", "STRING"),
  ...each("incrby decrby", "STRING INTEGER"),
  ...each("del unlink", "KEY+"),
  expire: "KEY SECONDS CONDITION? CONDITION?",
  pexpire: "KEY MS CONDITION? CONDITION?",
  expireat: "KEY TIME CONDITION? CONDITION?",
  pexpireat: "KEY TIME_MS CONDITION? CONDITION?",
  persist: "KEY",
  getdel: "STRING",
  ...each("rename renamenx", "KEY KEY"),
  ...each("hset hmset", "HASH FIELD,VALUE+"),
  hsetnx: "HASH FIELD VALUE",
  hdel: "HASH FIELD+",
  hincrby: "HASH FIELD INTEGER",
  ...each("sadd srem", "SET VALUE+"),
};
/** Runs a command of its arguments on its key. What Valkey returns for the number 2^63 depends on the processor. */
const SCRIPT = "local r = redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2)) return {r == 2^63 or r}";
const SCRIPTS: Readonly<Record<string, string>> = {
  ...each("eval eval_ro", "SCRIPT 1 CALL"),
  ...each("evalsha evalsha_ro", "SHA 1 CALL"),
};
const IN_TRANSACTION = { ...READS, ...WRITES, ...SCRIPTS, ping: "VALUE?", echo: "VALUE", time: "", unwatch: "" };
const OTHERS: Readonly<Record<string, string>> = {
  ...each("dbsize time exec discard", ""),
  keys: "PATTERN",
  ping: "VALUE?",
  echo: "VALUE",
  select: "DATABASE",
  hello: "VERSION",
  client: "ABOUT_CLIENT",
  nonsense: "JUNK+",
  ...SCRIPTS,
};

function each(names: string, template: string): Record<string, string> {
  return Object.fromEntries(names.split(" ").map((name) => [name, template]));
}

export class RandomCommands {
  readonly #rng: Rng;
  readonly #databases: readonly string[];
  #ttls = 0;

  /** @param databases no other client uses them */
  constructor(rng: Rng, databases: readonly number[]) {
    this.#rng = rng;
    this.#databases = databases.map(String);
  }

  /** At least this many commands. They end outside a transaction. */
  some(count: number): Command[] {
    const commands: Command[] = [
      ["select", this.#pick(this.#databases)],
      ["script", "load", SCRIPT],
    ];
    while (commands.length < count) commands.push(...this.#run());
    return commands.flatMap((command) => this.#withDatabase(command));
  }

  /** After a refused SELECT, a node has no database on purpose. So a valid SELECT follows each odd one. */
  #withDatabase(command: Command): Command[] {
    const [name = "", ...args] = command;
    const isOdd = name.toLowerCase() === "select" && !(args.length === 1 && this.#databases.includes(args[0] ?? ""));
    return isOdd ? [command, ["select", ...this.#databases.slice(0, 1)]] : [command];
  }

  key(): string {
    return this.#pick(["s:", "h:", "m:"]) + this.#pick(NAMES.slice(0, this.#pick([3, NAMES.length])));
  }

  /** The options of a full iteration with SCAN. */
  scanOptions(): Command {
    const type = this.#pick([[], [], ["type", this.#pick(["string", "HASH", "set", "list", "zset"])]]);
    return [...this.#expand("match,PATTERN?"), "count", this.#pick(["1", "7", "1000"]), ...type];
  }

  /** Writes each value as a string, a field and a member, in each of Valkey's encodings. Every second key expires. */
  ofEachKind(): Command[] {
    const values = [...INTEGERS, ...ODD_INTEGERS, ...TEXTS, ...NAMES];
    const many = Array.from({ length: 600 }, (_, n) => `${n}`);
    const writes = [
      ...values.flatMap((value, at) => [
        ["set", `s:${at}`, value],
        ["hset", `h:${at}`, "f", value, "g", this.#word("VALUE")],
        ["sadd", `m:${at}`, value, "1", "true"],
      ]),
      ["hset", "h:names", ...["", "type", "value", "$b64", ...NAMES].flatMap((name) => [name, name])],
      ["hset", "h:typed", "type", "counter", "value", "5"],
      ["hset", "h:bytes", "$b64", "AA=="],
      ["hset", "h:many", ...many.flatMap((n) => [n, n])],
      ["sadd", "m:integers", ...INTEGERS],
      ["sadd", "m:many", ...many, ...values],
    ];
    const expiring = writes.filter((_, at) => at % 2 === 0);
    return [...writes, ...expiring.map(([, key = ""]) => ["pexpireat", key, `${this.#pick(FIXED_TIMES)}`])];
  }

  readsOf(key: string): Command[] {
    const names = ["type", "pexpiretime", "get", "strlen", "hgetall", "hlen", "smembers", "scard"];
    return [...names.map((name) => [name, key]), ["hmget", key, "f", "g"], ["smismember", key, "1", "true", "0"]];
  }

  writesTo(key: string): Command[] {
    return [
      ["incr", key],
      ["decrby", key, "3"],
      ["hincrby", key, "f", "-2"],
      this.#pick([
        ["hdel", key, "g"],
        ["hset", key, "g", "new"],
      ]),
      ["srem", key, "1", this.#word("VALUE")],
      ["sadd", key, "true"],
      ["set", key, "new", this.#pick(["nx", "nx", "nx", "keepttl"]), "get"],
    ];
  }

  #run(): Command[] {
    const kind = this.#rng.below(1_000);
    const several = (templates: typeof READS, max: number): Command[] =>
      Array.from({ length: this.#rng.below(max + 1) }, () => this.#command(templates));
    if (kind < 250) return several(WRITES, 40);
    if (kind < 500) return several(READS, 40);
    if (kind < 750) return several(OTHERS, 8);
    if (kind < 760) return [this.#spoiled(["flushdb", ...this.#pick([[], ["ASYNC"], ["sync"]])])];
    if (kind < 770) return [["multi"], ...several(WRITES, 2), ["reset"], ["select", this.#pick(this.#databases)]];
    const mistake =
      this.#rng.below(10) > 0 ? [] : [this.#pick([["multi"], ["watch", "k"], ["nonsense"], ["discard", "x"]])];
    const end = this.#rng.below(10) > 0 ? [["exec"]] : this.#pick([[["discard"]], [["exec", "x"], ["exec"]]]);
    const watch = this.#rng.below(2) === 0 ? [] : this.#watch();
    return [...watch, ["multi"], ...several(IN_TRANSACTION, 6), ...mistake, ...several(IN_TRANSACTION, 2), ...end];
  }

  /** No WATCH is refused, because that fails the transaction on purpose. */
  #watch(): Command[] {
    const [key, other] = [this.key(), this.key()];
    const between = this.#pick([
      [],
      [["get", key]],
      [["del", key]],
      [["getdel", key]],
      [["persist", key]],
      [["setnx", key, "v"]],
      [["incr", key]],
      [["hset", key, "f", "v"]],
      [["rename", key, this.key()]],
      [["renamenx", this.key(), other]],
      [
        ["set", key, "v"],
        ["del", key],
      ],
      [["set", key, "v"], ["unwatch"]],
      [
        ["select", this.#pick(this.#databases)],
        ["set", key, "v"],
      ],
    ]);
    return [["watch", key, other], ...between];
  }

  #command(templates: typeof READS): Command {
    const name = this.#pick(Object.keys(templates));
    const args = (templates[name] ?? "").split(" ").flatMap((part) => (part ? this.#expand(part) : []));
    return this.#spoiled([this.#pick([name, name.toUpperCase()]), ...args]);
  }

  /** Now and then with too few or too many arguments. */
  #spoiled(command: Command): Command {
    const kind = this.#rng.below(40);
    if (kind === 0) return command.slice(0, 1 + this.#rng.below(command.length));
    return kind === 1 ? [...command, ...this.#expand("JUNK")] : command;
  }

  #expand(part: string): string[] {
    if (part.endsWith("?")) return this.#rng.below(2) === 0 ? [] : this.#expand(part.slice(0, -1));
    if (part.endsWith("+"))
      return Array.from({ length: 1 + this.#rng.below(3) }).flatMap(() => this.#expand(part.slice(0, -1)));
    if (part.includes(",")) return part.split(",").flatMap((word) => this.#expand(word));
    const choices = CHOICES[part];
    return choices ? this.#expand(this.#pick(choices)) : [this.#word(part)];
  }

  #word(part: string): string {
    const keyOf = (prefix: string): string => (this.#rng.below(8) > 0 ? prefix + this.key().slice(2) : this.key());
    const orOdd = (usual: string | number, ...odd: string[]): string =>
      this.#rng.below(8) > 0 ? String(usual) : this.#pick(this.#pick([odd, ODD_INTEGERS]));
    const ttl = (): number => TTL_STEP_SECONDS * (1 + ((++this.#ttls * 7_919) % TTL_STEPS));
    const past = ["0", "-1", "-9223372036854775808"];
    const words: Readonly<Record<string, () => string>> = {
      KEY: () => this.key(),
      SCRIPT: () => SCRIPT,
      SHA: () => createHash("sha1").update(SCRIPT).digest("hex"),
      STRING: () => keyOf("s:"),
      HASH: () => keyOf("h:"),
      SET: () => keyOf("m:"),
      FIELD: () => this.#pick(["", "f", "f", "g", "g", ...NAMES]),
      VALUE: () => this.#pick(this.#pick([INTEGERS, INTEGERS, ODD_INTEGERS, TEXTS, NAMES])),
      INTEGER: () => orOdd(this.#pick(INTEGERS), "0"),
      INDEX: () => orOdd(this.#rng.below(17) - 8, ...INTEGERS),
      CURSOR: () => this.#pick(["0", "0", "0", "0", "0", "x", "1.5", "18446744073709551616"]),
      COUNT: () => orOdd(1_000, "0", "-1"),
      PATTERN: () => Array.from({ length: this.#rng.below(6) }, () => this.#pick(PATTERN_PARTS)).join(""),
      SECONDS: () => orOdd(ttl(), ...past, "9223372036854775807", "9223372036854775"),
      MS: () => orOdd(ttl() * 1_000, ...past, "9223372036854775807"),
      TIME: () => orOdd(Math.floor(this.#pick(FIXED_TIMES) / 1_000), ...past, "1", "9223372036854775807"),
      TIME_MS: () => orOdd(this.#pick(FIXED_TIMES), ...past, "1"),
      DATABASE: () => orOdd(this.#pick(this.#databases), "16", "-1", "4294967296"),
      VERSION: () => orOdd(this.#pick([2, 3]), "1", "4"),
    };
    return words[part]?.() ?? part;
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#rng.below(items.length)] as T;
  }
}

const CHOICES: Readonly<Record<string, readonly string[]>> = {
  CALL: ["STRING,get", "STRING,incrby,INTEGER", "STRING,set,VALUE", "HASH,hmget,FIELD+", "SET,sadd,VALUE+", "KEY,type"],
  JUNK: ["junk", "Junk", "nx", "with space"],
  SETTING: ["nx", "XX", "get", "keepttl", "persist", "ex,SECONDS", "Px,MS", "exat,TIME", "pxat,TIME_MS"],
  CONDITION: ["nx", "XX", "gt", "lt"],
  SCANNING: ["match,PATTERN", "MATCH,PATTERN", "match,PATTERN", "count,COUNT", "novalues", "type,set"],
  ABOUT_CLIENT: [
    "getname",
    "GETNAME",
    "setname,FIELD",
    "setinfo,lib-name,FIELD",
    "setinfo,LIB-VER,1",
    "setinfo,JUNK,1",
  ],
};
