import { expect, it } from "vitest";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import { encodeCommand } from "./resp.ts";
import { expectReplies } from "./script.ts";

const TRANSACTION = ["MULTI", "INCR t:done", "EXEC"];
const HOME = { buckets: ["redis"], regions: { eu: 2 }, shards: 1 };

/** The commands before WATCH, those of another client after it, and whether the transaction runs. */
const CASES: [before: string, between: string, isCommitted: boolean][] = [
  ["SET t:k v", "GET t:k; SET t:other v; SET t:k w NX; PERSIST t:k; SADD t:k m", true],
  ["DEL t:k", "DEL t:k; EXPIRE t:k 5; FLUSHDB", true],
  ["SET t:k v", "SELECT 1; SET t:k w; SELECT 0", true],
  ["SET t:k v", "SET t:k v", false],
  ["SET t:k 5", "INCR t:k; DECR t:k", false],
  ["SET t:k v", "EXPIRE t:k 900", false],
  ["SET t:k v", "DEL t:k", false],
  ["SET t:k v", "FLUSHDB", false],
  ["SET t:k v", "RENAME t:k t:other", false],
  ["DEL t:k", "SADD t:k m", false],
  ["DEL t:k", "SET t:k v; DEL t:k", false],
  ["DEL t:k", "MULTI; SET t:k v; DEL t:k; EXEC", false],
  ["DEL t:k", "SET t:k v PX 1", false],
  ["SET t:k v PX 1500", "PING", false],
  ["SET t:k v PX 1", "PING", true],
];

it.each([
  ["at the same node", "us1", false],
  ["in another region", "eu2", false],
  ["in a home", "eu2", true],
])("EXEC fails exactly if a client %s has changed a watched key", (_, node, hasHome) =>
  withRedis(
    async (c) => {
      if (hasHome) await setHome(c, "eu", HOME);
      const [watcher, other] = [await connect(c, "us1"), await connect(c, node)];
      const results: typeof CASES = [];
      for (const [before, between] of CASES) {
        await watcher.send(before);
        await c.kernel.sleep(500);
        expect(await watcher.send("WATCH t:k")).toBe("+OK");
        await other.pipeline(...between.split("; "));
        await c.kernel.sleep(1_500);
        const done = await watcher.send("GET t:done");
        const reply = (await watcher.pipeline(...TRANSACTION)).at(-1);
        expect(reply).toEqual(done === (await watcher.send("GET t:done")) ? null : [Number(done) + 1]);
        results.push([before, between, reply !== null]);
      }
      expect(results).toEqual(CASES);
    },
    {},
    { nodes: nodesIn({ eu: 2, us: 1 }) },
  ),
);

async function incrementsWithWatch(c: SimCluster): Promise<void> {
  const increment = async (): Promise<void> => {
    const client = await connect(c, "us1");
    for (let done = 0; done < 3;) {
      const [, value] = await client.pipeline("WATCH n", "GET n");
      if ((await client.pipeline("MULTI", `SET n ${Number(value) + 1}`, "EXEC")).at(-1)) done += 1;
    }
  };
  await Promise.all(Array.from({ length: 8 }, increment));
  await c.kernel.sleep(1_000);
  expect(await (await connect(c, "us1")).send("GET n")).toBe("24");
}

it("concurrent read-modify-write transactions lose no update", () =>
  withRedis(incrementsWithWatch, {}, { nodes: nodesIn({ us: 1 }) }));

it("they lose none in a home that balances its reads, and a watch doesn't outlive its holder", () =>
  withRedis(
    async (c) => {
      await setHome(c, "eu", { ...HOME, regions: { eu: 1, ap: 1 } });
      expect((await clientAt(c, "us1")("PUT /cluster/routing", { reads: "by-load" })).status).toBe(200);
      await incrementsWithWatch(c);
      const client = await connect(c, "us1");
      await client.send("WATCH absent");
      for (const holder of ["eu1", "ap1"]) c.crash(holder);
      await c.startAll();
      await c.converged();
      await c.kernel.sleep(10_000);
      expect((await client.pipeline(...TRANSACTION)).at(-1)).toBe(null);
    },
    {},
    { nodes: nodesIn({ eu: 1, ap: 1, us: 1 }) },
  ));

it("the resolution of a conflict by a policy is no change", () =>
  withRedis(async (c) => {
    const [eu, us, http] = [await connect(c, "eu"), await connect(c, "us"), clientAt(c, "eu")];
    await Promise.all([eu.send("SET k a"), us.send("SET k b")]);
    await c.converged();
    await eu.send("WATCH k");
    expect((await http("GET /v1/conflicts")).json.conflicts).toHaveLength(1);
    await http("PUT /v1/policies/redis", { show: "lww", settle: true });
    await c.kernel.sleep(30_000);
    expect((await http("GET /v1/conflicts")).json.conflicts).toEqual([]);
    expect((await eu.pipeline(...TRANSACTION)).at(-1)).toEqual([1]);
  }));

it("a watch covers other databases, ends with its transaction, and has a limit", () =>
  withRedis(
    async (c) => {
      const client = await connect(c, "eu");
      const watch = (from: number, length: number): string =>
        `WATCH ${Array.from({ length }, (_, n) => from + n).join(" ")}`;
      await expectReplies(client, [
        ["WATCH k; SET k v; SELECT 1; MULTI; SET k w; EXEC", null],
        ["WATCH k; SELECT 0; SET k w; MULTI; GET k; PING; UNWATCH; EXEC", ["w", "+PONG", "+OK"]],
        ["WATCH k; SET k v; WATCH k; MULTI; EXEC", null],
        ["MULTI; EXEC", []],
        ...["UNWATCH", "RESET", "MULTI; DISCARD"].map((end) => [`WATCH k; SET k v; ${end}; MULTI; EXEC`, []] as const),
        ["WATCH k; MULTI; INCR k; SET a 1; EXEC", [expect.stringMatching(/^-ERR value is not/), "+OK"]],
        ["WATCH k; MULTI; SET a 2; SET b 1 EX 999999999; EXEC", /^-ERR bad-ttl/],
        ["GET a", "1"],
        [`${watch(0, 1_000)}; WATCH 0; MULTI; EXEC`, []],
        [`${watch(0, 1_000)}; ${watch(1_000, 1)}`, /watches at most 1000 keys/],
        ["MULTI; EXEC", /^-EXECABORT .*WATCH/],
      ]);
      // Clients of RESP 2 tell this null from that of a string.
      await client.pipeline("WATCH k", "SET k v", "MULTI");
      let received = "";
      client.onData = (bytes) => {
        received += Buffer.from(bytes).toString();
      };
      client.stream.write(encodeCommand(["EXEC"]));
      await c.kernel.sleep(100);
      expect(received).toBe("*-1\r\n");
    },
    {},
    ONE_NODE,
  ));
