import { expect, it } from "vitest";
import { errorReply } from "../../../src/api/redis/refusals.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { type Ask, clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import type { Conversation } from "./resp.ts";
import { expectReplies } from "./script.ts";

// The settings of a bucket, and the state of a node, apply on the Redis port as they do over HTTP.

function atEu(run: (client: Conversation, http: Ask, c: SimCluster) => Promise<void>, options = {}): Promise<void> {
  return withRedis(async (c) => run(await connect(c, "eu"), clientAt(c, "eu"), c), {}, options);
}

it("schemas, types, default TTLs and quotas apply", () =>
  atEu(async (client, http, c) => {
    await http("PUT /v1/schemas/redis?prefix=user:", { type: "object", required: ["name"] });
    await http("PUT /v1/schemas/redis?prefix=hits:", { type: "integer", maximum: 2 });
    await http("PUT /v1/buckets/redis-db1", { type: "counter" });
    await http("PUT /v1/buckets/redis-db2", { ttl: "1h" });
    await expectReplies(client, [
      ["HSET user:1 age 5", /^-ERR invalid.*name/],
      ["HSET user:1 name ada; HDEL user:1 name other; HSET user:1 name ada age 5; HDEL user:1 name", /^-ERR invalid/],
      ['SET user:2 {"name":"bob"}', /^-ERR invalid/],
      ["INCR hits:1; INCR hits:1; INCR hits:1", /^-ERR invalid/],
      ["MULTI; SET other 1; INCR hits:1; EXEC", /^-ERR invalid/],
      ["MGET other hits:1", [null, "2"]],
      ["SELECT 1; INCR n", 1],
      ["SET n 0", /^-ERR bucket-type/],
      ["SELECT 2; SET a text; TTL a", 3_600],
      ["INCR b; TTL b", 3_600],
      ["SET a 5 EX 9; INCR a; TTL a", 9],
      ["SET a 6; TTL a", 3_600],
      ["PERSIST a; INCR a; SET a text KEEPTTL; TTL a", -1],
      ["SET a again; TTL a", 3_600],
    ]);
    await http("PUT /v1/buckets/redis-db2", { quota: "1B" });
    await c.kernel.sleep(15_000);
    await expectReplies(client, [
      ["SET c v", /^-OOM quota-exceeded/],
      ["EXPIRE a 5", 1],
      ["DEL a c", 1],
    ]);
  }, ONE_NODE));

it("a full disk refuses writes and serves reads, and an encrypted bucket is served", () =>
  atEu(async (client, http, c) => {
    expect((await http("PUT /v1/buckets/redis/key")).status).toBeLessThan(300);
    await client.pipeline("SET n 5", "INCR n");
    const { disk } = c.member("eu").node ?? expect.unreachable();
    disk.isFull = true;
    await expectReplies(client, [
      ["INCR n", /^-OOM disk-full/],
      ["MULTI; INCR n; EXEC", /^-OOM disk-full/],
      ["GET n", "6"],
    ]);
    disk.isFull = false;
    await c.kernel.sleep(2_000);
    expect(await client.send("INCR n")).toBe(7);
  }, ONE_NODE));

it("a failed disk doesn't promise that nothing was written", () => {
  const { error } = errorReply(new Unavailable("storage-failed", "not committed"), { log: undefined as never });
  expect(error).toMatch(/^ERR storage-failed/);
});

it("a missed consistency level is an error that says whether the write is stored, and counts in the metrics", () =>
  atEu(async (client, http, c) => {
    await http("PUT /v1/policies/redis", { show: "lww", w: "quorum" });
    await http("PUT /v1/policies/redis-db1", { show: "lww", r: "quorum" });
    await client.pipeline("SET text a", "SELECT 1", "SET k v", "SELECT 0");
    await c.converged();
    c.cutRegion("eu");
    const stored = /^-ERR level-not-met: the write is on disk at eu.*not undone/;
    const unread = /^-ERR level-not-met: r=quorum/;
    await expectReplies(client, [
      ["INCR n", stored],
      ["MULTI; INCR n; GET n; SADD n x; EXEC", [expect.stringMatching(stored), "2", expect.stringMatching(/^-WRONG/)]],
      ["MULTI; GET n; EXEC", ["2"]],
      ["FLUSHDB", /^-ERR/],
      ["SELECT 1; SET other v", "+OK"],
      ...["GET k", "GETEX k EX 5", "GETSET k w", "MULTI; DEL k; GET k; EXEC", "KEYS *"].map(
        (commands) => [commands, unread] as const,
      ),
    ]);
    const { text } = await http("GET /metrics");
    expect(text).toMatch(/route="redis",method="POST",status="504"/);
    expect(text).toMatch(/route="redis",method="GET",status="200"/);
    c.heal();
    await c.converged();
    expect(await client.pipeline("GET k", "TTL k")).toEqual(["v", -1]);
  }));

it("the bucket's policy chooses among concurrent SETs", () =>
  atEu(async (eu, http, c) => {
    await http("PUT /v1/policies/redis", { show: "lww", settle: true });
    const us = await connect(c, "us");
    c.cutRegion("us");
    await eu.pipeline("SET text early", "SET n 5", "INCR n", "SET mixed early");
    await c.kernel.sleep(1_000);
    await us.pipeline("SET text late", "SET n 10", "SET mixed 7");
    c.heal();
    await c.kernel.sleep(30_000);
    expect(await eu.send("MGET text n mixed")).toEqual(["late", "11", "7"]);
    // A number and a text have different types, and a policy doesn't resolve that.
    expect((await http("GET /v1/conflicts")).json.conflicts).toMatchObject([{ key: "mixed" }]);
  }));

it("DECR respects the bounds of a counter in every region, and a hold keeps its TTL", () =>
  atEu(async (eu, http, c) => {
    const bound = { op: "bound", value: 10, min: 0 };
    await http("POST /v1/ops/redis/stock?w=all", { ops: [bound] });
    await http("POST /v1/ops/redis/item?w=all", { ops: [{ op: "update", field: "left", ops: [bound] }] });
    const take = { op: "take", counter: { bucket: "redis", key: "stock" }, by: 1 };
    expect((await http("POST /v1/holds/redis/cart?ttl=1h&w=all", take)).status).toBeLessThan(300);
    await expectReplies(await connect(c, "us"), [
      ["DECRBY stock 8", 1],
      ["DECRBY stock 2", /^-ERR out-of-bounds/],
      ["MULTI; INCR sold; DECR stock; EXEC", [1, 0]],
      ["MULTI; INCR sold; DECR stock; EXEC", /^-ERR out-of-bounds/],
      ["HINCRBY item left -9", 1],
      ["HINCRBY item left -2", /^-ERR out-of-bounds/],
      ["MGET stock sold", ["0", "1"]],
    ]);
    await expectReplies(
      eu,
      ["PERSIST cart", "EXPIRE cart 9000", "DEL cart", "SET cart x"].map((command) => [command, /^-ERR holds-places/]),
    );
  }));

it("with a majority, SET NX says when it can't tell whether its value stays", () =>
  withRedis(
    async (c) => {
      const [eu, us] = [await connect(c, "eu"), await connect(c, "us")];
      const unsubscribe = c.replica("us").subscribe(({ kind }) => kind === "committed" && c.cutRegion("eu"));
      expect(await eu.send("SET lock eu NX")).toMatch(/^-ERR outcome-unknown/);
      unsubscribe();
      expect(await us.pipeline("GET lock", "SET lock us NX")).toEqual(["eu", null]);
      c.heal();
      await c.converged();
      expect(await us.send("SET lock us NX")).toBe("+OK");
    },
    { "redis.set_nx": "majority" },
  ));

it("FLUSHDB doesn't wait for a node that is down", () =>
  atEu(async (client, _, c) => {
    await client.send("SET k v");
    c.crash("ap");
    expect(await client.pipeline("FLUSHDB", "GET k")).toEqual(["+OK", null]);
  }));
