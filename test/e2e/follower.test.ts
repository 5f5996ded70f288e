import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { ANSWER_MS, json, until } from "./cluster.ts";
import { get, LifeCluster, type LifeNode, put } from "./life.ts";

// A real follower of a secured cluster, joined as the manual says.

const cluster = new LifeCluster(true);
let eu: LifeNode;
let edge: LifeNode;

beforeAll(async () => {
  eu = await cluster.found("eu");
  await put(eu, "before", { n: 1 });
  edge = await cluster.add("edge");
  const joining = ["join", eu.url, "--follower", "--token", await cluster.token(eu), ...edge.flags];
  const refused = await cluster.starling(null, ...joining, "--s3.bind", "127.0.0.1:9000");
  expect(refused.stderr).toContain("s3.bind is set, but this node is a follower");
  await cluster.printed(null, ...joining);
  expect((await cluster.starling(null, "config", "check", ...edge.flags, "--backup.to", cluster.dir)).stderr).toContain(
    "is a follower",
  );
  await cluster.start("edge");
  await cluster.printed(eu, "wait", "edge");
});
afterAll(() => cluster.stopAll());

const textOf = async (url: string, init?: RequestInit): Promise<string> => (await fetch(url, init)).text();

async function replaceAuthority(): Promise<void> {
  expect((await fetch(`${eu.url}/cluster/security/rotate`, json("POST", { what: "authority" }))).status).toBeLessThan(
    300,
  );
  await until(
    "the old authority has ended",
    async () => (await fetch(`${eu.url}/cluster/security/finalize`, { method: "POST" })).ok,
    ANSWER_MS,
  );
  // A node applies what was agreed within a second, and takes the old certificates until then.
  const trusted = () =>
    readFileSync(join(eu.dataDir, "security", "authority.crt"), "utf8").match(/BEGIN CERTIFICATE/g)?.length;
  await until("the member trusts the new authority only", async () => trusted() === 1, ANSWER_MS);
}

test("it forwards a streamed import and an editor's changes", async () => {
  const lines = Array.from({ length: 20 }, (_, i) =>
    JSON.stringify({ bucket: "large", key: `k${i}`, value: "x".repeat(100_000) }),
  );
  const headers = { "content-type": "application/x-ndjson" };
  expect(await textOf(`${edge.url}/v1/import`, { method: "POST", headers, body: lines.join("\n") })).toContain(
    '"written":20',
  );

  const doc = new Y.Doc();
  const options = { WebSocketPolyfill: WebSocket as never, disableBc: true };
  const provider = new WebsocketProvider(`${edge.url.replace("http", "ws")}/v1/yjs/notes`, "list", doc, options);
  doc.getText("text").insert(0, "milk");
  for (const { id, url } of [eu, edge])
    await until(
      `${id} has the edit`,
      async () => (await textOf(`${url}/v1/documents/notes/list`)).includes("milk"),
      ANSWER_MS,
    );
  provider.destroy();
});

test("it answers reads, SQL and feeds while no member runs", async () => {
  await cluster.printed(edge, "table", "set", "b", "--column", "n:integer");
  expect(await put(edge, "after", { n: 2 })).toBe(204);
  await until("it has its write", async () => (await get(edge, "after")) !== null, ANSWER_MS);
  await cluster.kill("eu");
  const sum = () => textOf(`${edge.url}/v1/query`, json("POST", { sql: "SELECT sum(n) * 111 AS n FROM b" }));
  await until("its table is built", async () => (await sum()).includes("333"), ANSWER_MS);
  let told = "";
  for await (const bytes of (await fetch(`${edge.url}/v1/changes?bucket=b`)).body ?? []) {
    told += Buffer.from(bytes);
    if (told.includes('"before"')) break;
  }
  expect(told).toContain('"after"');
  expect(await put(edge, "refused", 1)).toBe(503);
  await cluster.start("eu");
});

test("the authority changes without it, it gets a new certificate, and it stops when it is removed", async () => {
  await cluster.kill("edge", "SIGTERM");
  await cluster.leader();
  await replaceAuthority();
  await cluster.start("edge");
  await until("it writes again", async () => (await put(edge, "renewed", 1)) === 204, 2 * ANSWER_MS);
  await until("it has a new certificate", async () => edge.said.includes("security.certified"), ANSWER_MS);

  await cluster.printed(edge, "cluster", "remove", "edge", "--cluster", "birds");
  await until("it has stopped", async () => edge.process === null, ANSWER_MS);
  expect([edge.exitCode, edge.said]).toEqual([0, expect.stringContaining("is no follower of birds any more")]);
});

test("commands name a follower that is away, and one that was removed meanwhile serves no more", async () => {
  const shop = await cluster.add("shop");
  await cluster.printed(null, "join", eu.url, "--follower", "--token", await cluster.token(eu), ...shop.flags);
  await cluster.start("shop");
  await until("it writes", async () => (await put(shop, "sold", 1)) === 204, ANSWER_MS);
  // A follower takes writes before it can read.
  await until("its copy is complete", async () => (await fetch(`${shop.url}/v1/conflicts`)).ok, ANSWER_MS);
  await cluster.printed(eu, "home", "set", "eu", "--buckets", "eu-", "--regions", "eu=1", "--shards", "1");
  await until("it knows the home", async () => (await textOf(`${shop.url}/cluster/homes`)).includes("eu-"), ANSWER_MS);
  // After a new home, a follower answers no read by itself until it has asked a member.
  await until("it has caught up", async () => (await fetch(`${shop.url}/readyz?for=read`)).ok, ANSWER_MS);
  const archive = join(cluster.dir, "archive");
  await cluster.kill("eu", "SIGTERM");
  expect((await cluster.starling(shop, "conflicts", "ls")).stderr).toContain("shard eu.0 are left out");
  await cluster.start("eu", ["--backup.to", archive]);
  await cluster.leader();
  await cluster.printed(eu, "backup", "now");
  await cluster.kill("eu", "SIGTERM");
  const restored = await cluster.starling(shop, "restore", "--from", archive, "--bucket", "b");
  expect(restored).toMatchObject({ code: 6, stderr: expect.stringContaining("shop is a follower") });

  await cluster.kill("shop", "SIGTERM");
  await cluster.start("eu");
  await cluster.leader();
  await fetch(`${eu.url}/v1/roles/reader`, json("PUT", { grants: [{ verb: "read", bucketPrefix: "b" }] }));
  const { secret } = JSON.parse(
    await textOf(`${eu.url}/v1/tokens`, json("POST", { label: "till", roles: ["reader"] })),
  );
  expect(await cluster.starling(eu, "token", "revoke", secret.split(".")[0])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("shop is unreachable, and may accept the token"),
  });
  expect((await cluster.starling(eu, "bucket", "drop", "large", "--confirm", "large")).stderr).toContain(
    "shop may be cut off",
  );

  await cluster.printed(eu, "cluster", "remove", "shop", "--cluster", "birds");
  await replaceAuthority();
  const exitOfRun = (): Promise<unknown[]> =>
    once(cluster.spawn(shop), "exit", { signal: AbortSignal.timeout(2 * ANSWER_MS) });
  expect(await exitOfRun()).toEqual([0, null]);
  await cluster.kill("eu");
  expect(await exitOfRun()).toEqual([0, null]);
  expect(shop.said).toContain("it was removed or replaced");
});
