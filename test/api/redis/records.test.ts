import { beforeAll, expect, it } from "vitest";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import { expectReplies } from "./script.ts";

// Redis clients and HTTP clients share their records.

beforeAll(() => engineOf("yjs"));

const WRITES = "SET text ada; SET n 5; INCRBY n 2; INCR hits; HSET h age 5 name ada; HINCRBY h age 1; SADD s a 5".split(
  "; ",
);
const VALUES = {
  h: { "$count:age": 1, age: "5", name: "ada" },
  hits: 1,
  n: { $count: 2, $value: "5" },
  s: ["5", "a"],
  text: "ada",
};

it("what Redis clients write is read over HTTP, appears in the change feed, and survives an export", () =>
  withRedis(
    async (c) => {
      const [client, http] = [await connect(c, "eu"), clientAt(c, "eu")];
      await client.pipeline(...WRITES, "EXPIRE n 900");
      for (const [key, value] of Object.entries(VALUES))
        expect((await http(`GET /v1/kv/redis/${key}`)).text).toBe(key === "text" ? value : JSON.stringify(value));
      const headers = { accept: "application/x-ndjson" };
      const reader = (
        await c.request("eu", { method: "GET", path: "/v1/changes?bucket=redis", headers })
      ).body?.getReader();
      const readUntil = async (wanted: string): Promise<string> => {
        let text = "";
        while (!text.includes(wanted)) text += Buffer.from((await reader?.read())?.value ?? wanted).toString();
        return text;
      };
      const events = (await readUntil('"kind":"token"'))
        .trim()
        .split("\n")
        .map((line) => JSON.parse(line));
      const records = events.flatMap(({ kind, data }) => (kind === "record" ? [[data.key, data.value]] : []));
      expect(Object.fromEntries(records)).toMatchObject({
        ...VALUES,
        h: { age: { value: "5" }, "$count:age": { value: 1 } },
        n: { $value: { value: "5" }, $count: { value: 2 } },
      });
      await client.send("DEL text");
      expect(await readUntil('"kind":"deleted"')).toContain('"key":"text"');
      await reader?.cancel();

      const exported = (await http("GET /v1/export?bucket=redis")).text;
      await http("POST /v1/import", exported.replaceAll('"bucket":"redis"', '"bucket":"redis-db1"'));
      await expectReplies(client, [
        ["SELECT 1; INCR n", 8],
        ["TTL n", 900],
        ["INCR hits", 2],
        ["HINCRBY h age 1", 7],
        ["HGETALL h", ["age", "7", "name", "ada"]],
        ["SMEMBERS s", ["5", "a"]],
      ]);
    },
    {},
    ONE_NODE,
  ));

it("what HTTP clients write is read and changed by Redis clients", () =>
  withRedis(
    async (c) => {
      const [client, http] = [await connect(c, "eu"), clientAt(c, "eu")];
      const ops = (key: string, ...list: object[]) => http(`POST /v1/ops/redis/${key}`, { ops: list });
      const update = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
      const increment = { op: "increment", by: 10 };
      await http("PUT /v1/kv/redis/json", { a: 1 });
      await http("PUT /v1/kv/redis/number", 5);
      await ops("hits", increment);
      await ops("set", { op: "add", elements: [5, "5", true, "a"] });
      await ops("flag", { op: "enable" });
      await ops(
        "map",
        update("name", { op: "assign", value: "ada" }),
        update("n", increment),
        update("inner", update("x", increment)),
      );
      await http("PUT /v1/files/redis/person?field=photo", "bytes", { "content-type": "image/jpeg" });
      await http("PUT /v1/documents/redis/page", "Agenda", { "content-type": "text/plain" });
      await client.pipeline("SET two 5", "INCR two");
      expect((await ops("two", increment)).json.type).toBe("wrong-type");
      await ops("two", update("$count", increment));
      await expectReplies(client, [
        ["GET json", '{"a":1}'],
        ["INCR number", 6],
        ["INCR hits", 11],
        ["GET two", "16"],
        ["GET flag", "true"],
        ["SMEMBERS set", ["5", "a", "true"]],
        ["SREM set 5 true", 2],
        ["HGETALL map", ["inner", '{"x":10}', "n", "10", "name", "ada"]],
        ["HINCRBY map n 1", 11],
        ["HSET map inner flat; HGET map inner", "flat"],
        ["HGET person photo", /"size":5/],
        ["HSET person name ada; EXPIRE person 900", 1],
        ["TYPE page", "+document"],
        ["GET page", /^-WRONGTYPE/],
        ["DEL page", 1],
      ]);
      const texts = ["kv/redis/hits", "kv/redis/set", "kv/redis/map", "files/redis/person?field=photo"].map(
        async (path) => (await http(`GET /v1/${path}`)).text,
      );
      expect(await Promise.all(texts)).toEqual(["11", '["a"]', '{"inner":"flat","n":11,"name":"ada"}', "bytes"]);
    },
    {},
    ONE_NODE,
  ));
