import { describe, expect, it } from "vitest";
import { shardsOfBucket } from "../../../src/cluster/placement/shard-map.ts";
import { holdersNow, newestState, setHome, settled } from "../../sim/homes.ts";
import { clientAt, holdersOfKey, keysIn, numbered, OUTSIDE, pagesOf, puts, withHome } from "./records-kit.ts";

const KEYS = numbered(80);

describe("a listing of a bucket in a home", () => {
  it("goes on with its cursor at any node, also after a holder has died", () =>
    withHome(1, {}, async (c) => {
      const clients = c.names.map((node) => clientAt(c, node));
      const outside = clientAt(c, OUTSIDE);
      await outside("POST /v1/batch?w=all", { items: puts("homed", KEYS) });
      expect(keysIn(...(await pagesOf(clients, "/v1/kv/homed?limit=9")))).toEqual(KEYS);
      c.crash("eu1", "machine");
      expect(keysIn(...(await pagesOf([outside], "/v1/kv/homed?limit=30")))).toEqual(KEYS);
    }));

  it("is whole or names the missing shards, and with ?partial has the keys of the others", () =>
    withHome(2, { regions: { eu: 1 }, together: "/" }, async (c) => {
      const ask = clientAt(c, OUTSIDE);
      const left = KEYS.filter((key) => !holdersOfKey(c, key).includes("eu2"));
      await ask("POST /v1/batch", { items: [...puts("homed", KEYS), ...puts("loose", ["k"])] });
      const shards = shardsOfBucket(newestState(c), "homed");
      const missing = shards.filter((shard) => holdersNow(c, shard).holds.includes("eu2")).map(({ name }) => name);
      c.crash("eu2", "machine");
      expect(await ask("GET /v1/kv/homed")).toMatchObject({ status: 503, json: { type: "no-holder", missing } });
      const partial = await ask("GET /v1/kv/homed?partial");
      expect([keysIn(partial), partial.json.missing]).toEqual([left, missing]);
      // All keys with such a prefix are in one shard.
      expect((await ask(`GET /v1/kv/homed?prefix=${left[0]}/`)).status).toBe(200);
      const buckets = [
        { bucket: "homed", records: left.length },
        { bucket: "loose", records: 1 },
      ];
      expect((await ask("GET /v1/kv")).json).toEqual({ buckets, missing });
    }));

  it("waits in each shard for what its session has written, and for its level", () =>
    withHome(3, {}, async (c) => {
      c.kernel.cut("eu1", "eu2");
      const wrote = await clientAt(c, "eu1")("POST /v1/batch", { items: puts("homed", KEYS.slice(0, 6)) });
      const session = { "starling-session": wrote.headers.get("starling-session") ?? "" };
      const ask = clientAt(c, "eu2");
      expect((await ask("GET /v1/kv/homed?r=session", undefined, session)).json.type).toBe("session-not-met");
      expect((await ask("GET /v1/kv/homed?r=all")).json.type).toBe("level-not-met");
      const one = await clientAt(c, "eu1")("PUT /v1/kv/homed/k0003", 1);
      const gets = { items: KEYS.map((key) => ({ action: "get", bucket: "homed", key })) };
      const ofOne = { "starling-session": one.headers.get("starling-session") ?? "" };
      expect((await ask("POST /v1/batch?r=session", gets, ofOne)).json.type).toBe("session-not-met");
      const read = await clientAt(c, "eu1")("GET /v1/kv/homed");
      const ofRead = { "starling-session": read.headers.get("starling-session") ?? "" };
      expect((await ask("GET /v1/kv/homed/k0003?r=session", undefined, ofRead)).status).toBe(504);
      c.heal();
      const later = await ask("GET /v1/kv/homed?r=session&timeoutMs=20000", undefined, session);
      expect(keysIn(later)).toEqual(KEYS.slice(0, 6));
    }));
});

describe("the list of buckets", () => {
  it("sums the shards at any node, and outside leaves out a home that refuses", () =>
    withHome(4, {}, async (c) => {
      const items = [...puts("homed", KEYS), ...puts("homed2", ["k"]), ...puts("a", ["k", "l"])];
      await clientAt(c, OUTSIDE)("POST /v1/batch", { items });
      await settled(c);
      await c.converged();
      const buckets = Object.entries({ a: 2, homed: 80, homed2: 1 }).map(([bucket, records]) => ({ bucket, records }));
      for (const node of c.names) expect((await clientAt(c, node)("GET /v1/kv")).json).toEqual({ buckets });
      await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all" }, shards: 4, outside: "refuse" });
      const outside = clientAt(c, OUTSIDE);
      expect((await outside("GET /v1/kv")).json).toEqual({ buckets: buckets.slice(0, 1), leftOut: ["eu"] });
      expect((await outside("GET /v1/kv/homed?partial")).status).toBe(421);
    }));
});
