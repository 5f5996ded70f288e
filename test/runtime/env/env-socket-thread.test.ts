import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from "node:tls";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { present } from "../../../src/kernel/assert.ts";
import type { Connection, Env, HttpHandler, Listener, Log, SocketHandler } from "../../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";
import { BatchReader, BatchWriter, EVENT } from "../../../src/runtime/env/real/socket-thread/batches.ts";
import { defaultThreads } from "../../../src/runtime/env/real/socket-thread/cores.ts";
import { type Authority, issue, makeAuthority, makeKeyPair } from "../../../src/security/pki/authority.ts";
import { envsWithThreads } from "./listener-env.ts";

// What crosses between the socket thread and the main thread. Each test of the port runs without the thread too: clients must see no
// difference.

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const folder = mkdtempSync(join(tmpdir(), "starling-thread-"));
afterAll(() => rmSync(folder, { recursive: true }));

const nodes = makeAuthority("birds");
const clients = makeAuthority("people");
const HERE = { host: "127.0.0.1", port: 0 };
const PIECE = new Uint8Array(65_536);
/** More than the system's buffers and the window between the threads take together. */
const BUFFERED_BYTES_MAX = 24 * 2 ** 20;

function keysOf(authority: Authority, node: string): { cert: string; key: string } {
  const { privateKey, publicKey } = makeKeyPair();
  return { cert: issue(authority, { node, publicKey, hosts: [], lifeMs: 86_400_000 }), key: privateKey };
}

function filesOf(texts: Readonly<Record<string, string>>, dir = mkdtempSync(join(folder, "files-"))): string {
  for (const [name, text] of Object.entries(texts)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), text);
  }
  return dir;
}

async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await sleep(2);
}

/** Waits until a count has begun to grow, and then stands still or passes the bound. */
async function settled(count: () => number): Promise<number> {
  await until(() => count() > 0);
  for (let before = -1; before !== count() && count() <= BUFFERED_BYTES_MAX; await sleep(150)) before = count();
  return count();
}

const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`;

/** All that comes until it matches, or until the connection ends. */
function hear(socket: Socket, enough?: RegExp): Promise<string> {
  return new Promise((resolve) => {
    let heard = "";
    socket.on("data", (bytes: Buffer) => {
      heard += bytes.toString("latin1");
      if (enough?.test(heard)) resolve(heard);
    });
    socket.on("close", () => resolve(heard));
  });
}

interface Port {
  readonly env: Env;
  readonly listener: Listener;
  readonly limits: { requestTimeoutMs: number; headerBytes: number; connections: number };
  readonly dir: string;
  /** The connections of the requests under /fast, which the BufferedHandler answers. */
  readonly seen: Connection[];
  dial(options?: ConnectionOptions): Socket;
}

interface PortOptions {
  readonly handler?: HttpHandler;
  readonly sockets?: SocketHandler;
  readonly isSecure?: boolean;
  readonly takesPlain?: boolean;
}

async function openPort(makeEnv: typeof makeRealEnv, options: PortOptions): Promise<Port> {
  const { handler = () => new Response("slow path"), sockets, isSecure = true, takesPlain = false } = options;
  const dir = filesOf({ ...keysOf(nodes, "n1"), ca: nodes.certificate, clients: clients.certificate });
  const files = { cert: join(dir, "cert"), key: join(dir, "key"), ca: join(dir, "ca"), clients: join(dir, "clients") };
  const env = makeEnv({ log: silentLog, tls: isSecure ? { ...files, takesPlain } : undefined });
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections: 10 };
  const seen: Connection[] = [];
  const listener = await env.network.serveHttp(
    HERE,
    handler,
    limits,
    ({ target }, by) => {
      if (!target.startsWith("/fast")) return null;
      seen.push(present(by, "a real request has a connection"));
      return Promise.resolve({ status: 200, headers: {}, body: `${"é".repeat(Number(target.slice(6)))}fast path` });
    },
    sockets,
  );
  onTestFinished(() => listener.close());
  const dial = (more?: ConnectionOptions): Socket => {
    const socket = isSecure
      ? connectTls({ ...listener.local, ca: nodes.certificate, ...more })
      : connect(listener.local);
    onTestFinished(() => void socket.destroy());
    return socket.on("error", () => {}); // `close` follows
  };
  return { env, listener, limits, dir, seen, dial };
}

/** An answer without an end, which counts what was taken from it. */
function endless(): { sentBytes: number; isCancelled: boolean; readonly handler: HttpHandler } {
  const state = {
    sentBytes: 0,
    isCancelled: false,
    handler: () =>
      new Response(
        new ReadableStream({
          async pull(stream) {
            await sleep(0);
            state.sentBytes += PIECE.length;
            if (!state.isCancelled) stream.enqueue(PIECE);
          },
          cancel() {
            state.isCancelled = true;
          },
        }),
      ),
  };
  return state;
}

describe.each([
  ["without a thread", makeRealEnv],
  ["with a thread", await envsWithThreads()],
])("%s", (_, makeEnv) => {
  describe.each([
    ["plain", false],
    ["TLS", true],
  ])("%s", (_, isSecure) => {
    test("the port counts each byte of its clients once, on both paths, and keeps the count when they leave", async () => {
      const { listener, dial } = await openPort(makeEnv, { isSecure });
      const total = { receivedBytes: 0, sentBytes: 0 };
      for (const paths of [["/fast/3", "/fast/20000"], ["/fast/1", "/slow"], ["/slow"]]) {
        const socket = dial();
        let heard = "";
        socket.on("data", (bytes: Buffer) => {
          total.sentBytes += bytes.length;
          heard += bytes.toString("latin1");
        });
        for (const path of paths) {
          heard = "";
          socket.write(get(path));
          total.receivedBytes += get(path).length;
          await until(() => /(?:fast|slow) path(?:\r\n0\r\n\r\n)?$/.test(heard));
          // The last request is left for the close of the connection to count.
          if (path !== paths.at(-1)) expect(listener.traffic?.()).toEqual(total);
        }
        socket.destroy();
        await expect.poll(() => listener.connections?.(), { timeout: 30_000 }).toBe(0);
        expect(listener.traffic?.()).toEqual(total);
      }
    });

    test("an answer waits for a client that doesn't read, goes on when it does, and is cancelled when it leaves", async () => {
      const answer = endless();
      const socket = (await openPort(makeEnv, { isSecure, handler: answer.handler })).dial();
      socket.pause().write(get("/"));
      const stoodAtBytes = await settled(() => answer.sentBytes);
      expect(stoodAtBytes).toBeLessThan(BUFFERED_BYTES_MAX);
      socket.resume();
      await until(() => answer.sentBytes > stoodAtBytes + 2 ** 21);
      socket.destroy();
      await until(() => answer.isCancelled);
    });

    test("a body waits for a handler that doesn't read, and then comes whole", async () => {
      let mayRead = false;
      const handler: HttpHandler = async (request) => {
        await until(() => mayRead);
        return new Response(
          `${createHash("sha1")
            .update(new Uint8Array(await request.arrayBuffer()))
            .digest("hex")}.`,
        );
      };
      const socket = (await openPort(makeEnv, { isSecure, handler })).dial();
      const body = randomBytes(BUFFERED_BYTES_MAX + 2 ** 20);
      socket.write(`PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n`);
      let sentBytes = 0;
      void (async () => {
        for (; sentBytes < body.length; sentBytes += PIECE.length)
          await new Promise((resolve) => socket.write(body.subarray(sentBytes, sentBytes + PIECE.length), resolve));
      })();
      expect(await settled(() => sentBytes)).toBeLessThan(BUFFERED_BYTES_MAX);
      mayRead = true;
      expect(await hear(socket, /\.$/)).toContain(createHash("sha1").update(body).digest("hex"));
    });

    test("the last answer of a connection comes whole to a client that reads late", async () => {
      const body = "x".repeat(6_000_000);
      const socket = (await openPort(makeEnv, { isSecure, handler: () => new Response(body) })).dial();
      socket.write("GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
      const heard = hear(socket);
      socket.on("data", () => setTimeout(() => socket.resume(), 1) && socket.pause());
      expect((await heard).split("\r\n\r\n")[1]).toHaveLength(body.length);
    });

    test("one connection carries more small requests and answers than fill a window", async () => {
      const port = await openPort(makeEnv, { isSecure });
      const socket = port.dial();
      for (let i = 0; i < 700; i++) {
        const length = i % 100 === 0 ? 100_000 : 100;
        socket
          .removeAllListeners("data")
          .removeAllListeners("close")
          .write(get(`/fast/${length}`));
        expect((await hear(socket, /fast path$/)).split("\r\n\r\n")[1]).toHaveLength(2 * length + "fast path".length);
      }
      expect([port.seen.length, new Set(port.seen).size]).toEqual([700, 1]);
    });

    test("a WebSocket echoes, and hears that the port closes", async () => {
      const sockets: SocketHandler = async () => (socket) =>
        socket.open({ onMessage: (message) => socket.send(message), onClose() {} });
      const { listener } = await openPort(makeEnv, { isSecure, sockets });
      const client = new WebSocket(`${isSecure ? "wss" : "ws"}://127.0.0.1:${listener.local.port}`, {
        ca: nodes.certificate,
      });
      await once(client, "open");
      for (const message of [randomBytes(1), randomBytes(2 ** 20)]) {
        client.send(message);
        expect(message.equals((await once(client, "message"))[0])).toBe(true);
      }
      const [[code]] = await Promise.all([once(client, "close"), listener.close()]);
      expect(code).toBe(1012);
    });

    test("a handler knows the client's address, can drop its connection, and hears of the end", async () => {
      const port = await openPort(makeEnv, { isSecure });
      const socket = port.dial();
      socket.write(get("/fast"));
      await hear(socket, /fast path/);
      const by = present(port.seen[0], "it was answered");
      expect([by.from, by.certificate]).toEqual(["127.0.0.1", null]);
      const ended = new Promise<void>((resolve) => by.onClose(resolve));
      by.drop();
      expect(await hear(socket)).toBe("");
      await ended;
    });
  });

  test("a request that comes together with the client's end is answered, though it leaves the fast path", async () => {
    const socket = (await openPort(makeEnv, { isSecure: false })).dial();
    await once(socket, "connect");
    socket.end(get("/"));
    // The main thread is busy, so both reach it at once.
    process.nextTick(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50));
    expect(await hear(socket)).toMatch(/^HTTP\/1\.1 200 .*slow path$/s);
  });

  test("HTTP/2 knows the client's certificate, and an answer ends when its connection breaks", async () => {
    const answer = endless();
    let name: string | undefined;
    const { listener, dial } = await openPort(makeEnv, {
      handler: (request, _, by) => {
        name = by?.certificate?.wrong ?? by?.certificate?.name;
        return answer.handler(request);
      },
    });
    const socket = dial({ ...keysOf(clients, "till"), ALPNProtocols: ["h2"] });
    const session = connectHttp2(`https://127.0.0.1:${listener.local.port}`, { createConnection: () => socket });
    const stream = session.on("error", () => {}).request({ ":path": "/" });
    await once(stream, "response");
    stream.on("error", () => {});
    expect(await settled(() => answer.sentBytes)).toBeLessThan(BUFFERED_BYTES_MAX);
    expect(name).toBe("till");
    session.destroy();
    await until(() => answer.isCancelled);
  });

  test("a certificate of another authority proves nothing", async () => {
    const port = await openPort(makeEnv, {});
    port.dial(keysOf(makeAuthority("fish"), "till")).write(get("/fast"));
    await until(() => port.seen.length > 0);
    expect(port.seen[0]?.certificate?.wrong).toMatch(/not of the authority/);
  });

  test("a renewed certificate is shown from the next connection on", async () => {
    const { env, dir, dial } = await openPort(makeEnv, {});
    filesOf(keysOf(nodes, "n2"), dir);
    await env.certificates?.checkFiles();
    const socket = dial() as TLSSocket;
    await once(socket, "secureConnect");
    expect(socket.getPeerCertificate().subjectaltname).toContain("starling:n2");
  });

  test("plain connections are served during a change to TLS, and closed and refused after it", async () => {
    const { env, listener } = await openPort(makeEnv, { takesPlain: true });
    const [before, after] = [connect(listener.local), connect(listener.local)];
    before.write(get("/"));
    expect(await hear(before, /slow path/)).toMatch(/^HTTP\/1\.1 200 /);
    env.certificates?.refusePlain();
    await once(before, "close");
    after.write(get("/"));
    expect(await hear(after)).toContain("https-only");
  });

  test("changed limits apply: to the number of connections, and to one that never begins its handshake", async () => {
    const { listener, limits, dial } = await openPort(makeEnv, {});
    const first = dial();
    const ask = (socket: Socket): Promise<string> => {
      socket.write(get("/fast"));
      return hear(socket, /fast path/);
    };
    await ask(first);
    limits.connections = 1;
    await ask(first);
    expect(await ask(dial())).toBe("");
    Object.assign(limits, { connections: 2, requestTimeoutMs: 50 });
    await ask(first);
    expect(await hear(connect(listener.local))).toBe("");
    limits.requestTimeoutMs = 60_000;
    await ask(first);
    expect(await ask(dial())).toContain("fast path");
  });

  test("an address in use is an error that says so, and a closed port can be bound again", async () => {
    const { env, listener, limits } = await openPort(makeEnv, {});
    const again = (): Promise<Listener> => env.network.serveHttp(listener.local, () => new Response(), limits);
    await expect(again()).rejects.toThrow(/^cannot listen on 127\.0\.0\.1:\d+: the address is in use/);
    await listener.close();
    await (await again()).close();
  });

  test("close ends a handshake that never finishes", async () => {
    const { listener, dial } = await openPort(makeEnv, {});
    const stuck = connect(listener.local).on("error", () => {});
    stuck.write(Buffer.from([0x16]));
    await once(dial(), "secureConnect"); // so the first one was accepted
    expect(await Promise.all([hear(stuck), listener.close()])).toEqual(["", undefined]);
  });
});

test("events keep their order and their bytes across full batches, also one that is larger than a batch", () => {
  const batches: ArrayBuffer[] = [];
  const writer = new BatchWriter({ postMessage: (batch: ArrayBuffer) => void batches.push(batch) });
  const sent = [0, 1, 300_000, 300_000, 2_000_000, 7].map((length) => randomBytes(length));
  for (const [id, bytes] of sent.entries()) writer.add(EVENT.request, id, bytes, [id, 65_536]);
  writer.flush();
  const found: unknown[] = [];
  for (const batch of batches)
    for (const event = new BatchReader(batch); event.next();)
      found.push([event.id, event.words(), sent[event.id]?.equals(event.bytes())]);
  expect(found).toEqual(sent.map((_, id) => [id, [id, 65_536], true]));
});

test.each([
  [2, {}, 0],
  [3, {}, 1],
  [64, { "cpu.max": "max 100000\n" }, 1],
  [64, { "cpu.max": "200000 100000\n" }, 0],
  [64, { "cpu.max": "250000 100000\n" }, 1],
  [2, { "cpu.max": "800000 100000\n" }, 0],
  [64, { "cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n" }, 1],
  [64, { "cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n" }, 0],
])("%i cores and the control group %j give %i threads by default", (cores, files, threads) => {
  expect(defaultThreads(2 ** 31, cores, filesOf(files))).toBe(threads);
});

test("a node with less than 2 GiB has no thread by default", () => {
  expect(defaultThreads(2 ** 31 - 1, 64, filesOf({}))).toBe(0);
});
