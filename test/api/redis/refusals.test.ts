import { expect, it } from "vitest";
import { errorReply, statusOf } from "../../../src/api/redis/refusals.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { DISK_TOKEN } from "../../sim/cluster.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import { expectReplies } from "./script.ts";

// What clients do after an error: they send the rest of their pipeline, or repeat all of it.

const SECURED = { ...ONE_NODE, secured: true };

it("no command runs in the old database after a refused SELECT", () =>
  withRedis(
    async (c) => {
      const login = `AUTH ${DISK_TOKEN}`;
      const refusals = [
        `SELECT 2; ${login}`,
        ...["SELECT 16", "SELECT -1", "SELECT two", "SELECT", "SELECT 1 2"].map((select) => `${login}; ${select}`),
        `${login}; MULTI; SELECT 2; EXEC`,
        `${login}; RESET now; ${login}`,
      ];
      const onData = ["SET k new", "GET k", "DEL k", "MSET k 1 l 1", "FLUSHDB", "DBSIZE", "KEYS *", "SCAN 0"];
      await (await connect(c, "eu")).pipeline(login, "SET k old");
      for (const refusal of refusals)
        await expectReplies(await connect(c, "eu"), [
          [`${refusal}; PING`, "+PONG"],
          ...onData.map((command) => [command, /^-ERR no database is selected/] as const),
          ["MULTI; DEL k; EXEC", /^-EXECABORT /],
          ["SELECT 0; GET k", "old"],
        ]);
    },
    {},
    SECURED,
  ));

it("a rate limit refuses no SELECT, MULTI, DISCARD or RESET, and a login that it refuses ends the earlier one", () =>
  withRedis(
    async (c) => {
      const admin = clientAt(c, "eu");
      const { secret } = (await admin("POST /v1/tokens", { roles: ["writer"], label: "shop" })).json;
      await admin("PUT /v1/limits/shop", { reads: 3 });
      const client = await connect(c, "eu");
      await expectReplies(client, [
        [`AUTH ${secret}; PING; PING; PING`, /^-ERR too-many-requests/],
        ...["SELECT 2", "MULTI", "DISCARD", "SET cart ada"].map((command) => [command, "+OK"] as const),
        ["RESET", "+RESET"],
        [`AUTH ${DISK_TOKEN}; AUTH ${secret}`, /^-ERR too-many-requests/],
        ["SET cart bob", /^-NOAUTH /],
      ]);
      expect((await admin("GET /v1/kv/redis-db2/cart")).text).toBe("ada");
      expect((await admin("GET /v1/kv/redis/cart")).status).toBe(404);
    },
    {},
    SECURED,
  ));

it("no command runs with the old token after a refused login", () =>
  withRedis(
    async (c) => {
      const login = `AUTH ${DISK_TOKEN}`;
      const hellos = ["3 AUTH default wrong", `4 AUTH default ${DISK_TOKEN}`, "3 AUTH wrong"];
      const refusals = ["AUTH wrong", "AUTH", "AUTH a b c", "RESET now", ...hellos.map((rest) => `HELLO ${rest}`)];
      for (const refusal of refusals) {
        const replies = await (await connect(c, "eu")).pipeline(login, refusal, "INCR n", "PING");
        expect(replies.slice(2), refusal).toEqual([expect.stringMatching(/^-NOAUTH /), "closed"]);
      }
      await expectReplies(await connect(c, "eu"), [
        [`${login}; AUTH wrong; ${login}; INCR n`, 1],
        // Clients continue after these on purpose.
        ["HELLO 4; CLIENT SETINFO a b; CLIENT TRACKING ON; READONLY; INCR n", 2],
      ]);
    },
    {},
    SECURED,
  ));

it("a transaction writes nothing after a refused MULTI or WATCH", () =>
  withRedis(
    async (c) =>
      expectReplies(await connect(c, "eu"), [
        ["MULTI now; INCR n; EXEC", /^-EXECABORT /],
        ["WATCH \xff; GET n; MULTI; INCR n; EXEC", /^-EXECABORT .*WATCH/],
        ["MULTI; INCR n; EXEC", [1]],
        ["WATCH \xff; UNWATCH; MULTI; INCR n; EXEC", [2]],
        ["WATCH \xff; MULTI; DISCARD; MULTI; INCR n; EXEC", [3]],
        ["WATCH \xff; RESET; MULTI; INCR n; EXEC", [4]],
      ]),
    {},
    ONE_NODE,
  ));

/** After these, go-redis repeats a pipeline, redis-py reconnects, or a client for clusters goes to another node. */
const REPEATED = /^-?(?:TRYAGAIN|LOADING|READONLY|CLUSTERDOWN|MASTERDOWN|NOREPLICAS|MOVED|ASK|ERR max number)\b/;

it("no refusal invites a client to repeat a pipeline whose other commands were applied", () =>
  withRedis(
    async (c) => {
      for (const name of c.names) if (name !== "eu") c.crash(name);
      const [refusal, count] = await (await connect(c, "eu")).pipeline("SET seen 1 NX", "INCR visits");
      expect([refusal, count]).toEqual([expect.stringMatching(/^-UNAVAILABLE level-not-met/), 1]);
      const { error } = errorReply(
        new Unavailable("no-holder", "wait"),
        c.kernel.makeEnv({ name: "x", region: "eu" }).env,
      );
      expect(error).not.toMatch(REPEATED);
      expect(statusOf({ error })).toBe(503);
    },
    { "redis.set_nx": "majority" },
  ));
