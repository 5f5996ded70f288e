import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { connect } from "../../src/client/index.ts";
import { RealCluster } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { LifeCluster } from "./life.ts";

// A cluster whose clients must show who they are, from its first token on.

let cluster: RealCluster;
beforeAll(async () => {
  cluster = await RealCluster.make(["eu", "us"], '[security]\nclients = "tokens"');
  await cluster.startAll();
});
afterAll(() => cluster?.stopAll());

const run = (token: string, ...args: string[]): Promise<Ended> =>
  starlingWith({ STARLING_TOKEN: token, STARLING_NODE: cluster.node("eu").url }, args, 30_000);

test("the token on a node's disk makes the first one, which says at every node whose a write is until it is revoked", async () => {
  const disk = join(cluster.node("eu").dataDir, "admin-token");
  expect(statSync(disk).mode & 0o777).toBe(0o600);
  expect(await run("", "kv", "put", "shop", "a", "1")).toMatchObject({
    code: 4,
    stderr: expect.stringContaining("set STARLING_TOKEN"),
  });
  const made = await run("", "token", "create", "--role", "writer", "--label", "ci", "--token-file", disk);
  expect(made).toMatchObject({ code: 0 });
  const token = made.stdout.trim();
  expect(await run(token, "kv", "put", "shop", "a", "1")).toMatchObject({ code: 0 });
  const denied = await run(token, "token", "ls");
  expect(denied).toMatchObject({ code: 4, stderr: expect.stringContaining('"ci" lacks the right to admin') });
  // Another node accepts a new token only when it has applied the change of the configuration.
  const headers = { authorization: `Bearer ${token}` };
  await expect.poll(async () => (await fetch(`${cluster.node("us").url}/v1/kv/shop/a`, { headers })).status).toBe(200);
  const client = connect({ nodes: [cluster.node("us").url], token });
  await client.bucket<Record<string, { register: number }>>("shop").at("b").set(2);
  const why = async (): Promise<string> => (await run(token, "explain", "shop", "b", "--json")).stdout;
  await expect.poll(why).toContain('"author":"ci"');
  const id = token.split(".")[0] ?? "";
  expect((await run("", "token", "ls", "--token-file", disk)).stdout).toContain(`${id}\tvalid\tci\twriter`);
  expect(await run("", "token", "revoke", id, "--token-file", disk)).toMatchObject({ code: 0 });
  expect(await run(token, "kv", "get", "shop", "a")).toMatchObject({ code: 4 });
});

test("a node that joins at a member which asks for tokens does so, too, without the setting", async () => {
  const life = new LifeCluster(false);
  onTestFinished(() => life.stopAll());
  const first = await life.found("eu1");
  const token = await life.token(first);
  await life.kill("eu1", "SIGTERM");
  await life.start("eu1", ["--security.clients", "tokens"]);
  const joiner = await life.add("eu2");
  await life.printed(null, "join", first.url, "--token", token, ...joiner.flags);
  await life.start("eu2");
  expect((await fetch(`${joiner.url}/v1/kv`)).status).toBe(401);
});

test("SQL sees the tables of those buckets alone that its caller may read", async () => {
  const disk = readFileSync(join(cluster.node("eu").dataDir, "admin-token"), "utf8").trim();
  for (const table of ["open_shop", "closed_shop"]) {
    expect(await run(disk, "kv", "put", table, "a", "1")).toMatchObject({ code: 0 });
    expect(await run(disk, "table", "set", table, "--bucket", table)).toMatchObject({ code: 0 });
    await expect.poll(async () => (await run(disk, "query", `SELECT key FROM ${table}`)).stdout).toBe("key\na\n");
  }
  await run(disk, "role", "set", "guest", "read:open*");
  const guest = (await run(disk, "token", "create", "--role", "guest")).stdout.trim();
  expect(await run(guest, "query", "SELECT key FROM open_shop")).toMatchObject({ code: 0, stdout: "key\na\n" });
  for (const sql of ['SELECT key FROM "closed_shop"', "SELECT o.key FROM open_shop o, closed_shop.closed_shop"])
    expect(await run(guest, "query", sql)).toMatchObject({ code: 4, stderr: expect.stringContaining("no such table") });
  expect((await run(guest, "table", "ls")).stdout).not.toContain("closed");
});

test("editors write under their token's name, as far as it lets them", async () => {
  const disk = readFileSync(join(cluster.node("eu").dataDir, "admin-token"), "utf8").trim();
  const made = async (...args: string[]): Promise<string> =>
    (await run(disk, "token", "create", ...args)).stdout.trim();
  const [writer, reader] = [await made("--role", "writer", "--label", "ada"), await made("--role", "reader")];
  const url = cluster.node("eu").url.replace("http", "ws");
  const websocketProvider = new HocuspocusProviderWebsocket({
    url: `${url}/v1/hocuspocus/notes`,
    WebSocketPolyfill: WebSocket,
  });
  const refused: string[] = [];
  const open = (name: string, token: string): Y.Text => {
    const document = new Y.Doc();
    const onAuthenticationFailed = ({ reason }: { reason: string }): void => void refused.push(reason);
    new HocuspocusProvider({ websocketProvider, name, document, token, onAuthenticationFailed }).attach();
    return document.getText("text");
  };
  const readers = new Y.Doc();
  // As in docs/build/documents.md: y-websocket reads the token anew for each connection.
  const stale = ["abcd.this-token-has-expired"];
  const watching = new WebsocketProvider(`${url}/v1/yjs/notes`, "today", readers, {
    WebSocketPolyfill: WebSocket as unknown as typeof globalThis.WebSocket,
    disableBc: true,
    params: {
      get access_token() {
        return stale[0] ?? reader;
      },
    },
  });
  watching.on("connection-close", () => stale.pop());
  try {
    const text = open("today", writer);
    text.insert(0, "written");
    await expect.poll(() => String(readers.getText("text"))).toBe("written");
    readers.getText("text").insert(0, "never ");
    open("other", "abcd.this-is-nobody-s-token");
    await expect.poll(() => refused).toHaveLength(1);
    text.insert(7, " on");
    await expect.poll(() => String(readers.getText("text"))).toContain(" on");
    const headers = { authorization: `Bearer ${reader}`, accept: "text/plain" };
    const path = `${cluster.node("eu").url}/v1/documents/notes/today`;
    expect(await (await fetch(`${path}?field=text`, { headers })).text()).toBe("written on");
    expect(await (await fetch(`${path}/history`, { headers })).text()).toContain('"author":"ada"');
  } finally {
    watching.destroy();
    websocketProvider.destroy();
  }
});
