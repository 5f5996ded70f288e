import { describe, expect, it, vi } from "vitest";
import { CommandReader } from "../../../src/api/redis/command-reader.ts";
import { ACCOUNT_BYTES_PER_WAITER, ConnectionMemory } from "../../../src/api/redis/connection-memory.ts";
import type { Scope } from "../../../src/api/redis/database-commands.ts";
import { globOf } from "../../../src/api/redis/glob.ts";
import { Keyspace } from "../../../src/api/redis/keyspace.ts";
import { present } from "../../../src/kernel/assert.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { GRANTED_CONNECTIONS } from "../../../src/runtime/env/connections.ts";
import type { MemoryClaim } from "../../../src/runtime/env/memory-account.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { DISK_TOKEN, type SimCluster, type SimClusterOptions } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import { type Conversation, encodeCommand } from "./resp.ts";

const MIB = 2 ** 20;
const LARGE = "v".repeat(MIB);
const raw = (text: string): Buffer => Buffer.from(text, "latin1");
const times = <T>(length: number, item: T): T[] => Array.from({ length }, () => item);
const numbers = (length: number): string[] => Array.from({ length }, (_, n) => `${n}`);

/** @param run also gets the reasons for which the node has closed connections */
function withNode(
  run: (c: SimCluster, closed: readonly string[]) => Promise<void>,
  limits: Partial<Config["limits"]> = {},
  options: Partial<SimClusterOptions> = {},
): Promise<void> {
  const closed: string[] = [];
  const config = (base: Config): Config => ({
    ...base,
    settings: settingsOf({ "redis.bind": `${base.client.bind.host}:6379` }),
    limits: {
      ...base.limits,
      valueBytes: MIB,
      rowBytes: 4 * MIB,
      bodyBytes: 16 * MIB,
      opsPerRequest: 1_000,
      ...limits,
    },
  });
  const onLog = (line: object): void =>
    void (JSON.stringify(line).includes("redis.closed") && closed.push(JSON.stringify(line)));
  return withRedis((c) => run(c, closed), {}, { ...ONE_NODE, config, onLog, ...options });
}

async function closes(c: SimCluster, client: { readonly isClosed: boolean }): Promise<void> {
  await c.until(() => client.isClosed, 1_000, "the node closes the connection");
}

describe("input", () => {
  it("that is too large is refused before it has arrived, after the commands before it", () =>
    withNode(async (c) => {
      const inputs: [string, RegExp][] = [
        [`*2\r\n$4\r\nECHO\r\n$${16 * MIB}\r\n`, /a command has at most 16777216 bytes/],
        [`*${MIB + 1}\r\n`, /a command has at most 16777216 bytes/],
        [`*${"1".repeat(24)}`, /invalid multibulk length/],
        [`*1\r\n$${"1".repeat(24)}`, /invalid bulk length/],
        ["x".repeat(65_537), /too big inline request/],
      ];
      for (const [at, [input, error]] of inputs.entries()) {
        const client = await connect(c, "eu");
        const replies = await Promise.all([client.send("INCR n"), client.sendBytes(raw(input))]);
        expect(replies).toEqual([at + 1, expect.stringMatching(error)]);
        await closes(c, client);
      }
      expect(await (await connect(c, "eu")).sendBytes(raw(`ECHO ${"x".repeat(65_531)}\n`))).toHaveLength(65_531);
    }));

  it("before a login has at most 32 KiB, and 10 s", () =>
    withNode(
      async (c) => {
        const [eager, idle, member] = [await connect(c, "eu"), await connect(c, "eu"), await connect(c, "eu")];
        expect(await eager.sendBytes(raw("*2\r\n$4\r\nAUTH\r\n$32768\r\n"))).toMatch(/at most 32768 bytes/);
        expect(await member.pipeline(["AUTH", DISK_TOKEN], ["SET", "k", LARGE])).toEqual(["+OK", "+OK"]);
        await c.kernel.sleep(9_000);
        expect(idle.isClosed).toBe(false);
        await c.kernel.sleep(1_100);
        expect([eager.isClosed, idle.isClosed, member.isClosed]).toEqual([true, true, false]);
      },
      {},
      { secured: true },
    ));

  it("byte by byte takes about as much memory as it has bytes", () => {
    const reader = new CommandReader();
    const input = encodeCommand(["SET", "k", "v".repeat(200_000)]);
    const sizes = new Set<number>();
    for (const byte of input.subarray(0, -1)) {
      reader.push(Uint8Array.of(byte));
      if (reader.next(MIB)) throw new Error("the command is not complete");
      sizes.add(reader.bytes);
    }
    // Each new size is a copy of the buffer.
    expect(sizes.size).toBeLessThan(100);
    expect(reader.bytes).toBeLessThan(2 * input.length);
    reader.push(input.subarray(-1));
    expect(reader.next(MIB)?.[2]).toHaveLength(200_000);
    expect(reader.bytes).toBe(0);
  });

  it("with many stars in a pattern is matched without backtracking", () => {
    const { matches } = globOf(`${"*a".repeat(127)}*b`);
    expect([matches("a".repeat(1_024)), matches(`${"a".repeat(1_023)}b`)]).toEqual([false, true]);
  });
});

it("a command is served at each limit, and refused above it", () =>
  withNode(async (c) => {
    const client = await connect(c, "eu");
    await client.pipeline(["HSET", "large", "f", LARGE], ["HSET", "hash", "f", "v"]);
    const limits: [limit: number, commandOf: (size: number) => string[], error: RegExp][] = [
      [10_000, (n) => ["EXISTS", ...times(n, "k")], /at most 10000 keys/],
      [10_000, (n) => ["HMGET", "hash", ...numbers(n)], /at most 10000 arguments/],
      [10_000, (n) => ["SADD", "set", ...numbers(n)], /at most 10000 arguments/],
      [10_000, (n) => ["HSET", "hash", ...numbers(2 * n)], /at most 20000 arguments/],
      [10_000, (n) => ["HDEL", "hash", ...numbers(n)], /at most 10000 arguments/],
      [256, (n) => ["MSET", ...numbers(2 * n)], /at most 256 commands or keys/],
      [256, (n) => ["KEYS", "*".repeat(n)], /at most 256 bytes from its first wildcard/],
      [4_096, (n) => ["HSCAN", "hash", "0", "MATCH", "x".repeat(n)], /a pattern has at most 4096 bytes/],
      [1_024, (n) => ["CLIENT", "SETNAME", "x".repeat(n)], /at most 1024 bytes/],
      [15, (n) => ["SELECT", `${n}`], /DB index is out of range/],
    ];
    expect(await client.send(["HMGET", "large", ...times(10_000, "f")])).toMatch(/HMGET has at most 16777216 bytes/);
    for (const [limit, commandOf, error] of limits) {
      expect(await client.send(commandOf(limit + 1))).toMatch(error);
      expect(String(await client.send(commandOf(limit)))).not.toMatch(/^-/);
    }
  }));

describe("in a database without an end", () => {
  /** Each page has one key. */
  function endless(): { keyspace: Keyspace; scope: Scope; limits: number[] } {
    const limits: number[] = [];
    const scan = async (_: unknown, { limit }: { limit: number }) => {
      limits.push(limit);
      return { items: [{ text: '{"key":"k"}' }], cursor: "more" };
    };
    const db = { ranges: { scan }, router: { everywhere: { env: { rng: seededRng(1) } } } };
    return { keyspace: new Keyspace(db as never), scope: { bucket: "redis" } as Scope, limits };
  }

  it("SCAN looks at 1,000 keys at a time, and a node remembers 10,000 cursors", async () => {
    const { keyspace, scope, limits } = endless();
    const cursors: string[] = [];
    while (cursors.length < 10_001) cursors.push(((await keyspace.scan(scope, ["0", "COUNT", "5000"])) as [string])[0]);
    expect(new Set(limits)).toEqual(new Set([1_000]));
    await expect(keyspace.scan(scope, cursors.slice(0, 1))).rejects.toThrow(/invalid cursor/);
    await expect(keyspace.scan(scope, cursors.slice(1, 2))).resolves.toHaveLength(2);
  });

  it("KEYS looks at 100,000 keys, and stops when its connection is closed for its memory", async () => {
    const { keyspace, scope, limits } = endless();
    await expect(keyspace.keys(scope, "*", async () => true)).rejects.toThrow(/no more than 100000 keys/);
    expect(limits.splice(0)).toEqual(times(100, 1_000));
    await keyspace.keys(scope, "*", async (bytes) => bytes < 1_000);
    expect(limits.length).toBeLessThan(10);
  });
});

describe("a transaction", () => {
  it("that never ends is refused by its commands and by its bytes, and writes nothing", () =>
    withNode(
      async (c) => {
        const client = await connect(c, "eu");
        const endless: [command: string, queued: number, error: RegExp][] = [
          ["INCR n", 256, /at most 256 commands/],
          ["PING", 256, /at most 256 commands/],
          [`SET n ${"v".repeat(30_000)}`, 3, /a transaction has at most 100000 bytes/],
        ];
        for (const [command, queued, error] of endless) {
          const replies = await client.pipeline("MULTI", ...times(queued + 9, command), "EXEC", "EXISTS n");
          const refused = times(9, expect.stringMatching(error));
          expect(replies).toEqual([
            "+OK",
            ...times(queued, "+QUEUED"),
            ...refused,
            expect.stringMatching(/^-EXECABORT/),
            0,
          ]);
        }
      },
      { bodyBytes: 100_000 },
    ));

  it("stops reading at 16 MiB of replies, but a pipeline doesn't", () =>
    withNode(async (c) => {
      const client = await connect(c, "eu");
      await client.send(["SET", "k", LARGE]);
      expect((await client.pipeline(...times(17, "GETEX k EX 900"))).filter((value) => value !== LARGE)).toEqual([]);
      // Small items take more memory than bytes, so this reply is short.
      const fields = ["HMGET", "h", ...times(10_000, "f")];
      const replies = await client.pipeline("MULTI", ...times(19, fields), "INCR n", "EXEC");
      const last = (replies.at(-1) as unknown[]).slice(-3);
      expect(last).toEqual([times(10_000, null), expect.stringMatching(/already have 16777216 bytes/), 1]);
    }));
});

describe("memory", () => {
  it("commands wait for a slow reader, who then gets all replies, also after QUIT", () =>
    withNode(async (c, closed) => {
      const [slow, other] = [await connect(c, "eu"), await connect(c, "eu")];
      await other.send(["SET", "k", LARGE]);
      slow.stream.pause(true);
      const replies = slow.pipeline(...times(70, "GET k"), "INCR n", "QUIT", "INCR n");
      await c.kernel.sleep(5_000);
      expect(await other.send("GET n")).toBeNull();
      slow.stream.pause(false);
      expect((await replies).map((reply) => reply === LARGE || reply)).toEqual([
        ...times(70, true),
        1,
        "+OK",
        "closed",
      ]);
      expect([await other.send("GET n"), closed]).toEqual(["1", []]);
    }));

  it("a client may send a large pipeline before it reads", () =>
    withNode(async (c) => {
      const client = await connect(c, "eu");
      client.stream.pause(true);
      const replies = client.pipeline(...times(24, ["ECHO", LARGE]));
      await c.until(() => client.stream.queuedBytes === 0, 60_000, "the node has accepted the pipeline");
      client.stream.pause(false);
      expect((await replies).filter((reply) => reply === LARGE)).toHaveLength(24);
    }));

  it("a client that never reads is closed at 64 MiB, and its other commands don't run", () =>
    withNode(async (c, closed) => {
      const [deaf, other] = [await connect(c, "eu"), await connect(c, "eu")];
      await other.send(["SET", "k", LARGE]);
      deaf.stream.pause(true);
      void deaf.pipeline(...times(79, "GET k"), "INCR n", ...times(18, ["ECHO", LARGE]));
      await c.until(() => closed.length > 0, 60_000, "the node closes the connection");
      await c.kernel.sleep(1_000);
      expect([await other.send("GET n"), closed]).toEqual([null, [expect.stringMatching(/at most 67108864 bytes/)]]);
    }));

  it("a read of more than 64 MiB is refused, and the commands around it run", () =>
    withNode(async (c) => {
      const client = await connect(c, "eu");
      await client.pipeline(["SET", "k", LARGE], ["SADD", "s", ...numbers(1_000).map((n) => n.padEnd(1_000))]);
      for (const [name, key] of [
        ["MGET", "k"],
        ["SUNION", "s"],
      ] as const) {
        const replies = await client.pipeline("EXISTS k", [name, ...times(10_000, key)], "STRLEN k");
        expect(replies).toEqual([1, expect.stringMatching(/^-ERR too-many-items: .* 67108864 bytes/), MIB]);
      }
    }));

  it("the reads of a client that has left load nothing more, but its writes run", () =>
    withNode(async (c) => {
      const [staying, leaving] = [await connect(c, "eu"), await connect(c, "eu")];
      const replica = c.replica("eu");
      const read = replica.read.bind(replica);
      const loads = vi.spyOn(replica, "read").mockImplementation((key) => c.kernel.sleep(100).then(() => read(key)));
      void leaving.pipeline(...times(1_000, "GET k"), "SET done yes");
      leaving.stream.close();
      await c.kernel.sleep(30_000);
      expect(loads.mock.calls.length).toBeLessThan(100);
      expect(await staying.send("GET done")).toBe("yes");
    }));

  /** How many records the node loads at once if five clients ask for these keys. */
  async function mostLoads(c: SimCluster, keys: readonly string[]): Promise<number> {
    const replica = c.replica("eu");
    const read = replica.read.bind(replica);
    let [loading, most] = [0, 0];
    replica.read = async (key) => {
      most = Math.max(most, ++loading);
      await c.kernel.sleep(100);
      loading -= 1;
      return read(key);
    };
    const clients = await Promise.all(times(5, "eu").map((node) => connect(c, node)));
    const replies = await Promise.all(clients.map((client) => client.send(["EXISTS", ...keys])));
    expect(replies).toEqual(times(5, expect.any(Number)));
    replica.read = read;
    return most;
  }

  it("a shard loads 32 records at once, however many clients ask", () =>
    withNode(async (c) => expect(await mostLoads(c, numbers(16))).toBe(32)));

  it("after a large record, a node loads only as many at once as fit at the largest size", () =>
    withNode(
      async (c) => {
        const client = await connect(c, "eu");
        await client.pipeline(["SET", "k", LARGE], ["EXISTS", ...numbers(1_000)]);
        expect(await mostLoads(c, numbers(16))).toBe(32);
        await client.send("EXISTS k");
        expect(await mostLoads(c, times(16, "k"))).toBe(4);
      },
      { rowBytes: 256 * MIB },
    ));

  it("reads that queue behind large ones are served or refused within seconds", () =>
    withNode(
      async (c) => {
        const clients = await Promise.all(times(200, "eu").map((node) => connect(c, node)));
        await clients[0]?.pipeline(["SET", "k", "v".repeat(MIB / 4)], "EXISTS k");
        const replica = c.replica("eu");
        const read = replica.read.bind(replica);
        replica.read = (key) => c.kernel.sleep(500).then(() => read(key));
        const startedMs = c.kernel.nowMs;
        const replies = await Promise.all(clients.map((client) => client.send("STRLEN k")));
        expect(new Set(replies)).toEqual(new Set([MIB / 4, expect.stringMatching(/^-UNAVAILABLE overloaded/)]));
        expect(c.kernel.nowMs - startedMs).toBeLessThan(10_000);
        expect(await clients[0]?.send("STRLEN k")).toBe(MIB / 4);
      },
      { rowBytes: 256 * MIB },
    ));
});

describe("in an account of 12 MiB", () => {
  const [VALUE, OVERLOADED] = ["v".repeat(MIB / 2), expect.stringMatching(/^-UNAVAILABLE overloaded/)];
  const connectAll = (c: SimCluster, count: number) => Promise.all(times(count, "eu").map((node) => connect(c, node)));

  interface Small {
    readonly closed: readonly string[];
    /** The most that Redis has taken so far. */
    peakBytes(): number;
    /** Takes the rest of the account. */
    fill(): MemoryClaim;
  }

  /** Other parts hold the rest. In the end, Redis must have returned all that it took. */
  function withSmallAccount(run: (c: SimCluster, small: Small) => Promise<void>): Promise<void> {
    return withNode(async (c, closed) => {
      const { account } = present(c.member("eu").node, "the node runs").env;
      account.claim("documents").resize(account.freeBytes("documents") - 8 * MIB);
      account.claim("background").resize(account.freeBytes("background") - 12 * MIB);
      const taken = (): number => 12 * MIB - account.freeBytes("requests");
      let [peakBytes, isOver] = [0, false];
      const watch = async (): Promise<void> => {
        for (; !isOver; await c.kernel.sleep(2)) peakBytes = Math.max(peakBytes, taken());
      };
      const fill = (): MemoryClaim => {
        const claim = account.claim("background");
        claim.resize(account.freeBytes("background"));
        return claim;
      };
      await Promise.all([watch(), run(c, { closed, peakBytes: () => peakBytes, fill }).finally(() => (isOver = true))]);
      await c.stop("eu");
      expect(account.usage().filter(({ part, bytes }) => /redis|requests/.test(part) && bytes !== 0)).toEqual([]);
    });
  }

  it("a message counts once for all subscribers, in both versions of RESP and for all patterns", () =>
    withSmallAccount(async (c, { closed, peakBytes }) => {
      const [publisher, subscribers] = [await connect(c, "eu"), await connectAll(c, 32)];
      for (const [at, client] of subscribers.entries())
        await client.pipeline(`HELLO ${2 + (at % 2)}`, at % 4 < 2 ? "SUBSCRIBE news" : `PSUBSCRIBE n[e${at}]ws`);
      expect(await publisher.send(["PUBLISH", "news", VALUE])).toBe(32);
      const hasIt = ({ pushed }: Conversation): boolean => (pushed.at(-1) as unknown[] | undefined)?.at(-1) === VALUE;
      await c.until(() => subscribers.every(hasIt), 5_000, "all have the message");
      expect([closed, peakBytes() < 3 * MIB]).toEqual([[], true]);
    }));

  it("a flood of messages waits for a subscriber that reads, and closes one that doesn't", () =>
    withSmallAccount(async (c, { closed, peakBytes }) => {
      const [publisher, reading, stalled] = [await connect(c, "eu"), await connect(c, "eu"), await connect(c, "eu")];
      for (const client of [reading, stalled]) await client.send("SUBSCRIBE news");
      stalled.stream.pause(true);
      const receivers = await publisher.pipeline(...times(32, ["PUBLISH", "news", VALUE]));
      await c.until(() => reading.pushed.length === 32, 5_000, "the reader has all messages");
      expect([receivers[0], receivers[31], closed]).toEqual([2, 1, [expect.stringMatching(/too slowly/)]]);
      expect(peakBytes()).toBeLessThanOrEqual(12 * MIB);
    }));

  it("large commands and replies of many clients take turns, and nobody is closed", () =>
    withSmallAccount(async (c, { closed, peakBytes }) => {
      const clients = await connectAll(c, 12);
      const send = (command: string[]) => Promise.all(clients.map((client) => client.send(command)));
      expect(await send(["SET", "k", VALUE])).toEqual(times(12, "+OK"));
      expect((await send(["MGET", "k", "k", "k", "k"])).flat().filter((value) => value === VALUE)).toHaveLength(48);
      const script = ["EVAL", "redis.call('incr', 'n') return redis.call('mget', 'k', 'k')", "0"];
      expect((await send(script)).flat().filter((value) => value === VALUE)).toHaveLength(24);
      expect([await send(["GET", "n"]), closed]).toEqual([times(12, "12"), []]);
      expect(peakBytes()).toBeLessThanOrEqual(13 * MIB);
    }));

  it("large commands leave room for their replies", () =>
    withSmallAccount(async (c) => {
      const clients = await connectAll(c, 12);
      await clients[0]?.send(["SET", "k", LARGE]);
      const script = [
        "EVAL",
        "redis.call('set', KEYS[1], ARGV[1]) return redis.call('get', 'k')",
        "2",
        "other",
        "k",
        VALUE,
      ];
      const replies = await Promise.all(clients.map((client) => client.send(script)));
      expect(replies.filter((reply) => reply !== LARGE)).toEqual([]);
    }));

  it("clients that stop reading or sending are closed when another needs their memory", () =>
    withSmallAccount(async (c, { closed }) => {
      const [client, deaf, mute] = [await connect(c, "eu"), await connect(c, "eu"), await connect(c, "eu")];
      await client.send(["SET", "k", VALUE]);
      deaf.stream.pause(true);
      void deaf.send(["MGET", ...times(8, "k")]);
      void mute.sendBytes(raw(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${MIB}\r\n`));
      await c.kernel.sleep(5_000);
      expect(closed).toEqual([]);
      expect(await client.send(["MGET", ...times(10, "k")])).toHaveLength(10);
      expect([closed.length, client.isClosed]).toEqual([2, false]);
    }));

  it("clients that leave small commands unfinished are closed while memory is short", () =>
    withSmallAccount(async (c, { closed, fill }) => {
      const [idle, ...stalled] = await connectAll(c, 301);
      for (const client of stalled) void client.sendBytes(raw(`*2\r\n$4\r\nECHO\r\n$12000\r\n${"x".repeat(11_999)}`));
      await c.kernel.sleep(5_000);
      expect(closed).toEqual([]);
      const others = fill();
      others.resize(others.bytes + MIB);
      await c.until(() => closed.length > 0, 5_000, "a stalled client is closed");
      expect(await idle?.send("PING")).toBe("+PONG");
      others.release();
    }));

  it("a client that takes all it gets isn't closed because a busy node sends little", () =>
    withSmallAccount(async (c, { closed, fill }) => {
      const client = await connect(c, "eu");
      await client.send(["SET", "k", VALUE]);
      let isTurnDue = true;
      using _pieces = vi.spyOn(ConnectionMemory.prototype, "pieceBytes", "get").mockImplementation(() => {
        if (!isTurnDue) return 0;
        isTurnDue = false;
        void c.kernel.sleep(200).then(() => (isTurnDue = true));
        return 2 ** 16;
      });
      const reply = client.send(["MGET", ...times(8, "k")]);
      await c.kernel.sleep(100);
      const others = fill();
      others.resize(others.bytes + MIB);
      expect([(await reply) === "closed", closed]).toEqual([false, []]);
      others.release();
    }));

  it("while others fill it, small commands work, and large ones are refused without a write", () =>
    withSmallAccount(async (c, { closed, fill }) => {
      const client = await connect(c, "eu");
      await client.send(["SET", "k", VALUE]);
      const others = fill();
      const commands: [command: string | string[], reply: unknown][] = [
        [["SET", "other", VALUE], OVERLOADED],
        ["GET k", OVERLOADED],
        ["STRLEN k", VALUE.length],
        ["GETDEL k", OVERLOADED],
        ["RENAME k other", OVERLOADED],
        ["MULTI", "+OK"],
        ["INCR n", "+QUEUED"],
        [["MSET", "a", VALUE, "b", "1"], OVERLOADED],
        ["EXEC", expect.stringMatching(/^-EXECABORT/)],
        ["EXISTS k other n a b", 1],
      ];
      expect(await client.pipeline(...commands.map(([command]) => command))).toEqual(
        commands.map(([, reply]) => reply),
      );
      others.release();
      expect([(await client.send("GETDEL k")) === VALUE, closed]).toEqual([true, []]);
    }));

  it("only so many large commands wait, and further ones are refused at once", () =>
    withSmallAccount(async (c, { fill }) => {
      using size = vi.spyOn(present(c.member("eu").node, "the node runs").env.account, "bytesMax", "get");
      const clients = await connectAll(c, 6);
      size.mockReturnValue(4 * ACCOUNT_BYTES_PER_WAITER);
      const replies: unknown[] = [];
      const sent = clients.map(async (client) => replies.push(await client.send(["SET", "k", "v".repeat(100_000)])));
      await c.kernel.sleep(1_000);
      expect(replies).toEqual(times(2, OVERLOADED));
      size.mockRestore();
      fill().release();
      await Promise.all(sent);
      expect(replies.slice(2)).toEqual(times(4, "+OK"));
    }));

  it("subscriptions that don't fit are refused", () =>
    withSmallAccount(async (c) => {
      const client = await connect(c, "eu");
      for (const part of numbers(3)) {
        void client.send(["SUBSCRIBE", ...numbers(10_000).map((n) => `${part}/${n}`)]);
        await c.kernel.sleep(100);
      }
      expect(await (await connect(c, "eu")).send("PUBSUB NUMSUB 0/0 2/0")).toEqual(["0/0", 1, "2/0", 0]);
      expect(client.isClosed).toBe(false);
    }));
});

it("a process that is larger than its plan refuses further connections", () =>
  withNode(
    async (c) => {
      await Promise.all(times(GRANTED_CONNECTIONS, "eu").map((node) => connect(c, node)));
      const overhead = present(c.member("eu").node, "the node runs").env.account.claim("overhead");
      overhead.resize(1);
      expect(await (await connect(c, "eu")).send("PING")).toBe("-ERR max number of clients reached");
      overhead.release();
      expect(await (await connect(c, "eu")).send("PING")).toBe("+PONG");
    },
    { connections: 1_000 },
  ));

it("a connection counts towards limits.connections until its last command has run", () =>
  withNode(
    async (c) => {
      const [staying, leaving] = [await connect(c, "eu"), await connect(c, "eu")];
      const greeting = async () => (await connect(c, "eu")).send("PING");
      expect(await greeting()).toBe("-ERR max number of clients reached");
      await staying.pipeline("SET 0 v", "SET 999 v");
      void leaving.pipeline(...times(500, ["INCR n", "GET n"]).flat(), ["DEL", ...numbers(1_000)]);
      leaving.stream.close();
      await c.kernel.sleep(10);
      expect(await greeting()).toBe("-ERR max number of clients reached");
      await c.kernel.sleep(30_000);
      expect(await staying.pipeline("GET n", "EXISTS 0 999")).toEqual(["500", 0]);
      expect(await greeting()).toBe("+PONG");
    },
    { connections: 2 },
  ));

it("large binary values travel to the holders of several shards and back", () =>
  withNode(
    async (c) => {
      await setHome(c, "eu", { buckets: ["redis"], regions: { eu: 1 }, shards: 2, together: ":" });
      const client = await connect(c, "us1");
      const entries = numbers(12).map((n) => [`one:${n}`, n.padEnd(MIB, "\0")]);
      expect(await client.send(["MSET", ...entries.flat()])).toBe("+OK");
      await client.pipeline(...numbers(6).map((n) => `SET ${n} ${n}`));
      const reads = numbers(6).flatMap((n) => [`GET one:${n}`, `GET ${n}`]);
      const replies = (await client.pipeline(...reads)).map((value) => [String(value)[0], String(value).length]);
      expect(replies.flat()).toEqual(numbers(6).flatMap((n) => [n, MIB, n, 1]));
    },
    {},
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));
