import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { WebSocket } from "ws";
import { present } from "../../../src/kernel/assert.ts";
import { sizesOf } from "../../../src/kernel/memory-sizes.ts";
import { GRANTED_CONNECTIONS } from "../../../src/runtime/env/connections.ts";
import type { Log } from "../../../src/runtime/env/env.ts";
import { LARGE_REQUEST_BYTES, REQUEST_BYTES } from "../../../src/runtime/env/real/arriving-requests.ts";
import { collectAll } from "../../../src/runtime/env/real/collector.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";
import { writeCertificate } from "./certificate-kit.ts";

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const LARGE = LARGE_REQUEST_BYTES / REQUEST_BYTES;
const PATIENCE = { timeout: 20_000 };

/** A server of a node with 256 MiB, whose handler waits for each body, or refuses it. */
async function smallServer(tls?: Awaited<ReturnType<typeof writeCertificate>>["tls"], refuses = false) {
  const env = makeRealEnv({ log: silentLog, memoryBytes: 256 * 2 ** 20, ...(tls && { tls }) });
  const { network, account } = env;
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections: 1_000 };
  const read = (request: Request) =>
    request.arrayBuffer().then(
      ({ byteLength }) => new Response(String(byteLength)),
      () => new Response(null, { status: 400 }),
    );
  const handler = refuses ? () => new Response(null, { status: 503 }) : read;
  const listener = await network.serveHttp({ host: "127.0.0.1", port: 0 }, handler, limits);
  onTestFinished(() => listener.close());
  const begin = (bodyBytes: number) => {
    const socket = connect({ ...listener.local, allowHalfOpen: true }).on("error", () => {});
    onTestFinished(() => void socket.destroy());
    socket.write(`PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: ${bodyBytes}\r\n\r\n`);
    return socket;
  };
  /** In small requests. */
  const counted = () => account.bytesOf("requests") / REQUEST_BYTES;
  /** How many large requests are admitted. */
  const fitting = Math.floor(account.bytesMax / 2 / ((1 + sizesOf(env).briefMargin) * LARGE_REQUEST_BYTES)) + 1;
  return { account, begin, counted, fitting, port: listener.local.port, connections: () => listener.connections?.() };
}

test("a request counts until its body has arrived, or its client has left", async () => {
  const { begin, counted } = await smallServer();
  const [finishing, leaving] = [begin(2), begin(2)];
  await vi.waitFor(() => expect(counted()).toBe(2), PATIENCE);
  finishing.write("ab");
  await vi.waitFor(() => expect(counted()).toBe(1), PATIENCE);
  leaving.destroy();
  await vi.waitFor(() => expect(counted()).toBe(0), PATIENCE);
});

test("stalled uploads leave half of the account, and further ones are refused and closed", async () => {
  const { begin, counted, fitting } = await smallServer();
  for (let i = 0; i < fitting; i++) begin(1_000_000);
  await vi.waitFor(() => expect(counted()).toBe(fitting * LARGE), PATIENCE);

  const refused = begin(1_000_000);
  expect((await refused.toArray()).join("")).toMatch(
    /^HTTP\/1.1 503 .*retry-after: 1.*Connection: close.*"type":"overloaded"/s,
  );

  const small = begin(2);
  await vi.waitFor(() => expect(counted()).toBe(fitting * LARGE + 1), PATIENCE);
  small.write("ab");
  expect(String(await once(small, "data"))).toMatch(/^HTTP\/1.1 200 /);
});

test("a handler's refusal of a large body that is still arriving tells the client not to reuse the connection", async () => {
  const { network } = makeRealEnv({ log: silentLog });
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections: 10 };
  const refuse = () => new Response(null, { status: 503 });
  const listener = await network.serveHttp({ host: "127.0.0.1", port: 0 }, refuse, limits);
  onTestFinished(() => listener.close());
  const refusalOf = async (bodyBytes: number) => {
    const socket = connect(listener.local).on("error", () => {});
    onTestFinished(() => void socket.destroy());
    socket.write(`PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: ${bodyBytes}\r\n\r\n`);
    return String(await once(socket, "data"));
  };
  expect(await refusalOf(1_000_000)).toContain("Connection: close");
  expect(await refusalOf(100)).toContain("Connection: keep-alive");
});

test.for(["its handler", "the account", "the port"])("a body that %s has refused takes no memory", async (refuser) => {
  const { account, begin, counted, fitting, connections } = await smallServer(undefined, refuser === "its handler");
  if (refuser === "the account") {
    for (let i = 0; i < fitting; i++) begin(1_000_000);
    await vi.waitFor(() => expect(counted()).toBe(fitting * LARGE), PATIENCE);
  } else if (refuser === "the port") {
    for (let i = 0; i < GRANTED_CONNECTIONS; i++) begin(2);
    await vi.waitFor(async () => expect(await connections()).toBe(GRANTED_CONNECTIONS), PATIENCE);
    account.claim("overhead").resize(1);
  }
  const piece = Buffer.alloc(2 ** 20);
  const socket = begin(100 * piece.length);
  expect(String(await once(socket, "data"))).toMatch(/^HTTP\/1.1 503 /);
  collectAll();
  const before = process.memoryUsage().arrayBuffers;
  let most = before;
  for (let i = 0; i < 20; i++) {
    await new Promise((resolve) => socket.write(piece, resolve));
    most = Math.max(most, process.memoryUsage().arrayBuffers);
  }
  expect(most - before).toBeLessThan(piece.length);
});

test("uploads over HTTP/2 count too, and a refusal leaves their connection open", async () => {
  const folder = mkdtempSync(join(tmpdir(), "starling-arriving-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { tls, ca } = await writeCertificate(folder);
  const { counted, fitting, port } = await smallServer(tls);
  const sessions = Array.from({ length: 6 }, () => connectHttp2(`https://127.0.0.1:${port}`, { ca }));
  onTestFinished(() => {
    for (const session of sessions) session.destroy();
  });
  const begin = (index: number, bodyBytes: number) =>
    present(sessions[index % sessions.length], "the session")
      .request({ ":method": "PUT", "content-length": bodyBytes })
      .on("error", () => {});
  for (let i = 0; i < fitting; i++) begin(i, 1_000_000);
  await vi.waitFor(() => expect(counted()).toBe(fitting * LARGE), PATIENCE);

  const refused = begin(0, 1_000_000);
  const closed = new Promise((resolve) => refused.resume().once("close", resolve));
  expect(await once(refused, "response")).toContainEqual(expect.objectContaining({ ":status": 503 }));
  await closed;

  expect((await begin(0, 2).end("ab").toArray()).join("")).toBe("2");
  await vi.waitFor(() => expect(counted()).toBe(fitting * LARGE), PATIENCE);
});

test("a process that is larger than its plan closes further connections of HTTP/2, and serves those that it has", async () => {
  const folder = mkdtempSync(join(tmpdir(), "starling-arriving-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { tls, ca } = await writeCertificate(folder);
  const { account, port, connections } = await smallServer(tls);
  const open = () => {
    const session = connectHttp2(`https://127.0.0.1:${port}`, { ca }).on("error", () => {});
    onTestFinished(() => session.destroy());
    return session;
  };
  const put = async (session: ReturnType<typeof open>) =>
    (await session.request({ ":method": "PUT" }).end("ab").toArray()).join("");
  const first = open();
  expect(await put(first)).toBe("2");
  for (let i = 0; i < GRANTED_CONNECTIONS; i++) {
    const silent = connect(port, "127.0.0.1").on("error", () => {});
    onTestFinished(() => void silent.destroy());
  }
  await vi.waitFor(async () => expect(await connections()).toBe(GRANTED_CONNECTIONS + 1), PATIENCE);
  account.claim("overhead").resize(1);
  expect(await put(open()).catch(() => "")).toBe("");
  expect(await put(first)).toBe("2");
});

test("a request whose client has reset the connection before it was accepted isn't started", async ({ skip }) => {
  skip(process.platform !== "linux", "needs Linux");
  const { network } = makeRealEnv({ log: silentLog, clientThreads: 0 });
  const paths: string[] = [];
  const handler = ({ url }: Request) => new Response(String(paths.push(new URL(url).pathname)));
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections: 10 };
  const listener = await network.serveHttp({ host: "127.0.0.1", port: 0 }, handler, limits);
  onTestFinished(() => listener.close());
  const { port } = listener.local;

  // This process accepts nothing until the client has ended.
  const client = `const socket = require("node:net").connect(${port}, "127.0.0.1");
      socket.write("GET /abandoned HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n", () => socket.resetAndDestroy());`;
  execFileSync(process.execPath, ["-e", client]);
  await (await fetch(`http://127.0.0.1:${port}/awaited`)).text();
  expect(paths).toEqual(["/awaited"]);
});

test("a WebSocket's incomplete message counts, and one that doesn't fit closes its socket", async () => {
  const { network, account } = makeRealEnv({ log: silentLog, memoryBytes: 256 * 2 ** 20 });
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections: 10, messageBytes: 2 ** 26 };
  const sizes: number[] = [];
  const listener = await network.serveHttp(
    { host: "127.0.0.1", port: 0 },
    () => new Response(),
    limits,
    undefined,
    async () => (socket) => socket.open({ onMessage: ({ length }) => sizes.push(length), onClose() {} }),
  );
  onTestFinished(() => listener.close());
  const used = () => account.bytesMax - account.freeBytes("requests");
  const client = new WebSocket(`ws://127.0.0.1:${listener.local.port}`).on("error", () => {});
  onTestFinished(() => client.terminate());
  await once(client, "open");
  const piece = Buffer.alloc(2 ** 20);

  client.send(piece, { fin: false });
  await vi.waitFor(() => expect(used()).toBeGreaterThanOrEqual(2 * piece.length), PATIENCE);
  client.send(piece);
  await vi.waitFor(() => expect(sizes).toEqual([2 * piece.length]), PATIENCE);
  expect(used()).toBeLessThan(100);

  const others = account.claim("background");
  others.resize(account.bytesMax);
  client.send(piece, { fin: false });
  expect((await once(client, "close"))[0]).toBe(1013);
  others.release();
  await vi.waitFor(() => expect(used()).toBe(0), PATIENCE);
});
