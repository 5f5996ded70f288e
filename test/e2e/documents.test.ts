import { spawn } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { json, MAIN, RealCluster } from "./cluster.ts";
import { starlingWith } from "./command.ts";
import { filesWith, overStableFiles } from "./file-search.ts";
import { ANYBODY, credentialsFor } from "./secured.ts";

// People write in editors of y-websocket, unchanged, while an operator uses the command line.

// Their types differ in what y-websocket doesn't use.
const AS_IN_BROWSERS = WebSocket as unknown as typeof globalThis.WebSocket;

let cluster: RealCluster;
const providers: WebsocketProvider[] = [];

/** Outside of all that the nodes write. */
const keyDir = mkdtempSync(join(tmpdir(), "starling-keys-"));
const keyFile = join(keyDir, "buckets");

beforeAll(async () => {
  writeFileSync(keyFile, `patients ${Buffer.alloc(32, 7).toString("base64")}\n`);
  cluster = await RealCluster.make(["eu", "us"], `[security]\nkey_file = "${keyFile}"\n`);
  await Promise.all([cluster.start("eu"), cluster.start("us")]);
  await cluster.founded();
});
afterAll(async () => {
  for (const provider of providers) provider.destroy();
  await cluster.stopAll();
  rmSync(keyDir, { recursive: true });
});

const urlOf = (name: string): string => cluster.nodes.find((node) => node.name === name)?.url ?? "";

async function editorAt(name: string): Promise<Y.Text> {
  const doc = new Y.Doc();
  const at = `${urlOf(name).replace("http", "ws")}/v1/yjs/notes`;
  const provider = new WebsocketProvider(at, "today", doc, { WebSocketPolyfill: AS_IN_BROWSERS });
  providers.push(provider);
  await new Promise<void>((resolve) => provider.once("sync", () => resolve()));
  return doc.getText("text");
}

async function starling(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await starlingWith({ STARLING_NODE: urlOf("us") }, ["doc", ...args], 30_000);
  expect({ args, code, stderr: code === 0 ? "" : stderr }).toEqual({ args, code: 0, stderr: "" });
  return stdout;
}

test("open editors follow what the command line puts and undoes, and it shows what they write", async () => {
  await starling("put", "notes", "today", "Agenda\n- tea\n");
  const editors = [await editorAt("eu"), await editorAt("us")] as const;
  const all = (text: string): Promise<void> =>
    expect.poll(() => editors.map(String), { timeout: 20_000 }).toEqual([text, text]);
  await all("Agenda\n- tea\n");
  const words = ["doc", "watch", "notes", "today", "--events", "2", "--json", "--node", urlOf("us")];
  const env = { ...process.env, ...credentialsFor(urlOf("us")) };
  const watch = spawn(process.execPath, [MAIN, ...words], { env });
  let seen = "";
  watch.stdout.on("data", (part: Buffer) => {
    seen += part.toString();
  });
  const ended = new Promise((resolve) => watch.once("close", resolve));
  await expect.poll(() => seen, { timeout: 20_000 }).toContain('"open"');
  editors[0].insert(editors[0].length, "- bread\n");
  await all("Agenda\n- tea\n- bread\n");
  expect(await ended).toBe(0);
  expect(JSON.parse(seen.trimEnd().split("\n")[1] ?? "")).toMatchObject({
    event: "edit",
    data: { node: "eu", edits: 1 },
  });
  const [last] = JSON.parse(await starling("history", "notes", "today", "--each", "--json")).edits;
  expect(last).toMatchObject({ region: "eu", edits: 1 });
  const span = ["--author", ANYBODY, "--from", last.from, "--to", last.to];
  expect(await starling("undo", "notes", "today", ...span, "--dry-run")).toContain("-- bread");
  expect(await starling("get", "notes", "today")).toBe("Agenda\n- tea\n- bread\n");
  await starling("undo", "notes", "today", ...span, "--reason", "no bread");
  await all("Agenda\n- tea\n");
  expect(await starling("get", "notes", "today", "--at", last.to)).toBe("Agenda\n- tea\n- bread\n");
  expect(await starling("history", "notes", "today")).toContain(": no bread");
});

test("once the key of an encrypted bucket is destroyed, its values are in no directory, log, copy or export", async () => {
  const ask = async (node: string, path: string, init: RequestInit = {}): Promise<string> => {
    const answer = await fetch(urlOf(node) + path, init);
    const text = await answer.text();
    return answer.ok ? text : `${answer.status} ${JSON.parse(text).type}`;
  };
  /** Values of all kinds; the last word of what was said at eu is in the conflict's journal. */
  const writeIn = async (bucket: string, canary: string): Promise<void> => {
    const path = `/v1/kv/${bucket}`;
    await ask("eu", `${path}/value`, json("PUT", canary, { "idempotency-key": canary }));
    const headers = { "content-type": "text/plain" };
    await ask("eu", `/v1/documents/${bucket}/text`, { method: "PUT", headers, body: canary });
    await cluster.network({ cut: [["eu", "us"]] });
    for (const node of ["eu", "us"]) await ask(node, `${path}/torn`, json("PUT", `${canary} ${node}`));
    await cluster.network({ cut: [] });
    await cluster.converged();
    await ask("us", `${path}/torn`, json("PUT", "settled"));
    await cluster.converged();
  };

  // Not before the two have found each other.
  const encrypted = async (): Promise<unknown> => {
    const text = await ask("eu", "/v1/buckets/patients/key", { method: "PUT" });
    return text.startsWith("{") ? JSON.parse(text).nodes : text;
  };
  await expect.poll(encrypted, { timeout: 20_000 }).toMatchObject([{ state: "encrypted" }, { state: "encrypted" }]);
  await writeIn("patients", "a-secret-canary");
  await writeIn("birds", "a-public-canary");
  expect(await ask("us", "/v1/export?bucket=patients")).toContain("a-secret-canary");
  overStableFiles(() => cpSync(cluster.node("eu").dataDir, join(cluster.dir, "copy"), { recursive: true }));
  expect(JSON.parse(await ask("us", "/v1/buckets/patients/key", { method: "DELETE" })).nodes).toMatchObject([
    { state: "destroyed", keyIsLeft: null, plainIsLeft: false },
    { state: "destroyed", keyIsLeft: null, plainIsLeft: false },
  ]);
  for (const node of ["eu", "us"]) {
    expect(await ask(node, "/v1/kv/patients/value")).toBe("410 key-destroyed");
    expect(await ask(node, "/v1/export?bucket=patients")).toBe("410 key-destroyed");
  }
  expect(await ask("us", "/v1/export")).not.toContain("a-secret-canary");
  expect(filesWith("a-public-canary", cluster.dir)).toContainEqual(expect.stringContaining("/commits/"));
  expect(filesWith("a-secret-canary", cluster.dir)).toEqual([]);
  // A clean stop flushes the commit log to the files.
  for (const node of ["eu", "us"]) await cluster.kill(node, "SIGTERM");
  expect(filesWith("a-public-canary", cluster.node("eu").dataDir)).toContain("data.db");
  expect(filesWith("a-secret-canary", cluster.dir)).toEqual([]);
  expect(readFileSync(keyFile, "utf8")).toMatch(/^patients destroyed *\n$/);
});
