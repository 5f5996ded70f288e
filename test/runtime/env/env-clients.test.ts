import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, type IncomingHttpHeaders } from "node:http2";
import { Agent, type RequestOptions, request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Connection, Listener, Log } from "../../../src/runtime/env/env.ts";
import { type Authority, issue, makeAuthority, makeKeyPair } from "../../../src/security/pki/authority.ts";
import { tries } from "../../e2e/tried-clients.ts";
import { makeRealEnv } from "./listener-env.ts";

// What a node knows of its clients' connections, by HTTP/1.1 and HTTP/2.

const { works } = tries("Node.js (`node:http2`)");

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const folder = mkdtempSync(join(tmpdir(), "starling-clients-"));
const nodes = makeAuthority("birds");
const clients = makeAuthority("people");
let listener: Listener;
let seen: Connection[] = [];

interface Shown {
  readonly cert: string;
  readonly key: string;
}

function shown(authority: Authority, name: string, lifeMs = 86_400_000): Shown {
  const { privateKey, publicKey } = makeKeyPair();
  return { cert: issue(authority, { node: name, publicKey, hosts: [], lifeMs }), key: privateKey };
}

function filesFor(authority: string): { cert: string; key: string; ca: string; clients: string } {
  const files = {
    cert: join(folder, "crt"),
    key: join(folder, "key"),
    ca: join(folder, "ca"),
    clients: join(folder, "clients"),
  };
  const own = shown(nodes, "n1");
  writeFileSync(files.cert, own.cert);
  writeFileSync(files.key, own.key);
  writeFileSync(files.ca, nodes.certificate);
  writeFileSync(files.clients, authority);
  return files;
}

beforeAll(async () => {
  const { network } = makeRealEnv({ log: silentLog, tls: filesFor(clients.certificate) });
  listener = await network.serveHttp(
    { host: "127.0.0.1", port: 0 },
    (asked, _, by) => {
      if (by) seen.push(by);
      return new Response("", { headers: asked.url.endsWith("/last") ? { connection: "close" } : {} });
    },
    { requestTimeoutMs: 5_000, headerBytes: 4_096, connections: 10 },
    async ({ target }, by) => {
      if (by) seen.push(by);
      return { status: 200, headers: target === "/last" ? { connection: "close" } : {}, body: "" };
    },
  );
});
afterAll(async () => {
  await listener.close();
  rmSync(folder, { recursive: true });
});

function ask(path: string, options: RequestOptions): Promise<void> {
  const { host, port } = listener.local;
  return new Promise((resolve, reject) => {
    const asked = request({ host, port, path, ca: nodes.certificate, ...options }, (answer) =>
      answer.resume().on("end", resolve),
    );
    asked.on("error", reject).end();
  });
}

async function whoIs(certificate: Partial<Shown>): Promise<Connection["certificate"] | undefined> {
  seen = [];
  await ask("/", { agent: false, ...certificate });
  return seen[0]?.certificate;
}

test("a certificate says who asks when it is of clients' authority, and else why it doesn't", async () => {
  expect(await whoIs({})).toBeNull();
  expect(await whoIs(shown(clients, "till"))).toMatchObject({ name: "till", wrong: null });
  const wrongs = [shown(nodes, "n2"), shown(makeAuthority("fish"), "till"), shown(clients, "till", -60_000)];
  const why = [/signs no clients/, /not of the authority/, /ended on/];
  for (const [i, one] of wrongs.entries()) expect((await whoIs(one))?.wrong).toMatch(why[i] as RegExp);
});

test("the authority of nodes can't be that of clients", () => {
  const tls = filesFor(`${clients.certificate}${nodes.certificate}`);
  expect(() => makeRealEnv({ log: silentLog, tls })).toThrow(/it is the authority of nodes/);
  writeFileSync(tls.clients, clients.certificate);
});

test("all that is asked on a connection comes from the same one, until an answer is told to be the last", async () => {
  seen = [];
  const agent = new Agent({ keepAlive: true, maxSockets: 1, ...shown(clients, "till") });
  for (const path of ["/a", "/b", "/last", "/c"]) await ask(path, { agent });
  agent.destroy();
  const [a, b, last, c] = seen;
  expect([a === b, b === last, c === last, c?.certificate?.name]).toEqual([true, true, false, "till"]);
});

test("so it is by HTTP/2", async () => {
  seen = [];
  const { port } = listener.local;
  const session = connect(`https://127.0.0.1:${port}`, { ca: nodes.certificate, ...shown(clients, "till") });
  let ended: Promise<void> | undefined;
  for (const path of ["/a", "/b", "/last"]) {
    const stream = session.request({ ":path": path });
    const headers = await new Promise<IncomingHttpHeaders>((resolve, reject) =>
      stream.once("response", resolve).once("error", reject),
    );
    expect(headers[":status"]).toBe(200);
    stream.resume();
    await new Promise((resolve) => stream.once("close", resolve));
    ended ??= new Promise((resolve) => seen[0]?.onClose(resolve));
  }
  await ended;
  const [a, b, last] = seen;
  expect([a === b, b === last, a?.certificate?.name]).toEqual([true, true, "till"]);
  works("identifies itself by a certificate");
});

test("over HTTP/2, a client is told to continue however it spells that, as rclone needs", async () => {
  const session = connect(`https://127.0.0.1:${listener.local.port}`, { rejectUnauthorized: false });
  const statusFor = (expectation: string): Promise<unknown> =>
    new Promise((resolve) => {
      const stream = session.request({ ":method": "PUT", ":path": "/", expect: expectation });
      stream.on("continue", () => stream.end("a")).on("response", (headers) => resolve(headers[":status"]));
    });
  expect([await statusFor("100-Continue"), await statusFor("more")]).toEqual([200, 417]);
  session.destroy();
});
