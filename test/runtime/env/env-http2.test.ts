import { mkdtempSync, rmSync } from "node:fs";
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type OutgoingHttpHeaders,
} from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Listener, Log } from "../../../src/runtime/env/env.ts";
import { tries } from "../../e2e/tried-clients.ts";
import { writeCertificate } from "./certificate-kit.ts";
import { makeRealEnv } from "./listener-env.ts";

// The client port with certificates, asked by HTTP/2 as browsers do: all in one connection.

const { works } = tries("Node.js (`node:http2`)");

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const folder = mkdtempSync(join(tmpdir(), "starling-http2-"));
const HEADER_BYTES = 4_096;
const LARGE = new Uint8Array(2 ** 20);
const encoder = new TextEncoder();

let listener: Listener;
let session: ClientHttp2Session;

beforeAll(async () => {
  const { tls, ca } = await writeCertificate(folder);
  const { network } = makeRealEnv({ log: silentLog, tls });
  listener = await network.serveHttp(
    { host: "127.0.0.1", port: 0 },
    async (asked) => {
      if (asked.url.endsWith("/large")) return new Response(LARGE);
      if (!asked.url.endsWith("/events"))
        return new Response(`${asked.method} ${new URL(asked.url).pathname} ${await asked.text()}`);
      return new Response(new ReadableStream({ start: (events) => events.enqueue(encoder.encode("begun")) }));
    },
    { requestTimeoutMs: 300, headerBytes: HEADER_BYTES, connections: 1 },
    async () => ({ status: 500, headers: {}, body: "HTTP/1.1 only" }),
  );
  session = connect(`https://127.0.0.1:${listener.local.port}`, { ca });
});
afterAll(async () => {
  session.destroy();
  await listener.close();
  rmSync(folder, { recursive: true });
});

/** Its first piece, or the code with which it ended without one. */
function answerTo(stream: ClientHttp2Stream): Promise<string | number> {
  return new Promise((resolve) => {
    stream.setEncoding("utf8").once("data", resolve);
    stream.on("error", () => {}).once("close", () => resolve(stream.rstCode ?? 0));
  });
}

function ask(path: string, body?: string, headers: OutgoingHttpHeaders = {}): Promise<string | number> {
  const stream = session.request({ ":path": path, ":method": body === undefined ? "GET" : "PUT", ...headers });
  stream.end(body);
  return answerTo(stream);
}

test("twenty streams of events stay open in one connection, and requests beside them are answered", async () => {
  const streams = await Promise.all(Array.from({ length: 20 }, () => ask("/events")));
  expect(new Set(streams)).toEqual(new Set(["begun"]));
  expect(await ask("/k", "x".repeat(10))).toBe("PUT /k xxxxxxxxxx");
  expect(await ask("/a/%2E./k")).toContain("bad-url");
  works("twenty streams of events beside requests in one connection");
});

test("a body that stands still, and headers over the limit, end their request and no other", async () => {
  const slow = session.request({ ":path": "/k", ":method": "PUT" });
  slow.write("a");
  expect(await answerTo(slow)).toBe(constants.NGHTTP2_CANCEL);
  const large = session.request({ ":path": "/k", filler: "x".repeat(HEADER_BYTES) }).resume();
  expect(await new Promise((resolve) => large.once("response", resolve))).toMatchObject({
    ":status": 431,
    "access-control-allow-origin": "*",
  });
  expect(await ask("/k", "", { filler: "x".repeat(2 * HEADER_BYTES) })).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
  expect(await ask("/k", "b")).toBe("PUT /k b");
});

/** How many bytes an answer has, or the code with which it ended early. */
function sizeOf(stream: ClientHttp2Stream): Promise<number | string> {
  return new Promise((resolve) => {
    let bytes = 0;
    stream.on("data", (piece: Buffer) => {
      bytes += piece.length;
    });
    stream.on("error", () => {}).once("close", () => resolve(stream.rstCode ? `reset ${stream.rstCode}` : bytes));
  });
}

test("eighty answers of 1 MiB come whole in one connection, though their client begins to read late", async () => {
  const streams = Array.from({ length: 80 }, () => session.request({ ":path": "/large" }));
  await new Promise((resolve) => streams[0]?.once("response", resolve));
  expect(new Set(await Promise.all(streams.map(sizeOf)))).toEqual(new Set([LARGE.length]));
  works("eighty answers of 1 MiB at once");
});

test("a client may send 4 MiB of a body before the node has read any, as over HTTP/1.1", async () => {
  expect(await ask("/k", "b")).toBe("PUT /k b");
  expect(session.remoteSettings.initialWindowSize).toBeGreaterThanOrEqual(4 * 2 ** 20);
  expect(session.state.remoteWindowSize).toBeGreaterThanOrEqual(4 * 2 ** 20);
  works("a window of 4 MiB for bodies");
});

test("a node that stops ends the connection", async () => {
  const closed = new Promise((resolve) => session.once("close", resolve));
  await listener.close();
  await closed;
});
