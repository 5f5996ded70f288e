import { connect } from "node:net";
import { setTimeout } from "node:timers/promises";
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { toHex, utf8 } from "../../../src/kernel/bytes.ts";
import type { BufferedHandler, HttpHandler, Listener, Log } from "../../../src/runtime/env/env.ts";
import { makeRealEnv } from "./listener-env.ts";

// Two readers of one protocol that understand one request differently are how requests are smuggled past a guard (RFC 9112,
// 11.2). So whatever is sent gets the same answer from Node's server as from the reader of whole requests before it.

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const env = makeRealEnv({ log: silentLog });
const LIMITS = { requestTimeoutMs: 10_000, headerBytes: 1_024, connections: 100 };
const LARGE = toHex(utf8("large"));
const SLOW = toHex(utf8("slow"));
const ASKED_FOR = ["host", "x-a", "x-long-name", "content-type", "content-length"];

/** For a body "large" more than the system takes at once, for "slow" not at once. */
async function described(line: string, headers: Pick<Headers, "get">, body: Uint8Array): Promise<string> {
  if (toHex(body) === SLOW) await setTimeout(4);
  if (toHex(body) === LARGE) return `${line}${"z".repeat(3_000_000)}`;
  return [line, ...ASKED_FOR.map((name) => `${name}=${headers.get(name)}`), toHex(body)].join("\n");
}

const handler: HttpHandler = async (request, atHand) => {
  const { pathname, search } = new URL(request.url);
  const body = atHand ?? new Uint8Array(await request.arrayBuffer());
  return new Response(await described(`${request.method} ${pathname}${search}`, request.headers, body));
};

let readWhole = 0;
const whole: BufferedHandler = async ({ method, target, headers, body }) => {
  readWhole += 1;
  const headersOfAnswer = { "content-type": "text/plain;charset=UTF-8" };
  const asUrl = target.replace(/^([^?]*)\?$/, "$1"); // an empty search is none
  return { status: 200, headers: headersOfAnswer, body: await described(`${method} ${asUrl}`, headers, body) };
};

let nodes: Listener;
let both: Listener;

beforeAll(async () => {
  const here = { host: "127.0.0.1", port: 0 };
  nodes = await env.network.serveHttp(here, handler, LIMITS);
  both = await env.network.serveHttp(here, handler, LIMITS, whole);
});

afterAll(async () => {
  await Promise.all([nodes.close(), both.close()]);
});

/** What follows a request's end may be refused before or after its answer is out: only then can it be told so. */
const AFTERWARDS = /(?<=.)HTTP\/1\.1 400 Bad Request\r\nAccess-Control-Allow-Origin: \*\r\n\r\n.*$/s;

/** Status and body of the answer, or of all of them. */
function ask({ local }: Listener, ...pieces: readonly Buffer[]): Promise<string> {
  return new Promise((resolve) => {
    const parts: Buffer[] = [];
    const socket = connect({ ...local, noDelay: true }, async () => {
      for (const piece of pieces.slice(0, -1)) {
        socket.write(piece);
        await setTimeout(1); // so that it arrives alone
      }
      socket.end(pieces.at(-1) ?? "");
    });
    socket.on("data", (part: Buffer) => parts.push(part));
    socket.on("error", () => {}); // `close` follows
    socket.on("close", () => {
      const text = Buffer.concat(parts).toString("latin1");
      const isHeader = /^(?:date|connection|keep-alive|content-length|content-type|transfer-encoding): .*\r\n/gim;
      resolve(text.replaceAll(isHeader, "").replace(AFTERWARDS, ""));
    });
  });
}

const oneOf = (...values: readonly string[]): fc.Arbitrary<string> => fc.constantFrom(...values);
const mostly = (usual: string, ...odd: readonly string[]): fc.Arbitrary<string> =>
  fc.oneof({ weight: 15, arbitrary: fc.constant(usual) }, { weight: 1, arbitrary: oneOf(...odd) });

/** Of these, several in a row. */
const TARGET_PARTS = '/ a /. /.. . %2e %2F %C3%A9 % ? = & + ~ _ # \\ | " < é * @ :'.split(" ");
const HEADER_NAMES = "X-A x-a X-Long-Name Content-Type Connection Host Expect Upgrade Transfer-Encoding é".split(" ");
const HEADER_VALUES = [
  "a",
  "",
  "a b ",
  "\t a\t ",
  "keep-alive",
  "close",
  "100-continue",
  "chunked",
  "é",
  "\xa0a\xa0",
  "a\r\n b",
];

const target = fc.array(oneOf(...TARGET_PARTS), { maxLength: 6 }).map((parts) => `/k${parts.join("")}`);
const line = fc
  .tuple(
    mostly("PUT", "GET", "DELETE", "POST", "PATCH", "HEAD", "OPTIONS", "put", "PROPFIND"),
    target,
    mostly("HTTP/1.1", "HTTP/1.0", "HTTP/1.2"),
  )
  .map((parts) => parts.join(" "));
const header = fc
  .tuple(oneOf(...HEADER_NAMES, "X A"), oneOf(":", ": ", ":\t", " : "), oneOf(...HEADER_VALUES, "x".repeat(900)))
  .map((parts) => parts.join(""));
const request = fc
  .record({
    line,
    host: mostly("Host: a:1", "Host: A.b", "Host: [::1]:80", "Host: a/b", "Host:", "X-B: b", "Host: é"),
    headers: fc.array(header, { maxLength: 3 }),
    body: oneOf("", "x", "GET / HTTP/1.1\r\nHost: b\r\n\r\n", "é".repeat(200)),
    length: mostly("right", "none", "short", "long", "0x1", "+1", "1, 1"),
    lineEnd: mostly("\r\n", "\n"),
  })
  .map(({ line: first, host, headers, body, length, lineEnd }) => {
    const lengths: Record<string, string> = {
      right: `${body.length}`,
      short: `${Math.max(0, body.length - 1)}`,
      long: `${body.length + 1}`,
    };
    const framing = length === "none" ? [] : [`Content-Length: ${lengths[length] ?? length}`];
    return Buffer.from([first, host, ...headers, ...framing, "", body].join(lineEnd), "latin1");
  });

test("what came in one piece means to the reader of whole requests what it means to Node's server", async () => {
  await fc.assert(
    fc.property(request, async (bytes) => {
      const [expected, found] = await Promise.all([ask(nodes, bytes), ask(both, bytes)]);
      expect(found).toBe(expected);
    }),
    { numRuns: 2_000 },
  );
  // Else it was Node's server twice.
  expect(readWhole).toBeGreaterThan(200);
});

/** Sound ones, one after the other, cut anywhere. */
const conversation = fc
  .record({
    bodies: fc.array(
      fc.oneof({ weight: 20, arbitrary: oneOf("", "x".repeat(500), "slow") }, { weight: 1, arbitrary: oneOf("large") }),
      { minLength: 1, maxLength: 6 },
    ),
    cuts: fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 8 }),
    cutsBetween: fc.boolean(),
  })
  .map(({ bodies, cuts, cutsBetween }) => {
    const requests = bodies.map((body, i) =>
      [`PUT /${i} HTTP/1.1`, "Host: a", `Content-Length: ${body.length}`, "", body].join("\r\n"),
    );
    const text = requests.join("");
    const ends = requests.map((_, i) => requests.slice(0, i + 1).join("").length);
    const at = [0, ...cuts.map((cut) => Math.floor(cut * text.length)), ...(cutsBetween ? ends : []), text.length];
    const sorted = [...new Set(at)].sort((a, b) => a - b);
    return sorted.slice(1).map((end, i) => Buffer.from(text.slice(sorted[i], end)));
  });

test("each request on a connection gets its answer, in turn, however they are cut", async () => {
  readWhole = 0;
  await fc.assert(
    fc.property(conversation, async (pieces) => {
      const [expected, found] = await Promise.all([ask(nodes, ...pieces), ask(both, ...pieces)]);
      expect(found).toBe(expected);
    }),
    { numRuns: 150 },
  );
  expect(readWhole).toBeGreaterThan(50);
});

test("an answer with a line break in a header is a failure of ours, and not sent", async () => {
  const broken: BufferedHandler = async () => ({ status: 200, headers: { "x-a": "a\r\nx-b: b" }, body: "" });
  const listener = await env.network.serveHttp({ host: "127.0.0.1", port: 0 }, handler, LIMITS, broken);
  try {
    const answer = await ask(listener, Buffer.from("PUT /k HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n"));
    expect(answer).toMatch(/^HTTP\/1\.1 500 /);
    expect(answer).not.toContain("x-b");
  } finally {
    await listener.close();
  }
});
