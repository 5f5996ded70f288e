import { afterAll, afterEach, expect, it, vi } from "vitest";
import type { ProgramCommand } from "../../../src/api/redis/programs/command.ts";
import { PROGRAM_COMMANDS } from "../../../src/api/redis/programs/table.ts";
import { ReplyError } from "../../../src/api/redis/replies.ts";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { FoldSchedule } from "../../../src/replica/gc/fold-schedule.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import { expectReplies } from "./script.ts";

// Commands that run as programs: RENAME, and a stand-in for a script that needs no interpreter.

// Virtual time doesn't wait for files.
await engineOf("yjs");

let runs = 0;
/** `STEPS INCR,a GET,a` calls these commands without declaring their keys. `FAIL` throws, and `$` is the last reply. */
const STEPS: ProgramCommand = {
  arity: -2,
  isWrite: true,
  isCallable: false,
  keysIn: () => [],
  run(args, { call }) {
    runs += 1;
    let last = "";
    return args.map((step) => {
      if (step === "FAIL") throw new ReplyError("ERR stopped");
      const reply = call(step.replace("$", last).split(","));
      last = typeof reply === "string" ? reply : "none";
      return reply;
    });
  },
};
const table = PROGRAM_COMMANDS as Map<string, ProgramCommand>;
table.set("steps", STEPS);
afterAll(() => void table.delete("steps"));
afterEach(() => void vi.restoreAllMocks());

const error = (pattern: RegExp): unknown => expect.stringMatching(pattern);
const times = (length: number, wordOf: (n: number) => string): string =>
  Array.from({ length }, (_, n) => wordOf(n)).join(" ");

it("each call of a program is checked by itself, and a program that fails writes nothing", () =>
  withRedis(
    async (c) => {
      const [client, http] = [await connect(c, "eu"), clientAt(c, "eu")];
      expect((await http("PUT /v1/buckets/redis/key")).status).toBeLessThan(300);
      await http("PUT /v1/schemas/redis?prefix=hits:", { type: "integer", maximum: 1 });
      await client.send(["SET", "large", "v".repeat(2 ** 20)]);
      const chain = times(9, (n) => `k${n} k${n + 1}`);
      await expectReplies(client, [
        ["STEPS INCR,hits:1 INCR,hits:1 GET,hits:1", [1, error(/^-ERR invalid/), "1"]],
        ["STEPS MSET,a,1,hits:2,text EXISTS,a", [error(/^-ERR invalid/), 0]],
        ["STEPS SET,a,text RENAME,a,hits:2 GET,a DEL,a", ["+OK", error(/^-ERR invalid/), "text", 1]],
        [`STEPS SET,a,${"v".repeat(2 ** 20 + 1)} SELECT,1`, [error(/value-too-large/), error(/not allowed/)]],
        ["STEPS SET,a,1 FAIL", "-ERR stopped"],
        ["MULTI; INCR a; STEPS INCR,a FAIL; INCR a; EXEC", [1, "-ERR stopped", 2]],
        [`STEPS ${times(257, () => "INCR,a")}`, /^-ERR too-many-items: .* at most 256/],
        [`STEPS ${times(256, () => "INCR,a")}; GET a`, "258"],
        [`MULTI; ${times(20, () => "RENAME large moved; RENAME moved large;")} EXEC`, /^-ERR too-many-items: .*bytes/],
        [`STEPS MGET,${times(20, () => "large").replaceAll(" ", ",")}`, [error(/already have 16777216 bytes/)]],
        [`MSET ${chain}; STEPS GET,k0 ${times(8, () => "GET,$")}`, expect.arrayContaining(["k9"])],
      ]);
      runs = 0;
      await client.send(`STEPS ${times(100, (n) => `INCR,n${n}`)}`);
      expect(runs).toBe(2);
    },
    {},
    ONE_NODE,
  ));

it("a program fetches shares of a bounded counter, begins a new run for an increment, and awaits its level", () =>
  withRedis(async (c) => {
    const [eu, us, http] = [await connect(c, "eu"), await connect(c, "us"), clientAt(c, "eu")];
    await http("POST /v1/ops/redis/stock", { ops: [{ op: "bound", value: 90, min: 0 }] });
    await c.kernel.sleep(5_000);
    expect(await us.send("STEPS INCR,orders DECRBY,stock,89 DECRBY,stock,2")).toEqual([1, 1, error(/out-of-bounds/)]);

    const actor = c.replica("eu").actor();
    vi.spyOn(FoldSchedule.prototype, "hasEnded").mockImplementation((run) => run === actor);
    expect(await eu.send("STEPS SET,a,x INCR,b SET,c,y")).toEqual(["+OK", 1, "+OK"]);
    expect(c.replica("eu").actor()).not.toBe(actor);
    await c.converged();
    expect(await us.send("MGET a b c orders stock")).toEqual(["x", "1", "y", "1", "1"]);

    await http("PUT /v1/policies/redis", { show: "lww", w: "quorum" });
    await c.converged();
    c.cutRegion("eu");
    await expectReplies(eu, [
      ["RENAME a d", /^-ERR level-not-met: the write is on disk/],
      ["STEPS GET,d", ["x"]],
    ]);
  }));

it("in a home, the keys of a program must share a shard", () =>
  withRedis(
    async (c) => {
      await setHome(c, "eu", { buckets: ["redis-db1"], regions: { eu: 1 }, shards: 4, together: ":" });
      const apart = times(20, (n) => `${n}`);
      await expectReplies(await connect(c, "us1"), [
        ["SELECT 1; SET u:a \xff; RENAME u:a u:b; GETDEL u:b", "\xff"],
        ["WATCH u:a; MULTI; STEPS INCR,u:n; EXEC", [[1]]],
        [`WATCH u:a; MULTI; STEPS INCR,u:n ${times(20, (n) => `GET,${n}`)}; EXEC`, /^-CROSSSLOT /],
        [`WATCH ${apart}`, /^-CROSSSLOT /],
        ["MULTI; INCR u:n; EXEC", /^-EXECABORT /],
        ["WATCH u:a; SELECT 0; MULTI; INCR u:n; EXEC", /^-CROSSSLOT /],
        ["SELECT 1; GET u:n", "1"],
      ]);
    },
    {},
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));

it("HSET, RENAME and HDEL take 10,000 fields, also in a hash that has won against a concurrent string", () =>
  withRedis(async (c) => {
    const [eu, us] = [await connect(c, "eu"), await connect(c, "us")];
    const [fields, pairs] = [times(10_000, (n) => `f${n}`), times(10_000, (n) => `f${n} v`)];
    c.cutRegion("us");
    await us.send("SET clash text");
    await c.kernel.sleep(1_000);
    await eu.send("HSET clash f0 old");
    c.heal();
    await c.converged();
    c.cutRegion("eu");
    await expectReplies(eu, [
      [`MULTI; HSET a ${pairs}; RENAME a b; HLEN b; HDEL b ${fields}; EXEC`, [10_000, "+OK", 10_000, 10_000]],
      [`MULTI; HSET clash ${pairs}; HLEN clash; HDEL clash ${fields}; EXEC`, [9_999, 10_000, 10_000]],
    ]);
  }));

it("RENAME keeps what HTTP clients have written, and refuses what a copy would lose", () =>
  withRedis(async (c) => {
    const [client, us, http] = [await connect(c, "eu"), await connect(c, "us"), clientAt(c, "eu")];
    const ops = (key: string, ...list: object[]) => http(`POST /v1/ops/redis/${key}`, { ops: list });
    const update = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
    await http("PUT /v1/kv/redis/json", { a: 1 });
    await ops("set", { op: "add", elements: [5, "5", true] });
    await ops("map", update("on", { op: "enable" }), update("inner", update("x", { op: "increment", by: 2 })));
    await ops("stock", { op: "bound", value: 9, min: 0 });
    await http("PUT /v1/files/redis/person?field=photo", "bytes", { "content-type": "image/jpeg" });
    await http("PUT /v1/documents/redis/page", "Agenda", { "content-type": "text/plain" });
    await http("PUT /v1/buckets/redis-db1", { ttl: "1h" });
    await Promise.all([client.send("SET both a"), us.send("SET both b"), client.send("INCRBY n 5")]);
    await c.converged();
    for (const key of ["json", "set", "map"]) {
      const before = await http(`GET /v1/kv/redis/${key}`);
      expect(await client.send(`RENAME ${key} copy`)).toBe("+OK");
      expect((await http("GET /v1/kv/redis/copy")).text).toBe(before.text);
    }
    await expectReplies(client, [
      ["RENAME stock to", /can't rename .*bounded counter/],
      ["RENAME person to", /can't rename .*file/],
      ["RENAME page to", /can't rename .*document/],
      ["RENAME both to", /can't rename .*conflict/],
      ["EXISTS stock person page both to", 4],
      ["SELECT 1; SET a v; PERSIST a; RENAME a b; TTL b", -1],
      ["SELECT 0", "+OK"],
    ]);
    // A number that two regions rename is not added to itself.
    expect(await Promise.all([client.send("RENAME n m"), us.send("RENAME n m")])).toEqual(["+OK", "+OK"]);
    await c.converged();
    expect(await us.send("MGET n m")).toEqual([null, "5"]);
  }));
