import { connect, type Socket } from "node:net";
import { afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { fromUtf8 } from "../../../src/kernel/bytes.ts";
import type { BufferedRequest, BufferedResponse, Listener, Log } from "../../../src/runtime/env/env.ts";
import { wait } from "../../../src/runtime/env/env-claims.test-kit.ts";
import { makeRealEnv } from "./listener-env.ts";

// The real server against clients that do everything wrong. Limits are short so that the tests are.

const LIMITS = { requestTimeoutMs: 150, headerBytes: 2_048, connections: 4, idleTimeoutMs: 400 };

interface LogLine {
  readonly level: string;
  readonly event: string;
  readonly fields: Record<string, unknown>;
}

let lines: LogLine[];
let handled: string[];
let bodies: string[];
/** Of what was handed over beside each request. */
let atHand: (string | undefined)[];
let listener: Listener;
let sockets: Socket[];
/** Lets requests to /held go on. */
let release: () => void;
let released: Promise<void>;

function recordingLog(): Log {
  const line =
    (level: string) =>
    (event: string, fields: Record<string, unknown> = {}): void =>
      void lines.push({ level, event, fields });
  return {
    info: line("info"),
    warn: line("warn"),
    error: line("error"),
    debug: line("debug"),
    child: recordingLog,
  };
}

const env = makeRealEnv({ log: recordingLog() });

async function handle(request: Request, given?: Uint8Array): Promise<Response> {
  const { pathname } = new URL(request.url);
  handled.push(`${request.method} ${pathname}`);
  atHand.push(given && fromUtf8(given));
  if (pathname === "/throw") throw new Error("planted");
  if (pathname === "/early") return new Response("too large", { status: 413 });
  if (pathname === "/held") await released;
  if (pathname === "/large") return new Response("x".repeat(LARGE_BYTES));
  try {
    const body = await request.text();
    bodies.push(body);
    return new Response(`${body.length} bytes`);
  } catch (error) {
    bodies.push(`broke off: ${(error as Error).message}`);
    return new Response("never seen", { status: 500 });
  }
}

/** As `handle`, of plain data. */
async function handleWhole({ method, target, body }: BufferedRequest): Promise<BufferedResponse> {
  const request = new Request(`http://a${target}`, { method, ...(method !== "GET" && { body: body.slice() }) });
  const response = await handle(request, method === "GET" ? undefined : body);
  return { status: response.status, headers: Object.fromEntries(response.headers), body: await response.text() };
}

/** Who is asked first. */
let first: typeof handleWhole | undefined;

beforeEach(async () => {
  lines = [];
  handled = [];
  bodies = [];
  atHand = [];
  sockets = [];
  released = new Promise((resolve) => {
    release = resolve;
  });
  listener = await env.network.serveHttp({ host: "127.0.0.1", port: 0 }, handle, LIMITS, first);
});

afterEach(async () => {
  release();
  for (const socket of sockets) socket.destroy();
  await listener.close();
});

/** All that the server sends until it closes the connection, or until `until` is in it. */
function talk(say: (socket: Socket) => void, until?: RegExp): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ ...listener.local, allowHalfOpen: true });
    sockets.push(socket);
    let heard = "";
    socket.on("connect", () => say(socket));
    socket.on("data", (bytes) => {
      heard += bytes.toString();
      if (until?.test(heard)) resolve(heard);
    });
    socket.on("error", () => {}); // `close` follows
    socket.on("end", () => socket.end());
    socket.on("close", () => resolve(heard));
  });
}

/** More than the system takes for a client that doesn't read. */
const LARGE_BYTES = 40_000_000;

const GOOD = "GET /good HTTP/1.1\r\nHost: a\r\n\r\n";

/** What the test has caused comes, but not at once. */
async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await wait(env, 2);
}

async function expectBrokenOff(): Promise<void> {
  await until(() => bodies.length > 0);
  expect(bodies).toEqual([expect.stringContaining("broke off")]);
}

async function expectServing(): Promise<void> {
  expect(await talk((socket) => socket.write(GOOD), /0 bytes/)).toMatch(/^HTTP\/1\.1 200 /);
}

function expectProblem(answer: string, status: number, type: string): void {
  const [head, body] = answer.split("\r\n\r\n");
  expect(head).toMatch(new RegExp(`^HTTP/1\\.1 ${status} `));
  expect(head?.toLowerCase()).toContain("content-type: application/problem+json");
  expect(JSON.parse(body ?? "")).toMatchObject({ type, status });
}

const MALFORMED: Record<string, string> = {
  "no HTTP at all": "\x16\x03\x01\x02\x00\x01\x00\x01\xfc",
  "a wrong version": "GET / HTTP/9.9\r\nHost: a\r\n\r\n",
  "a space in the target": "GET /a b HTTP/1.1\r\nHost: a\r\n\r\n",
  "a header without a colon": "GET / HTTP/1.1\r\nHost a\r\n\r\n",
  "a NUL in a header": "GET / HTTP/1.1\r\nHost: a\r\nX-A: \0\r\n\r\n",
  "two lengths": "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nx",
  "a length and chunks":
    "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
  "no Host": "GET / HTTP/1.1\r\n\r\n",
  "a Host that is no host": "GET / HTTP/1.1\r\nHost: a/b?c\r\n\r\n",
  "a backslash in the path": "GET /a\\b HTTP/1.1\r\nHost: a\r\n\r\n",
};

describe.each([
  ["Node's server", undefined],
  ["the reader of whole requests, then Node's server", handleWhole],
])("%s", (_, whole) => {
  beforeAll(() => {
    first = whole;
  });

  describe("malformed HTTP", () => {
    for (const [what, bytes] of Object.entries(MALFORMED)) {
      test(`${what} is answered with 400, and the next client is served`, async () => {
        const answer = await talk((socket) => socket.write(Buffer.from(bytes, "latin1")), /\r\n\r\n\{.*\}$/);
        expectProblem(answer, 400, "bad-request");
        await expectServing();
        expect(handled).toEqual(["GET /good"]);
      });
    }

    test("HTTP/1.0 knows no Host: without one it is served", async () => {
      expect(await talk((socket) => socket.write("GET /good HTTP/1.0\r\n\r\n"))).toMatch(/^HTTP\/1\.1 200 .*0 bytes$/s);
    });

    test("a path with . or .. is refused: what a URL parser leaves of it is another one", async () => {
      for (const path of ["/v1/a/../b", "/a/%2E%2e/b?x", "/a/.", "/./a"]) {
        const answer = await talk((socket) =>
          socket.write(`GET ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`),
        );
        expectProblem(answer, 400, "bad-url");
      }
      await talk((socket) => socket.write("GET /a..b/...?/../ HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"));
      expect(handled).toEqual(["GET /a..b/..."]);
    });

    test("what can't be parsed gets a problem that says so, and the connection is closed", async () => {
      expectProblem(await talk((socket) => socket.write("nonsense\r\n\r\n")), 400, "bad-request");
    });

    test("a request that is followed by garbage gets its own answer before the refusal", async () => {
      const answer = await talk((socket) =>
        socket.write("PUT /body HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nbar"),
      );
      expect(answer).toMatch(/^HTTP\/1\.1 200 .*2 bytes.*HTTP\/1\.1 400 /s);
      expect(bodies).toEqual(["ba"]);
    });

    test("a client that goes on sending garbage gets its answer too", async () => {
      const answer = await talk((socket) => socket.write(Buffer.alloc(30_000_000, "x")));
      // 408 where 30 MB take a busy machine longer than a request may.
      expect(answer).toMatch(/^HTTP\/1\.1 4(00|08|31) /);
      await expectServing();
    });

    test("headers above the limit are refused with 431 before they are complete", async () => {
      const answer = await talk((socket) => socket.write(`GET / HTTP/1.1\r\nHost: a\r\nX-A: ${"x".repeat(3_000)}`));
      expectProblem(answer, 431, "headers-too-large");
      expect(answer).toContain("\r\nAccess-Control-Allow-Origin: *\r\n");
      expect(handled).toEqual([]);
    });

    test("bad chunks in a body break it off for the handler that reads it", async () => {
      const head = "POST /body HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
      expectProblem(await talk((socket) => socket.write(`${head}5\r\nhello\r\nZZ\r\n`)), 400, "bad-request");
      await expectBrokenOff();
      await expectServing();
    });
  });

  describe("slow clients", () => {
    test("headers that never end are given up with 408", async () => {
      expectProblem(await talk((socket) => socket.write("GET / HTTP/1.1\r\nHost: a\r\n")), 408, "request-timeout");
    });

    test("a connection on which nothing is asked is given up with 408", async () => {
      expectProblem(await talk(() => {}), 408, "request-timeout");
    });

    test("a body that trickles is given up with 408, and the handler hears of it", async () => {
      const answer = await talk((socket) => {
        socket.write("PUT /body HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\n");
        const trickle = setInterval(() => socket.write("x"), 20);
        socket.on("close", () => clearInterval(trickle));
      });
      expectProblem(answer, 408, "request-timeout");
      await expectBrokenOff();
      await expectServing();
    });
  });

  describe("slow readers and idle connections", () => {
    test("an answer that is read slowly isn't an idle connection", async () => {
      let heardBytes = 0;
      const socket = connect({ ...listener.local }, () => socket.write("GET /large HTTP/1.1\r\nHost: a\r\n\r\n"));
      sockets.push(socket);
      socket.on("data", ({ length }) => {
        heardBytes += length;
        socket.pause();
        setTimeout(() => socket.resume(), 2);
      });
      await until(() => heardBytes > LARGE_BYTES || socket.destroyed);
      expect(heardBytes).toBeGreaterThan(LARGE_BYTES);
    });

    test("nor is one whose answer takes long", async () => {
      const answer = talk((socket) => socket.write("GET /held HTTP/1.1\r\nHost: a\r\n\r\n"), /0 bytes/);
      await wait(env, 2 * LIMITS.idleTimeoutMs);
      release();
      expect(await answer).toMatch(/^HTTP\/1\.1 200 /);
    });

    // By default it would be kept for longer than the test may take.
    test("a connection that was answered and asks no more is ended without a word", { timeout: 30_000 }, async () => {
      expect(await talk((socket) => socket.write(GOOD))).toMatch(/^HTTP\/1\.1 200 .*0 bytes$/s);
    });
  });

  describe("half-open clients", () => {
    test("one that has shut its sending side still gets its answer", async () => {
      const talking = talk((socket) => socket.end("GET /held HTTP/1.1\r\nHost: a\r\n\r\n"));
      await until(() => handled.length > 0);
      await wait(env, 20); // long enough for the end of its sending to arrive
      release();
      const answer = await talking;
      expect(answer).toMatch(/^HTTP\/1\.1 200 .*0 bytes$/s);
    });

    test("one that ends in the middle of its headers is answered with 400", async () => {
      expectProblem(await talk((socket) => socket.end("GET / HTTP/1.1\r\nHos")), 400, "bad-request");
    });

    test("one that ends in the middle of its body breaks it off", async () => {
      await talk((socket) => socket.end("PUT /body HTTP/1.1\r\nHost: a\r\nContent-Length: 10\r\n\r\nhalf"));
      await expectBrokenOff();
      await expectServing();
    });

    test("one that resets the connection while the handler works hurts nobody", async () => {
      const talking = talk((socket) => socket.write("GET /held HTTP/1.1\r\nHost: a\r\n\r\n"));
      await until(() => handled.length > 0);
      sockets[0]?.resetAndDestroy();
      await talking;
      release();
      await expectServing();
      expect(handled).toEqual(["GET /held", "GET /good"]);
    });
  });

  describe("limits and ends", () => {
    test("an answer that comes before the body was read ends the connection in order", async () => {
      const answer = await talk(
        (socket) =>
          socket.write(`PUT /early HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n${"x".repeat(1_000)}`),
        /too large$/,
      );
      expect(answer).toMatch(/^HTTP\/1\.1 413 /);
    });

    test("a handler that throws is a 500 that says nothing of the inside, and a line in the log", async () => {
      const answer = await talk((socket) => socket.write("GET /throw HTTP/1.1\r\nHost: a\r\n\r\n"), /\}$/);
      expectProblem(answer, 500, "internal");
      expect(answer).not.toContain("planted");
      expect(lines).toEqual([expect.objectContaining({ level: "error", event: "http.handler-failed" })]);
    });

    test("connections above the limit are closed at once, and one line of log says so", async () => {
      const held = Array.from({ length: LIMITS.connections }, () =>
        talk((socket) => socket.write("GET /held HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")),
      );
      await until(() => handled.length === LIMITS.connections);
      const refused = await Promise.all([talk((socket) => socket.write(GOOD)), talk((socket) => socket.write(GOOD))]);
      expect(refused).toEqual(["", ""]);
      expect(lines.map(({ event }) => event)).toEqual(["http.connections-refused"]);
      release();
      expect((await Promise.all(held)).every((answer) => answer.endsWith("0 bytes"))).toBe(true);
      await expectServing();
    });

    test("a body that came with its headers is handed over, one that comes later is the request's to read", async () => {
      const head = "PUT /body HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\n";
      await talk((socket) => socket.write(`${head}hello`), /5 bytes/);
      const late = talk((socket) => socket.write(head), /5 bytes/);
      await until(() => handled.length === 2);
      sockets[1]?.write("later");
      await late;
      expect([atHand, bodies]).toEqual([
        ["hello", undefined],
        ["hello", "later"],
      ]);
    });

    test("requests on one connection are answered in turn", async () => {
      const answer = await talk((socket) => socket.write(GOOD + GOOD), /0 bytes.*0 bytes/s);
      expect(answer.match(/200 OK/g)).toHaveLength(2);
    });

    test("close waits for what is asked already, also behind another request, and not for its client to hang up", async () => {
      const held = "GET /held HTTP/1.1\r\nHost: a\r\n\r\n";
      const socket = connect({ ...listener.local, allowHalfOpen: true }, () => socket.write(held));
      sockets.push(socket);
      let heard = "";
      socket.on("data", (bytes) => {
        heard += bytes;
      });
      await until(() => handled.length === 1);
      socket.write(held);
      await wait(env, 20); // long enough for it to arrive
      const late = wait(env, 1_000).then(() => "late");
      const closed = listener.close().then(() => "closed");
      release();
      expect(await Promise.race([closed, late])).toBe("closed");
      await until(() => socket.readableEnded);
      expect([handled.length, heard.match(/0 bytes/g)?.length]).toEqual([2, 2]);
    });

    test("close ends idle connections and those that never asked, at once", async () => {
      const idle = talk((socket) => socket.write(GOOD));
      const silent = talk(() => {});
      await until(() => handled.length > 0);
      const late = wait(env, 1_000).then(() => "late");
      expect(await Promise.race([listener.close().then(() => "closed"), late])).toBe("closed");
      expect(await Promise.all([idle, silent])).toEqual([expect.stringContaining("0 bytes"), ""]);
    });
  });
});

test("a body that has come in two reads before its handler begins is handed over whole", async () => {
  const body = "x".repeat(70_000);
  const socket = connect(listener.local.port, listener.local.host);
  sockets.push(socket);
  socket.write(`PUT / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  await expect.poll(() => bodies.map(({ length }) => length), { timeout: 10_000 }).toEqual([body.length]);
});
