import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { GRANTED_CONNECTIONS } from "../../../src/runtime/env/connections.ts";
import type { Address, Log, Stream } from "../../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const ANY_PORT = { host: "127.0.0.1", port: 0 };
const PATIENCE = { timeout: 20_000 };

/** A server of a node with 256 MiB. */
async function smallServer(local: Address = ANY_PORT, connections = 1_000) {
  const { network, account } = makeRealEnv({ log: silentLog, memoryBytes: 256 * 2 ** 20 });
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections };
  const listener = await network.serveHttp(local, () => new Response("served"), limits);
  onTestFinished(() => listener.close());
  const open = (length: number): Socket[] =>
    Array.from({ length }, () => {
      const socket = connect(listener.local).on("error", () => {});
      onTestFinished(() => void socket.destroy());
      return socket;
    });
  const ask = (socket = connect(listener.local)) => text(socket.end("GET / HTTP/1.1\r\nHost: a\r\n\r\n"));
  return { listener, account, open, ask };
}

describe.runIf(process.platform === "linux")("a small node's port (skipped unless on Linux)", () => {
  test("accepts many connections in one turn of the event loop", async () => {
    const { listener, open } = await smallServer();
    open(200);
    let turns = 0;
    for (; (await listener.connections?.()) !== 200; turns++) await nextTurn();
    expect(turns).toBeLessThan(50);
  });

  test("has one limit for the connections of all its sockets", async () => {
    const { listener, open } = await smallServer(ANY_PORT, 10);
    const sockets = open(50).map((socket) => socket.resume());
    await vi.waitFor(() => expect(sockets.filter(({ closed }) => closed)).toHaveLength(40), PATIENCE);
    expect(await listener.connections?.()).toBe(10);
  });

  test("skips a Redis connection whose client has reset it before it was accepted", async () => {
    const { network } = makeRealEnv({ log: silentLog });
    const accepted = vi.fn((stream: Stream) => stream.close());
    const listener = await network.listen(ANY_PORT, accepted, "redis");
    onTestFinished(() => listener.close());
    // This process accepts nothing until the client has ended.
    const client = `const socket = require("node:net").connect(${listener.local.port}, "127.0.0.1");
      socket.write("PING\\r\\n", () => socket.resetAndDestroy());`;
    execFileSync(process.execPath, ["-e", client]);
    await text(connect(listener.local));
    expect(accepted).toHaveBeenCalledOnce();
  });

  test("isn't shared with a second small node, and is free once it is closed", async () => {
    const { listener } = await smallServer();
    await expect(smallServer(listener.local)).rejects.toThrow("the address is in use");
    await listener.close();
    const next = createServer().listen(listener.local);
    await once(next, "listening");
    next.close();
  });
});

test("a process that is larger than its plan refuses further connections, and serves those that it has", async () => {
  const { listener, account, open, ask } = await smallServer();
  const [first] = open(GRANTED_CONNECTIONS);
  await vi.waitFor(async () => expect(await listener.connections?.()).toBe(GRANTED_CONNECTIONS), PATIENCE);
  const overhead = account.claim("overhead");
  overhead.resize(1);
  expect(await ask()).toMatch(/^HTTP\/1.1 503 .*Retry-After: 1.*"type":"overloaded"/s);
  overhead.release();
  expect(await ask()).toMatch(/served$/);
  overhead.resize(1);
  expect(await ask(first)).toMatch(/served$/);
});

test("a paused Redis connection reads nothing ahead, and gets all bytes after it has resumed", async () => {
  const SENT_BYTES = 2 ** 20;
  const { network } = makeRealEnv({ log: silentLog });
  const { promise: paused, resolve } = Promise.withResolvers<Stream>();
  let receivedBytes = 0;
  const pauseOnce = (stream: Stream): void => {
    const onData = (bytes: Uint8Array): void => {
      if (receivedBytes === 0) stream.pause(true);
      receivedBytes += bytes.length;
      resolve(stream);
    };
    stream.open({ onData, onClose() {} });
  };
  const listener = await network.listen(ANY_PORT, pauseOnce, "redis");
  onTestFinished(() => listener.close());
  connect(listener.local).end(Buffer.alloc(SENT_BYTES)).resume();
  const stream = await paused;
  for (let turns = 0; turns < 20; turns++) await nextTurn();
  expect(listener.traffic?.().receivedBytes).toBe(receivedBytes);
  stream.pause(false);
  await expect.poll(() => receivedBytes).toBe(SENT_BYTES);
});
