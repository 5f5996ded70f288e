import { expect, it } from "vitest";
import { mustSuitFollower } from "../../../src/runtime/config/config.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { newestState, nodesIn, setHome } from "../../sim/homes.ts";
import { connect, withRedis } from "./cluster.ts";
import { expectReplies } from "./script.ts";

const EU = { buckets: ["redis"], regions: { eu: 2 }, shards: 1 };

it("holders need no port, and a command goes on to the next one, or says that none is left", () => {
  const config = (base: Config, name: string): Config =>
    name === "us1" ? { ...base, settings: settingsOf({ "redis.bind": `${base.client.bind.host}:6379` }) } : base;
  return withRedis(
    async (c) => {
      await setHome(c, "eu", { ...EU, buckets: ["redis-db1"] });
      await setHome(c, "us", { buckets: ["redis-db2"], regions: { us: 1 }, shards: 2 });
      const client = await connect(c, "us1");
      await client.pipeline("SET a 1", "SELECT 2", "SET a 1", "SET b 1", "SELECT 1", "INCR n");
      await c.kernel.sleep(1_000);
      c.crash("eu1");
      await c.kernel.sleep(1_000);
      expect(await client.send("INCR n")).toBe(2);
      c.crash("eu2");
      await c.kernel.sleep(1_000);
      await expectReplies(client, [
        ...["INCR n", "GET n", "MULTI; INCR n; EXEC", "SCAN 0", "DBSIZE", "FLUSHDB"].map(
          (commands) => [commands, /^-UNAVAILABLE /] as const,
        ),
        ["SELECT 0; DBSIZE", 1],
        ["SELECT 2; DBSIZE", 2],
        ["FLUSHDB; DBSIZE", 0],
      ]);
    },
    {},
    { nodes: nodesIn({ eu: 2, us: 1 }), config },
  );
});

it("a home that refuses other regions is served only inside, and hides no other database", () =>
  withRedis(
    async (c) => {
      await setHome(c, "eu", { ...EU, buckets: ["redis-db1"], regions: { eu: 1 }, outside: "refuse" });
      expect(await (await connect(c, "eu1")).pipeline("SELECT 1", "SET k v")).toEqual(["+OK", "+OK"]);
      await expectReplies(await connect(c, "us1"), [
        ["SET k v; DBSIZE", 1],
        ...["GET k", "SET k w", "MULTI; GET k; EXEC", "KEYS *", "DBSIZE"].map(
          (commands) => [`SELECT 1; ${commands}`, /^-ERR lives-elsewhere/] as const,
        ),
      ]);
    },
    {},
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));

it("pipelines stay exact while their home is resharded", () =>
  withRedis(
    async (c) => {
      await setHome(c, "eu", EU);
      const client = await connect(c, "us1");
      await client.pipeline("SET a 0", "HSET b n 0");
      expect((await clientAt(c, "eu1")("PUT /cluster/homes/eu", { shards: 4 })).status).toBe(200);
      let count = 0;
      for (; count === 0 || newestState(c).sharding?.resharding; await c.kernel.sleep(20)) {
        count += 1;
        const replies = await client.pipeline("INCR a", "DEL absent", "HINCRBY b n 1", "EXPIRE a 900", "INCR c");
        expect(replies).toEqual([count, 0, count, 1, count]);
      }
      expect(await client.pipeline("MGET a c", "DBSIZE")).toEqual([[`${count}`, `${count}`], 3]);
    },
    {},
    { nodes: nodesIn({ eu: 2, us: 1 }) },
  ));

it("a follower refuses the setting", () =>
  expect(() => mustSuitFollower(settingsOf({ "redis.bind": "127.0.0.1:6379" }))).toThrow(/redis.bind is set/));
