import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { connect as connectSecurely } from "node:tls";
import { createDecoder, readVarString, readVarUint } from "lib0/decoding";
import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { Client } from "pg";
import { Agent, request } from "undici";
import { afterAll, beforeAll, expect, test } from "vitest";
import WebSocket from "ws";
import { fromHex } from "../../src/kernel/bytes.ts";
import { parseAddress } from "../../src/runtime/env/env.ts";
import { encodeFrame, FRAME, FrameReader, type Hello } from "../../src/runtime/transport/frames.ts";
import { makeHello } from "../../src/runtime/transport/handshake.ts";
import { RIGHTS } from "../api/http/declared-routes.ts";
import { freePorts, json, until } from "./cluster.ts";
import { LifeCluster, type LifeNode } from "./life.ts";
import { answered } from "./secure-gossip.ts";

// A secured node, everything that it listens to, and everybody whom it should refuse.

interface Problem {
  readonly status: number;
  readonly type: string;
  readonly detail: string;
}

const [birds, fish] = [new LifeCluster(true), new LifeCluster(true)];
let eu: LifeNode;
/** Was removed; its files are still there. */
let former: LifeNode;
/** Of another cluster. */
let eel: LifeNode;
let postgres = 0;
/** By what is wrong with each. */
let wrongTokens: Record<string, string>;
/** Good, of a role without rights. */
let powerless = "";
/** Does everything. */
let disk = "";
let before = "";

async function made<T>(node: LifeNode, method: string, path: string, body: unknown): Promise<T> {
  const response = await fetch(`${node.url}${path}`, json(method, body));
  const text = await response.text();
  expect({ path, status: response.status, text }).toMatchObject({ status: expect.toSatisfy((code) => code < 300) });
  return (text === "" ? undefined : JSON.parse(text)) as T;
}

const tokenOf = (
  node: LifeNode,
  role: string,
  more = {},
): Promise<{ readonly token: string; readonly secret: string }> =>
  made(node, "POST", "/v1/tokens", { roles: [role], ...more });

const fileOf = (node: LifeNode, name: string): string => readFileSync(join(node.dataDir, name), "utf8").trim();

/** All that a caller could change: what is agreed, what is stored, and who gossips. */
async function stateOf(node: LifeNode): Promise<string> {
  const view = async (path: string): Promise<Record<string, unknown>> =>
    (await (await fetch(`${node.url}${path}`)).json()) as Record<string, unknown>;
  const [{ hash }, { digest }, { nodes }] = [
    await view("/v1/config"),
    await view("/cluster/sync/status"),
    await view("/cluster/nodes"),
  ];
  return JSON.stringify([hash, digest, (nodes as { id: string }[]).map(({ id }) => id)]);
}

beforeAll(async () => {
  [postgres = 0] = await freePorts(1);
  eu = await birds.found("eu", "birds", "--postgres.bind", `127.0.0.1:${postgres}`);
  eel = await fish.found("eel", "fish");
  await birds.autopilot(eu);
  former = await birds.join("us", eu);
  await birds.kill("us");
  const remove = ["cluster", "remove", "us", "--cluster", "birds"];
  await until("us is removed", async () => (await birds.starling(eu, ...remove)).code === 0, 60_000);
  disk = fileOf(eu, "admin-token");
  await made(eu, "PUT", "/v1/kv/b/k", 1);
  await made(eu, "PUT", "/v1/tables/things", { bucket: "b", columns: [], indexes: [] });
  await made(eu, "PUT", "/v1/roles/nothing", { grants: [] });
  powerless = (await tokenOf(eu, "nothing", { label: "till" })).secret;
  const [expired, revoked, other] = await Promise.all([
    tokenOf(eu, "admin", { ttlMs: 1_000 }),
    tokenOf(eu, "admin"),
    tokenOf(eel, "admin"),
  ]);
  await fetch(`${eu.url}/v1/tokens/${revoked.token}`, { method: "DELETE" });
  const headers = { authorization: `Bearer ${expired.secret}` };
  await until("one expired", async () => (await fetch(`${eu.url}/v1/kv`, { headers })).status === 401, 5_000);
  const formerDisk = fileOf(former, "admin-token");
  wrongTokens = { expired: expired.secret, revoked: revoked.secret, "another cluster's": other.secret, formerDisk };
  before = await stateOf(eu);
});
afterAll(() => Promise.all([birds.stopAll(), fish.stopAll()]));

const UNKNOWN = "this token is unknown here, expired or revoked: ask an administrator for another";
const NO_TOKEN = "this node requires authentication: send a token as `Authorization: Bearer …`. A token has no spaces";
const unauthorized = (detail: string): Problem => ({ status: 401, type: "unauthorized", detail });
const EVIL = "https://evil.example";
const FOREIGN: Problem = {
  status: 403,
  type: "foreign-origin",
  detail: `a page of "${EVIL}" may not talk to this node: client.allowed_origins names those that may`,
};
const HTTPS_ONLY: Problem = { status: 400, type: "https-only", detail: "this port speaks HTTPS: use https://" };
const lacks = (verb: string, where: string): string =>
  `"till" lacks the right to ${verb} on ${where}: an administrator gives it by a role`;

interface Asker {
  readonly headers?: Record<string, string>;
  /** A certificate with its key. */
  readonly pem?: string;
  readonly url?: string;
}

/** What somebody is told on these routes: each answer once. */
async function told(routes: readonly string[], { headers, pem, url = eu.url }: Asker): Promise<Problem[]> {
  const shown = pem === undefined ? {} : { cert: pem, key: pem };
  const dispatcher = new Agent({ connect: { ca: fileOf(eu, "security/authority.crt"), ...shown }, connections: 4 });
  const answers = routes.map(async (route): Promise<string> => {
    const [method = "", path = ""] = route.split(" ");
    const real = path.replace("{bucket}", "b").replace("{key}", "k").replace("{id}", "none");
    const { statusCode: status, body } = await request(`${url}${real}`, {
      dispatcher,
      method: method.toUpperCase() as "GET",
      headers: { "content-type": "application/json", accept: "text/event-stream, */*", ...headers },
      ...(method !== "get" && { body: "{}" }),
    });
    const { type, detail } = (await body.json()) as Problem;
    return JSON.stringify({ status, type, detail } satisfies Problem);
  });
  const different = new Set(await Promise.all(answers));
  await dispatcher.close();
  return [...different].map((text) => JSON.parse(text));
}

const as = (token: string, more: Record<string, string> = {}): Asker => ({
  headers: { authorization: `Bearer ${token}`, ...more },
});

test("no route, event streams and live queries included, is open to any of them", async () => {
  const { paths } = (await (await fetch(`${eu.url}/openapi.json`)).json()) as { paths: Record<string, object> };
  const all = Object.entries(paths).flatMap(([path, methods]) => Object.keys(methods).map((one) => `${one} ${path}`));
  expect(all.filter((route) => !(route in RIGHTS))).toEqual([]);
  expect(all).toEqual(expect.arrayContaining(["get /cluster/events", "get /v1/changes", "post /v1/query"]));
  const guarded = all.filter((route) => RIGHTS[route] !== "open");
  expect(await told(guarded, {})).toEqual([unauthorized(NO_TOKEN)]);
  expect(await told(guarded, { pem: fileOf(former, "security/node.pem") })).toEqual([unauthorized(NO_TOKEN)]);
  for (const [whose, token] of Object.entries(wrongTokens))
    expect([whose, await told(guarded, as(token))]).toEqual([whose, [unauthorized(UNKNOWN)]]);
  expect(await told(all, as(disk, { origin: EVIL }))).toEqual([FOREIGN]);
  expect(await told(all, { ...as(disk), url: eu.url.replace("https", "http") })).toEqual([HTTPS_ONLY]);
  const withRight = guarded.filter((route) => RIGHTS[route] !== "known" && RIGHTS[route] !== "caller");
  for (const { status, type, detail } of await told(withRight, as(powerless))) {
    expect({ status, type }).toEqual({ status: 403, type: "forbidden" });
    expect(detail).toMatch(/^"till" lacks the right to [a-z]+ on (all buckets|any bucket|bucket b): an administrator /);
  }
  expect(await stateOf(eu)).toBe(before);
});

/** What becomes of an editor's connection: the problem that it gets, or null. */
function connected(path: string, token?: string, { origin, url = eu.url }: { origin?: string; url?: string } = {}) {
  const query = token === undefined ? "" : `?access_token=${token}`;
  const options = { ca: fileOf(eu, "security/authority.crt"), ...(origin && { origin }) };
  const socket = new WebSocket(`${url.replace("http", "ws")}${path}${query}`, options);
  return new Promise<Problem | null>((resolve, reject) => {
    const end = (problem: Problem | null): void => {
      socket.terminate();
      resolve(problem);
    };
    socket.on("error", reject);
    socket.on("unexpected-response", (_, response) => {
      response.setEncoding("utf8").on("data", (text: string) => {
        const { status, type, detail } = JSON.parse(text) as Problem;
        end({ status, type, detail });
      });
    });
    // Hocuspocus' clients say who they are for each document.
    socket.on("open", () => (path.includes("hocuspocus") ? socket.send(introduction(token ?? "")) : end(null)));
    socket.on("message", (bytes: Buffer) => {
      const input = createDecoder(new Uint8Array(bytes));
      const [, , isDenied] = [readVarString(input), readVarUint(input), readVarUint(input) === 1];
      end(isDenied ? { status: 101, type: "denied", detail: readVarString(input) } : null);
    });
  });
}

function introduction(token: string): Uint8Array {
  const out = createEncoder();
  writeVarString(out, "k");
  for (const number of [2, 0]) writeVarUint(out, number);
  writeVarString(out, token);
  return toUint8Array(out);
}

test("nor is an editor's socket", async () => {
  const all = (await connected("/v1/nonsense", disk))?.detail.match(/\/v1\/[\w/{}]+/g) ?? [];
  // Each stream in this socket says by itself who asks (test/api/http/stream-socket.test.ts).
  let paths = all.filter((path) => path !== "/v1/streams");
  expect(paths.length).toBeGreaterThanOrEqual(3);
  const refused = async (detail: string, ...caller: [string?, { origin?: string; url?: string }?]): Promise<void> => {
    for (const named of paths) {
      const path = named.replace("{bucket}", "b").replace("{key}", "k");
      expect([path, await connected(path, ...caller)]).toEqual([path, expect.objectContaining({ detail })]);
    }
  };
  await refused(NO_TOKEN);
  for (const token of Object.values(wrongTokens)) await refused(UNKNOWN, token);
  await refused(lacks("read", "bucket b"), powerless);
  paths = all;
  await refused(FOREIGN.detail, disk, { origin: EVIL });
  await refused(HTTPS_ONLY.detail, disk, { url: eu.url.replace("https", "http") });
  expect(await stateOf(eu)).toBe(before);
});

test("nor the port for clients of Postgres", async () => {
  const ssl = { ca: fileOf(eu, "security/authority.crt") };
  const asked = async (password: string, secure: object | false = ssl): Promise<string> => {
    const client = new Client({ host: "127.0.0.1", port: postgres, user: "a", database: "a", password, ssl: secure });
    client.on("error", () => {});
    try {
      await client.connect();
      return JSON.stringify((await client.query("SELECT key FROM things")).rows);
    } catch (error) {
      return String(error);
    } finally {
      await client.end().catch(() => {});
    }
  };
  await expect.poll(() => asked(disk), { timeout: 20_000 }).toBe('[{"key":"k"}]');
  expect(await asked(disk, false)).toContain("this node talks by TLS only: use sslmode=require");
  for (const token of ["", ...Object.values(wrongTokens)]) expect(await asked(token)).toContain(UNKNOWN);
  expect(await asked(powerless)).toContain("no such table: things");
  expect(await stateOf(eu)).toBe(before);
});

/** What a member answers to a hello. */
function greeted(hello: Hello, pem: string | null): Promise<string> {
  const at = parseAddress(eu.flags[eu.flags.indexOf("--peer.bind") + 1] ?? "");
  const shown = { cert: pem ?? "", key: pem ?? "" };
  const socket = pem === null ? connect(at) : connectSecurely({ ...at, ...(pem && shown), rejectUnauthorized: false });
  const reader = new FrameReader();
  return new Promise((resolve) => {
    socket.on("data", (bytes: Buffer) => {
      const [frame] = reader.push(new Uint8Array(bytes));
      if (frame) resolve(frame.type === FRAME.refuse ? (frame.body as { reason: string }).reason : "welcome");
    });
    socket.once("close", () => resolve("not a word")).on("error", () => {});
    socket.write(encodeFrame(FRAME.hello, hello));
  });
}

test("nor the port for peers, who say that they are us", async () => {
  const { id, salt } = JSON.parse(fileOf(eu, "cluster.json"));
  const { config } = (await (await fetch(`${eu.url}/v1/config`)).json()) as { config: { partitionBits: number } };
  const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());
  const cluster = { id, salt: fromHex(salt) };
  const layout = { partitionBits: config.partitionBits, leafBits: 10 };
  const mine = makeHello({ cluster, layout, node: { id: "us", region: "us" } }, sha256);
  const [own, other] = [former, eel].map((node) => fileOf(node, "security/node.pem")) as [string, string];
  for (const traffic of ["control", "delta", "bulk", "security"] as const) {
    const hello: Hello = { ...mine, traffic };
    expect(await greeted(hello, null)).toBe("not a word");
    expect(await greeted(hello, "")).toBe("the caller isn't us: it shows no certificate");
    expect(await greeted(hello, other)).toMatch(/^the caller isn't us: its certificate is not of the authority /);
    // It may hear on control links that it was removed, and nothing else.
    const answer = traffic === "control" ? "welcome" : "us is no member of birds any more (removed, by disk)";
    expect([traffic, await greeted(hello, own)]).toEqual([traffic, answer]);
  }
  expect(await stateOf(eu)).toBe(before);
});

test("nor gossip, by UDP or TCP", async () => {
  const [keys, others] = [eu, eel].map((node) => fileOf(node, "security/gossip.keys").split(","));
  const by = (asker: readonly string[] = []): ReturnType<typeof answered> => answered(eu.gossip, asker, keys ?? []);
  expect(await by(keys)).toEqual({ udp: true, tcp: true });
  for (const wrong of [[], others]) expect(await by(wrong)).toEqual({ udp: false, tcp: false });
  expect(await stateOf(eu)).toBe(before);
});
