import { once } from "node:events";
import { connect } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import type { BufferedHandler, HttpHandler, Log } from "../../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";
import { asPaced } from "../../../src/runtime/env/responses.ts";

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
/** More than the system buffers for a connection. */
const BODY = new Uint8Array(24 * 2 ** 20);
const PATIENCE = { timeout: 20_000 };

/** Sends requests on one connection, and doesn't read. */
async function stalledClient(handler: HttpHandler, buffered?: BufferedHandler, requests = 1) {
  const { network, account } = makeRealEnv({ log: silentLog });
  const limits = { requestTimeoutMs: 60_000, headerBytes: 4_096, connections: 10 };
  const listener = await network.serveHttp({ host: "127.0.0.1", port: 0 }, handler, limits, buffered);
  const socket = connect(listener.local.port, "127.0.0.1").on("error", () => {});
  onTestFinished(() => {
    socket.destroy();
    return listener.close();
  });
  socket.write("GET / HTTP/1.1\r\nHost: a\r\n\r\n".repeat(requests));
  return { socket, used: () => account.bytesMax - account.freeBytes("requests") };
}

test.for([
  ["Node's server", undefined],
  ["the fast path", async () => ({ status: 200, headers: {}, body: BODY })],
] as const)("a large response of %s counts until its client has read it", async ([, buffered]) => {
  const { socket, used } = await stalledClient(() => new Response(BODY), buffered);
  await vi.waitFor(() => expect(used()).toBeGreaterThanOrEqual(BODY.length), PATIENCE);
  socket.resume();
  await vi.waitFor(() => expect(used()).toBe(0), PATIENCE);
});

test("pipelined responses are released when their client leaves", async () => {
  const { socket, used } = await stalledClient(() => new Response(BODY), undefined, 2);
  await vi.waitFor(() => expect(used()).toBeGreaterThanOrEqual(2 * BODY.length), PATIENCE);
  socket.destroy();
  await vi.waitFor(() => expect(used()).toBe(0), PATIENCE);
});

test("a paced body isn't read ahead of its client, and its failure closes the connection", async () => {
  const controllers: ReadableStreamDefaultController<Uint8Array>[] = [];
  const pull = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
    controllers.push(controller);
    controller.enqueue(BODY);
  };
  const { socket } = await stalledClient(() =>
    asPaced(new Response(new ReadableStream({ pull }, { highWaterMark: 0 }))),
  );
  await once(socket, "readable");
  expect(controllers).toHaveLength(1);
  controllers[0]?.error(new Error("the client is stalled"));
  await once(socket.resume(), "close");
  expect(socket.bytesRead).toBeLessThan(BODY.length);
});
