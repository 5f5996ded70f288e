import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import type { Value } from "../api/redis/resp.ts";
import { starlingWith } from "./command.ts";
import { missing } from "./faults.ts";
import { Comparison } from "./redis-parity/comparison.ts";
import { pubSubTranscript } from "./redis-parity/pubsub.ts";
import { type Command, RandomCommands } from "./redis-parity/random-commands.ts";
import { SCRIPT_COMMANDS } from "./redis-parity/scripts.ts";
import { type Client, connectTo, startNode, startValkey } from "./redis-parity/servers.ts";

// One real node beside a real Valkey.

const lacking = missing("valkey-server");
if (lacking) console.warn(`the comparison with Valkey is skipped: ${lacking} missing`);

const COMMANDS = 100_000;
const CLIENTS = 8;
const ROUND = 500;
/** After this time, a TTL of 1 ms has passed. */
const EXPIRY_MS = 5;

/** Each must occur at least 20 times. */
const MAIN_ERRORS = [
  "WRONGTYPE Operation against",
  "ERR wrong number of arguments",
  "ERR syntax error",
  "ERR value is not an integer or out of range",
  "ERR hash value is not an integer",
  "ERR increment or decrement would overflow",
  "ERR decrement would overflow",
  "ERR invalid expire time",
  "ERR NX and XX, GT or LT options",
  "ERR GT and LT options",
  "ERR invalid cursor",
  "ERR no such key",
  "ERR unknown command",
  "ERR EXEC without MULTI",
  "ERR DISCARD without MULTI",
  "EXECABORT Transaction discarded because of previous errors",
];

const long = (bytes: number): string => "x".repeat(bytes);
const numbers = (length: number): string[] => Array.from({ length }, (_, n) => `${n}`);

/** What differs on purpose: commands, and what the last of them gets from Valkey and from Starling. A pattern matches the reply as text. */
const DELIBERATE: [what: string, commands: (string | Command)[], valkey: Value | RegExp, starling: Value | RegExp][] = [
  ["a key is not empty", [["SET", "", "v"]], "+OK", /^-ERR bad-key/],
  ["a key is UTF-8", ["SET \xff v"], "+OK", "-ERR a key must be UTF-8 text"],
  ["a key has at most 1 KiB", [`GET ${long(1_025)}`], null, /^-ERR key-too-large/],
  ["a value has at most 1 MiB", [`SET k ${long(2 ** 20 + 1)}`], "+OK", /^-ERR value-too-large/],
  ["a hash or a set has at most 4 MiB", numbers(5).map((n) => `HSET k ${n} ${long(1e6)}`), 1, /^-ERR row-too-large/],
  ["a field is UTF-8", ["HSET k \xff v"], 1, "-ERR the name of a field must be UTF-8 text"],
  ["a field has at most 1 KiB", [`HSET k ${long(1_025)} v`], 1, /^-ERR field-too-large/],
  ["the fields $value, $count and $count:* are reserved", ["HSET k $value v"], 1, /^-ERR the fields .* are reserved/],
  ["a member has less than 1 KiB", [`SADD k ${long(1_024)}`], 1, /^-ERR element-too-large/],
  ["WATCH sees the SADD of a present member", ["SADD k m", "WATCH k", "SADD k m", "MULTI", "EXEC"], [], null],
  ["a command takes at most 10,000 keys or members", [["DEL", ...numbers(10_001)]], 0, /at most 10000 keys/],
  ["MSET and MULTI take at most 256 keys", [["MSET", ...numbers(514)]], "+OK", /at most 256 commands or keys/],
  ["a TTL is at most 3,650 days", ["SET k v EX 315360001"], "+OK", /^-ERR bad-ttl/],
  [
    "a limit refuses a whole transaction",
    ["MULTI", "SET a v", "SET k v EX 315360001", "EXEC"],
    /^\+OK,/,
    /^-ERR bad-ttl/,
  ],
  [
    "a transaction has no commands about the connection or the database",
    ["MULTI", "SELECT 1"],
    "+QUEUED",
    /can't be in a/,
  ],
  ["no database is selected after a refused SELECT", ["SELECT 16", "GET k"], null, /^-ERR no database is selected/],
  ["a pattern has at most 256 bytes from its first wildcard on", [`KEYS *${long(256)}`], [], /at most 256 bytes/],
  ["a channel is UTF-8", ["PUBLISH \xff v"], 0, "-ERR a channel must be UTF-8 text"],
  ["a transaction has no SUBSCRIBE", ["MULTI", "SUBSCRIBE a"], "+QUEUED", /can't be in a/],
  ["a cursor of SCAN works only at the node that gave it out", ["SCAN 17"], ["0", []], /^-ERR invalid cursor/],
  [
    "HSCAN and SSCAN return all in one call",
    [["SADD", "k", ...numbers(999)], "SSCAN k 0"],
    /^[1-9]/,
    /^0(?:,\d+){999}$/,
  ],
  ["DBSIZE counts an expired key until it is collected", ["SET k v PX 1", "GET k", "DBSIZE"], 0, /^[1-9]/],
  ["the server names itself Redis 7.2", ["HELLO"], /^server,valkey,/, /^server,redis,version,7\.2\.0,/],
  ["SET has the options of Redis 7.2", ["SET k v IFEQ old"], null, "-ERR syntax error"],
  ["INFO has only what clients look at", ["INFO keyspace"], /^# Keyspace/, /^# Server.*server_name:starling/s],
  ["CLIENT has only ID, GETNAME, SETNAME and SETINFO", ["CLIENT LIST"], /^id=/, /^-ERR unknown subcommand 'list'/],
  ["without tokens, AUTH takes any password", ["AUTH secret"], /^-ERR AUTH <password> called without/, "+OK"],
];

const INLINE = [
  ...["  ECHO\t a ", 'ECHO ""', "ECHO ''", 'ECHO a"b c"d', String.raw`ECHO "\x41\x4g\n\"\q"`, String.raw`ECHO 'a\'\n'`],
  ...['ECHO "a', "ECHO 'a", "\r\n*0\r\n*-1\r\nPING", "*x", "*1\r\n:4", "*1\r\n$-1", "*1\r\n$04", "*1\r\n$4\r\nPINGxx"],
];

describe.skipIf(lacking !== "")("a node and Valkey", () => {
  let node: Awaited<ReturnType<typeof startNode>>;
  let valkey: Awaited<ReturnType<typeof startValkey>>;
  const connectToBoth = (): Promise<[Client, Client]> => Promise.all([connectTo(valkey.port), connectTo(node.port)]);
  const isRefusal = (reply: Value): boolean => /^-ERR Starling doesn't support [\w-]+: \w/.test(String(reply));

  /** Valkey's commands, and the node's reply to each name without arguments. */
  async function repliesByName(): Promise<[string, Value][]> {
    const names = (await (await connectTo(valkey.port)).send("COMMAND LIST")) as string[];
    const [client, replies] = [await connectTo(node.port), [] as [string, Value][]];
    for (const name of names.filter((one) => !one.includes("|") && one !== "quit"))
      replies.push([name, (await client.pipeline(name, "RESET"))[0] ?? null]);
    return replies;
  }

  beforeAll(async () => {
    node = await startNode();
    valkey = await startValkey(node.cluster.dir);
  });
  beforeEach(async () => void (await Promise.all((await connectToBoth()).map((client) => client.send("FLUSHDB")))));
  afterAll(async () => {
    valkey?.process.kill("SIGKILL");
    await node?.cluster.stopAll();
  });

  it.each([2, 3] as const)("send the same bytes for pub/sub in RESP %i", async (version) => {
    expect(await pubSubTranscript(node.port, version)).toEqual(await pubSubTranscript(valkey.port, version));
  });

  it("serve an imported dump alike", async () => {
    const [clients, comparison] = [await connectToBoth(), new Comparison()];
    const random = new RandomCommands(seededRng(99), [0, 3]);
    for (const database of ["3", "0"]) await clients[0].pipeline(`SELECT ${database}`, ...random.ofEachKind());
    expect(await clients[0].send("SAVE")).toBe("+OK");
    const args = ["import", join(node.cluster.dir, "dump.rdb"), "--bucket", "redis"];
    expect(await starlingWith({ STARLING_NODE: node.cluster.node("eu").url }, args, 60_000)).toMatchObject({ code: 0 });
    for (const database of ["3", "0"]) {
      await comparison.run(clients, [["select", database]]);
      const keys = (await clients[0].send("KEYS *")) as string[];
      expect(keys.length).toBeGreaterThan(100);
      const [reads, writes] = [keys.flatMap((key) => random.readsOf(key)), keys.flatMap((key) => random.writesTo(key))];
      await comparison.run(clients, [["dbsize"], ["keys", "*"], ...reads, ...writes, ...reads, ["flushdb"]]);
    }
    expect(comparison.differences.slice(0, 10)).toEqual([]);
    for (const name of ["incr", "hincrby", "hdel", "srem"]) expect(comparison.accepted.get(name)).toBeGreaterThan(10);
  });

  it(`give the same replies to ${COMMANDS} random commands`, async () => {
    const comparison = new Comparison();
    const runClient = async (number: number): Promise<void> => {
      const clients = await connectToBoth();
      const random = new RandomCommands(seededRng(number), [number, number + CLIENTS]);
      while (comparison.commands < COMMANDS && comparison.differences.length === 0) {
        const commands = random.some(ROUND);
        // Every second client lets keys expire, and so can't compare DBSIZE.
        if (number % 2 === 0) await comparison.run(clients, commands);
        else {
          const others = commands.filter(([name]) => name?.toLowerCase() !== "dbsize");
          await comparison.run(clients, [...others, ["pexpire", random.key(), "1"]]);
          await sleep(EXPIRY_MS);
        }
        await comparison.scan(clients, random.scanOptions());
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, (_, number) => runClient(number)));
    expect(comparison.differences.slice(0, 10)).toEqual([]);
    const served = (await repliesByName())
      .filter(([name, reply]) => !isRefusal(reply) && !/subscribe|publish|pubsub/.test(name))
      .map(([name]) => name);
    // The replies to these two are among the deliberate differences.
    expect(served.filter((name) => (comparison.accepted.get(name) ?? 0) < 50).sort()).toEqual(["auth", "info"]);
    const countOf = (error: string): number => comparison.errors.filter((one) => one.startsWith(`-${error}`)).length;
    expect(MAIN_ERRORS.filter((error) => countOf(error) < 20)).toEqual([]);
    expect(comparison.errors.length).toBeLessThan(COMMANDS / 3);
  });

  it.each(["2", "3"])("give the same replies to scripts in RESP %s", async (version) => {
    const [clients, comparison] = [await connectToBoth(), new Comparison()];
    await comparison.run(clients, [["hello", version], ...SCRIPT_COMMANDS]);
    expect(comparison.differences).toEqual([]);
  });

  it("read inline commands and malformed input alike", async () => {
    for (const line of INLINE) {
      const clients = await connectToBoth();
      const [expected, actual] = await Promise.all(
        clients.map((client) => client.sendBytes(Buffer.from(`${line}\r\n`))),
      );
      expect(actual, line).toEqual(expected);
    }
  });

  it("know the same commands, although the node refuses some with a reason", async () => {
    const replies = await repliesByName();
    expect(replies.filter(([, reply]) => isRefusal(reply)).length).toBeGreaterThan(150);
    expect(replies.filter(([, reply]) => /unknown command|internal/.test(String(reply)))).toEqual([]);
  });

  // On a busy machine, the node may collect the expired key before DBSIZE arrives.
  it.each(DELIBERATE)("differ on purpose: %s", { retry: 2 }, async (_, commands, ...expected) => {
    for (const [at, client] of (await connectToBoth()).entries()) {
      const wanted = expected[at];
      let reply: Value = null;
      for (const command of commands) reply = await sleep(EXPIRY_MS).then(() => client.send(command));
      if (wanted instanceof RegExp) expect(String(reply)).toMatch(wanted);
      else expect(reply).toEqual(wanted);
    }
  });
});
