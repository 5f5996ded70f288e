import { afterAll, beforeAll, expect, it } from "vitest";
import { ANSWER_MS, until } from "./cluster.ts";
import { connectTo, startNode } from "./redis-parity/servers.ts";

// What the simulator can't show about the Redis port: the heap, the event loop, and sockets that are closed in one direction.

const LARGE = "v".repeat(2 ** 20);
const times = <T>(length: number, item: T): T[] => Array.from({ length }, () => item);
const membersFrom = (first: number): string[] => Array.from({ length: 10_000 }, (_, n) => `member-${first + n}`);

let node: Awaited<ReturnType<typeof startNode>>;

beforeAll(async () => {
  node = await startNode({ NODE_OPTIONS: "--max-old-space-size=192" });
  const client = await connectTo(node.port);
  const sets = [0, 10_000].map((first) => ["SADD", "set", ...membersFrom(first)]);
  const long = ["SADD", "long", ...Array.from({ length: 1_000 }, (_, n) => `${n}`.padEnd(1_000))];
  const replies = await client.pipeline(["SET", "k", LARGE], ["HSET", "hash", "f", LARGE], long, ...sets);
  expect(replies).toEqual(["+OK", 1, 1_000, 10_000, 10_000]);
});
afterAll(() => node?.cluster.stopAll());

it("a client that ends its side of the connection gets all replies", async () => {
  const client = await connectTo(node.port);
  const replies = client.pipeline("INCR n", "GET n", ...times(20, "GET k"), "INCR n");
  const last = client.sendBytes(Buffer.from("*2\r\n$3\r\nDEL\r\n$1\r\nn"));
  await new Promise<void>((resolve) => client.socket.end(resolve));
  expect((await replies).map((reply) => reply === LARGE || reply)).toEqual([1, "1", ...times(20, true), 2]);
  expect([await last, await (await connectTo(node.port)).send("GET n")]).toEqual(["closed", "2"]);
});

it("a pipeline of slow reads lets other clients have their turn", async () => {
  const [busy, other] = [await connectTo(node.port), await connectTo(node.port)];
  // Long enough for the other client's commit, and short enough for one read of the socket.
  const [first, rest] = [busy.send("SCARD set"), busy.pipeline(...times(2_000, "SCARD set"), "GET turn")];
  expect(await first).toBe(20_000);
  await other.send("SET turn taken");
  expect((await rest).at(-1)).toBe("taken");
});

it("a node with a small heap survives many clients that ask for much and never read", async () => {
  const greedy = [
    times(2_000, ["GET", "k"]),
    [["MGET", ...times(10_000, "k")]],
    times(20, ["HMGET", "hash", ...times(15, "f")]),
    [["HMGET", "hash", ...times(10_000, "f")]],
    [["SUNION", ...times(10_000, "long")]],
    [["MULTI"], ...times(256, ["GET", "k"]), ["EXEC"]],
    [["MULTI"], ...times(20, ["SET", "never", LARGE])],
  ];
  const clients = await Promise.all(
    times(4, greedy)
      .flat()
      .map(async (commands) => {
        const client = await connectTo(node.port);
        client.socket.pause();
        void client.pipeline(...commands);
        return client;
      }),
  );
  const evictions = (): number => node.cluster.log("eu").split("redis.closed").length - 1;
  const isAlive = (): void =>
    expect(node.cluster.node("eu").process, node.cluster.log("eu").slice(-2_000)).not.toBeNull();
  // The 12 replies and transactions of 15 MiB don't fit together.
  await until("several clients are closed", async () => evictions() >= 4, 3 * ANSWER_MS, isAlive);
  expect(await (await connectTo(node.port)).pipeline("SET after all", "STRLEN k")).toEqual(["+OK", LARGE.length]);
  for (const { socket } of clients) socket.destroy();
  expect(node.cluster.log("eu")).toMatch(/reads or sends too slowly/);
});
