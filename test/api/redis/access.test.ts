import { expect, it } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import { type Ask, clientAt } from "../../cluster/placement/records-kit.ts";
import { simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import { bearer, DISK_TOKEN, type SimCluster } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import { expectReplies } from "./script.ts";

function secured(run: (c: SimCluster, admin: Ask) => Promise<void>): Promise<void> {
  return withRedis((c) => run(c, clientAt(c, "eu")), {}, { ...ONE_NODE, secured: true });
}

/** Makes a role, and a token that has the role's name as its label. */
async function tokenFor(admin: Ask, role: string, ...rights: string[]): Promise<string> {
  expect((await admin(`PUT /v1/roles/${role}`, { grants: rights.map(grantOf) })).status).toBe(200);
  return (await admin("POST /v1/tokens", { roles: [role], label: role })).json.secret;
}

async function loggedIn(c: SimCluster, token: string, node = "eu"): ReturnType<typeof connect> {
  const client = await connect(c, node);
  expect(await client.send(`AUTH ${token}`)).toBe("+OK");
  return client;
}

async function refusalsIn(c: SimCluster, admin: Ask): Promise<string[]> {
  await c.kernel.sleep(500);
  const { text } = await admin("GET /v1/audit");
  const events = text.split("\n").flatMap((line) => (line.includes('"path":"redis"') ? [JSON.parse(line)] : []));
  return events.map(({ what, by }) => `${what} ${by}`);
}

it("a client needs a token, and is disconnected once its token is revoked or has expired", () =>
  secured(async (c, admin) => {
    const token = await tokenFor(admin, "app", "read:redis", "write:redis");
    const client = await connect(c, "eu");
    await expectReplies(client, [
      ...["GET k", "PING", "MULTI", "KEYS *", "HELLO 3"].map((command) => [command, /^-NOAUTH /] as const),
      ["AUTH wrong", /^-WRONGPASS /],
      ["HELLO 3 AUTH default wrong", /^-WRONGPASS /],
      [`HELLO 3 AUTH default ${token}`, expect.any(Map)],
      ["SET k v", "+OK"],
      ["RESET", "+RESET"],
      ["GET k", /^-NOAUTH /],
      [`AUTH anybody ${token}`, "+OK"],
      ["MULTI", "+OK"],
      ["SET k late", "+QUEUED"],
    ]);
    expect((await admin("GET /v1/history/redis/k")).text).toContain('"author":"app"');
    await admin(`DELETE /v1/tokens/${token.split(".")[0]}`);
    expect(await client.pipeline("EXEC", "GET k")).toEqual([expect.stringMatching(/^-NOAUTH .*revoked/), "closed"]);

    const brief = await loggedIn(c, (await admin("POST /v1/tokens", { roles: ["app"], ttlMs: 60_000 })).json.secret);
    expect(await brief.send("GET k")).toBe("v");
    await c.kernel.sleep(61_000);
    expect(await brief.pipeline("GET k", "PING")).toEqual([expect.stringMatching(/^-NOAUTH /), "closed"]);
    expect(await refusalsIn(c, admin)).toContain("refused.unauthorized null");
  }));

it("wrong tokens from an address lock out no valid token, and add few lines to the audit log", () =>
  secured(async (c, admin) => {
    const [first, second] = [await tokenFor(admin, "first", "read"), await tokenFor(admin, "second", "read")];
    const client = await connect(c, "eu");
    await client.pipeline(...Array.from({ length: 30 }, (_, n) => `AUTH wrong.${"x".repeat(20)}${n}`));
    await expectReplies(client, [
      [`AUTH ${first}`, "+OK"],
      [`HELLO 3 AUTH default ${second}`, expect.any(Map)],
    ]);
    expect(await refusalsIn(c, admin)).toEqual(["refused.unauthorized null"]);
  }));

it("a user's JWT has the user's rules, and AUTH renews it on an open connection", () =>
  secured(async (c, admin) => {
    const wallMs = (): number => c.member("eu").node?.clock.wallMs() ?? 0;
    const issuer = simulatedIssuer(c.kernel, wallMs);
    await admin("PUT /v1/roles/user", { grants: [grantOf("write:redis/cart/{sub}/")] });
    await admin("PUT /v1/issuers/shop", { ...trustIn(issuer, "user"), skewMs: 1_000 });
    const jwt = (): string => issuer.token("ada", { exp: Math.floor(wallMs() / 1_000) + 10 });
    const [renewing, expiring] = [await loggedIn(c, jwt()), await loggedIn(c, jwt())];
    await c.kernel.sleep(13_000);
    await expectReplies(renewing, [
      [`AUTH ${issuer.token("ada", { aud: "other" })}`, /^-WRONGPASS /],
      [`AUTH ${jwt()}`, "+OK"],
      ["INCR cart/ada/tea", 1],
      ["INCR cart/bob/tea", /^-NOPERM /],
    ]);
    expect(await expiring.pipeline("GET cart/ada/tea", "PING")).toEqual([
      expect.stringMatching(/^-NOAUTH .*expired/),
      "closed",
    ]);
  }));

it.each(["everywhere", "in a home"])("rules on keys, verbs and fields apply to a bucket %s", (place) =>
  withRedis(
    async (c) => {
      if (place !== "everywhere") await setHome(c, "eu", { buckets: ["redis"], regions: { eu: 1 }, shards: 1 });
      const admin = clientAt(c, "us1");
      const owner = await loggedIn(c, DISK_TOKEN, "us1");
      await owner.pipeline("SET secret 1", "SET own/a 1", "SET open/a 1", "HSET item/a price 5 name tea");
      const rights = [
        "write:redis/own/",
        "read:redis/open/",
        "create:redis/log/",
        "update(price=unchanged):redis/item/",
      ];
      const client = await loggedIn(c, await tokenFor(admin, "app", ...rights), "us1");
      const hidden = ["GET K", "EXISTS K", "TTL K", "TYPE K", "SETNX K 1", "INCR K", "MGET own/a K", "DEL own/a K"];
      const about = (key: string) => client.pipeline(...hidden.map((command) => command.replace(" K", ` ${key}`)));
      expect(await about("secret")).toEqual(hidden.map(() => expect.stringMatching(/^-NOPERM /)));
      expect(await about("absent")).toEqual(await about("secret"));
      await expectReplies(client, [
        ["KEYS *", ["item/a", "open/a", "own/a"]],
        ["SCAN 0 MATCH s* COUNT 1000", ["0", []]],
        ["SCAN 0 TYPE string", ["0", ["open/a", "own/a"]]],
        ["DBSIZE", 3],
        ["FLUSHDB", /^-NOPERM /],
        ["GETEX open/a PERSIST", /^-NOPERM /],
        ["MSET own/a 2 open/a 2", /^-NOPERM /],
        ["SET log/1 first", "+OK"],
        ["SET log/2 brief EX 5", /^-NOPERM .*delete/],
        ...["SET log/1 second", "DEL log/1", "EXPIRE log/1 5"].map((command) => [command, /^-NOPERM /] as const),
        ["HSET item/a name coffee", 0],
        ...["HSET item/a price 1", "HINCRBY item/a price -4", "HDEL item/a price", "SET item/a text"].map(
          (command) => [command, /^-ERR forbidden-field/] as const,
        ),
        ...[
          "RENAME secret own/b",
          "RENAME open/a own/b",
          "RENAME log/1 own/b",
          "RENAME own/a open/b",
          "WATCH secret",
        ].map((command) => [command, /^-NOPERM /] as const),
        ["MULTI; INCR own/a; EXEC", /^-EXECABORT .*WATCH/],
        ["WATCH open/a; MULTI; EXISTS own/b; EXEC", [0]],
        ["MULTI; INCR own/a; GET secret; EXEC", /^-EXECABORT /],
        ["MULTI; INCR own/a; DEL log/1; EXEC", /^-NOPERM /],
        ["MULTI; INCR own/a; GET open/a; HGET item/a price; EXEC", [2, "1", "5"]],
        ...["KEYS *", "SCAN 0", "DBSIZE", "FLUSHDB"].map((command) => [`SELECT 1; ${command}`, /^-NOPERM /] as const),
      ]);
      // The rights at EXEC count.
      await client.pipeline("SELECT 0", "MULTI", "INCR own/a");
      await tokenFor(admin, "app", "read:redis/own/");
      expect(await client.send("EXEC")).toMatch(/^-NOPERM /);
      expect(await owner.pipeline("MGET own/a secret log/1", "DBSIZE")).toEqual([["2", "1", "first"], 5]);

      // Only the node that has the record can refuse this.
      const creator = await loggedIn(c, await tokenFor(admin, "creator", "create:redis/log/"), "us1");
      await creator.send("SET log/1 second");
      expect(await refusalsIn(c, admin)).toEqual(["refused.forbidden app", "refused.forbidden creator"]);
    },
    {},
    { nodes: nodesIn({ eu: 1, us: 1 }), secured: true },
  ),
);

it("a caller who may only write sees the result of a change, as over HTTP, and reads nothing", () =>
  secured(async (c, admin) => {
    await (await loggedIn(c, DISK_TOKEN)).pipeline("SET text secret", "INCRBY n 41", "HSET h pin 1234");
    const token = await tokenFor(admin, "blind", "write:redis");
    const ops = [{ op: "update", field: "other", ops: [{ op: "assign", value: 1 }] }];
    expect((await admin("POST /v1/ops/redis/h", { ops }, bearer(token))).text).toContain("1234");
    const reads = "GET text|GETEX text|GETSET text x|SET text x GET|SET text x NX GET|TTL n|KEYS *|DBSIZE".split("|");
    await expectReplies(await loggedIn(c, token), [
      ["INCR n", 42],
      ...reads.map((command) => [command, /^-NOPERM /] as const),
      ["MULTI; GETEX text; EXEC", [expect.stringMatching(/^-NOPERM /)]],
      ["MULTI; GET text; EXEC", /^-EXECABORT /],
    ]);
    expect((await admin("GET /v1/kv/redis/text")).text).toBe("secret");
  }));

it("each key counts towards a rate limit, and a connection above a limit is closed", () =>
  secured(async (c, admin) => {
    const token = await tokenFor(admin, "app", "read:redis", "write:redis");
    await admin("PUT /v1/limits/app", { writes: 3, connections: 1 });
    const client = await loggedIn(c, token);
    await expectReplies(client, [
      ["MSET a 1 b 1 c 1", "+OK"],
      ["INCR a", /^-ERR too-many-requests/],
      ["GET a", "1"],
    ]);
    expect(await (await connect(c, "eu")).pipeline(`AUTH ${token}`, "PING")).toEqual([
      expect.stringMatching(/^-ERR too-many-requests: .*1 connections/),
      "closed",
    ]);
    client.stream.close();
    await c.kernel.sleep(1_000);
    expect(await (await loggedIn(c, token)).send("INCR a")).toBe(2);
    const stranger = await connect(c, "eu");
    expect((await stranger.pipeline(...Array(101).fill("PING"))).at(-1)).toMatch(/^-ERR too-many-requests/);
  }));

it.each(["us1", "eu1"])("a script's error counts as a refusal only if one of its calls was refused (at %s)", (node) =>
  withRedis(
    async (c) => {
      await setHome(c, "eu", { buckets: ["redis"], regions: { eu: 1 }, shards: 1 });
      const admin = clientAt(c, node);
      const client = await loggedIn(c, await tokenFor(admin, "viewer", "read:redis"), node);
      const run = (script: string, ...args: string[]) => client.send(["EVAL", script, "1", "k", ...args]);
      const statuses = async (): Promise<string[]> =>
        [...(await admin("GET /metrics")).text.matchAll(/route="redis",method="POST",status="(\d+)"/g)]
          .map(([, status = ""]) => status)
          .sort();

      const imitations = ["NOAUTH x", "NOPERM forbidden: x", "ERR too-many-requests: x", "ERR internal: x"];
      for (const text of [...imitations, "UNAVAILABLE x", "TRYAGAIN x"]) {
        expect(await run("return redis.error_reply(ARGV[1])", text)).toBe(`-${text}`);
        expect(await run("error({err = ARGV[1]})", text)).toContain(`-${text} script: `);
      }
      expect(await run("redis.pcall('set', 'k', 1) error('internal: x', 0)")).toMatch(/^-ERR internal: x /);
      expect([await statuses(), await refusalsIn(c, admin)]).toEqual([["400"], []]);

      for (const call of ["call", "pcall"])
        expect(await run(`return redis.${call}('set', 'k', 1)`)).toMatch(/^-NOPERM /);
      expect((await admin("GET /metrics")).text).toMatch(/route="redis",method="POST",status="403"} 2\n/);
      expect(await refusalsIn(c, admin)).toContain("refused.forbidden viewer");
    },
    {},
    { nodes: nodesIn({ eu: 1, us: 1 }), secured: true },
  ),
);

it("rights and rate limits apply to each call of a script", () =>
  secured(async (c, admin) => {
    const [get, increment] = ["return(redis.call('get','k'))", "redis.call('incr','k')".repeat(5)];
    const app = await loggedIn(c, await tokenFor(admin, "app", "read:redis", "write:redis"));
    await admin("PUT /v1/limits/app", { writes: 3 });
    await expectReplies(app, [
      [`EVAL ${increment} 0`, null],
      ["INCR k", /^-ERR too-many-requests/],
    ]);
    await expectReplies(await loggedIn(c, await tokenFor(admin, "viewer", "read:redis")), [
      [`EVAL ${get} 1 k`, "5"],
      [`EVAL ${increment} 1 k`, /^-NOPERM /],
      ["SCRIPT FLUSH", /^-NOPERM /],
    ]);
    await expectReplies(await loggedIn(c, await tokenFor(admin, "counter", "write:redis")), [
      [`EVAL ${get} 1 k`, /^-NOPERM /],
    ]);
    await expectReplies(await loggedIn(c, await tokenFor(admin, "other", "read:other")), [
      ["EVAL return 0", /^-NOPERM /],
      ["SCRIPT LOAD return", /^-NOPERM /],
    ]);
  }));

it("a node that needs no token accepts the password of an old URL", () =>
  withRedis(async (c) => void (await loggedIn(c, "old-password")), {}, ONE_NODE));
