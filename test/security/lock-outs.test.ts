import { serialize } from "pg-protocol";
import { expect, it } from "vitest";
import { servePostgres } from "../../src/api/postgres/listener.ts";
import type { QueriesApi } from "../../src/db/api.ts";
import { present } from "../../src/kernel/assert.ts";
import { Access } from "../../src/security/auth/access.ts";
import { askAt } from "../api/gateway/ports.ts";
import { connectionFrom } from "../api/http/harness.ts";
import { connect, ONE_NODE, withRedis } from "../api/redis/cluster.ts";
import { S3 } from "../api/s3/client.ts";
import { type Keys, Signer } from "../api/s3/signer.ts";
import { bearer, type SimCluster } from "../sim/cluster.ts";
import { sendJson } from "../sim/homes.ts";
import type { LifeNetwork } from "../sim/network.ts";

// One client's failures lock out no other client at its address. api/http/access.test.ts has HTTP and the console's login.

type Token = Keys & { readonly secret: string };

const WRONG: Token = { token: "abcd", secret: `abcd.${"x".repeat(43)}`, s3Secret: "x".repeat(40) };
const PORTS = { ...S3, "consul.bind": "HOST:8500", "hkp.bind": "HOST:11371" };

/** Runs with a token that the node hasn't seen yet, and the lowest limits for callers without one. */
function secured(run: (c: SimCluster, valid: Token) => Promise<void>): Promise<void> {
  const withToken = async (c: SimCluster): Promise<void> => {
    const limits = { reads: 1, writes: 1, connections: 1 };
    expect((await sendJson(c, "eu", "PUT", "/v1/limits/anonymous", limits)).status).toBe(200);
    await run(c, (await (await sendJson(c, "eu", "POST", "/v1/tokens", { roles: ["writer"] })).json()) as Token);
  };
  return withRedis(withToken, PORTS, { ...ONE_NODE, secured: true });
}

async function opensSocket(c: SimCluster, path: string, { secret }: Token): Promise<boolean> {
  const { node, running } = c.member("eu");
  const network = present(node, "it runs").env.network as LifeNetwork;
  const handler = present(network.socketsAt(present(running, "it runs").addresses.client.port), "it takes WebSockets");
  const request = {
    method: "GET",
    target: `${path}?access_token=${secret}`,
    headers: new Headers({ host: "localhost" }),
  };
  return typeof (await handler({ ...request, body: new Uint8Array() }, connectionFrom("192.0.2.7"))) === "function";
}

/** Whether each entry point accepts a token. */
const ENTRY_POINTS: Record<string, (c: SimCluster, token: Token) => Promise<boolean>> = {
  "y-websocket": (c, token) => opensSocket(c, "/v1/yjs/b/k", token),
  Automerge: (c, token) => opensSocket(c, "/v1/automerge/b", token),
  S3: async (c, token) => (await new Signer(c, "eu", token).ask("GET /")).status === 200,
  Consul: async (c, { secret }) =>
    (await askAt(c, "eu", 8500, "GET /v1/catalog/services", { headers: bearer(secret) })).status === 200,
  HKP: async (c, { secret }) =>
    (await askAt(c, "eu", 11371, "GET /pks/lookup?op=get&search=ann@example.org", { headers: bearer(secret) }))
      .status === 404,
};

it.each(Object.entries(ENTRY_POINTS))("wrong tokens lock out no valid token: %s", (_, accepts) =>
  secured(async (c, valid) => {
    for (let i = 0; i < 30; i++) expect(await accepts(c, { ...WRONG, secret: WRONG.secret + i })).toBe(false);
    expect(await accepts(c, valid)).toBe(true);
  }),
);

it("Redis commands before AUTH use up the limits of their address, and lock out no valid token", () =>
  secured(async (c, { secret }) => {
    const client = await connect(c, "eu");
    const replies = await client.pipeline("PING", "PING", "PING", `AUTH ${secret}`, "SET k v");
    expect(replies.slice(2)).toEqual([expect.stringContaining("without a token"), "+OK", "+OK"]);
  }));

it("Postgres connections that are idle or send wrong tokens lock out no valid token", () =>
  secured(async (c, valid) => {
    const { node, running, host } = c.member("eu");
    const { env } = present(node, "it runs");
    const { plane } = present(running, "it runs");
    const access = new Access(
      { clients: "tokens", client: { bind: { host } } } as never,
      { env, plane } as never,
      () => {
        throw new Error("no rule names a set");
      },
    );
    const bind = { host, port: 5432 };
    await servePostgres({ bind }, env, {} as QueriesApi, access);
    const { network } = c.kernel.makeEnv({ name: "proxy", region: "eu" }).env;
    /** Returns what the node has sent by 20 ms after the password. */
    const open = async (password?: string): Promise<string> => {
      const stream = await network.connect(bind, 5_000);
      let received = "";
      stream.open({
        onData: (bytes) => {
          received += Buffer.from(bytes).toString("latin1");
        },
        onClose() {},
      });
      if (password === undefined) return received;
      stream.write(Buffer.concat([serialize.startup({ user: "me" }), serialize.password(password)]));
      await c.kernel.sleep(20);
      return received;
    };
    await Promise.all(Array.from({ length: 250 }, () => open()));
    for (let i = 0; i < 30; i++) expect(await open(WRONG.secret + i)).toContain("FATAL");
    const logins = await Promise.all(Array.from({ length: 101 }, () => open(valid.secret)));
    expect(logins.filter((received) => received.includes("server_version"))).toHaveLength(100);
    expect(logins.filter((received) => received.includes("too many sessions"))).toHaveLength(1);
  }));
