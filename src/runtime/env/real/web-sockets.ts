import { type IncomingMessage, type Server, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { type RawData, WebSocket, WebSocketServer } from "ws";
import type { BufferedRequest, BufferedResponse, HttpLimits, MessageSocket, SocketHandler } from "../env.ts";

// WebSocket upgrades for the Env's HTTP server.

const MESSAGE_BYTES = 2 ** 20;
/** Proxies close what is quiet for a minute. Who doesn't answer one before the next is due is gone. */
const PING_EVERY_MS = 25_000;
const NOTHING = new Uint8Array(0);

/** Clients that are told to come back later may take this long to say that they heard. */
const CLOSE_GRACE_MS = 500;
const RESTARTING = 1012;

const TOO_LARGE = 1009;
/** What y-websocket reads as HTTP's 413, and gives up. After 1009 it would send the same again at once. */
const TOO_LARGE_FOR_EVER = 4413;

class ClientSocket extends WebSocket {
  /** The library itself closes without a reason. */
  override close(code?: number, reason?: string): void {
    if (code === TOO_LARGE && reason === undefined) super.close(TOO_LARGE_FOR_EVER, "this message is too large");
    else super.close(code, reason);
  }
}

type Judge = (request: BufferedRequest, socket: Socket) => ReturnType<SocketHandler>;

/** Lets requests on this server become WebSockets. Returns a function that closes them all. */
export function takeSockets(
  server: Server,
  judge: Judge,
  limits: HttpLimits,
  failed: (error: unknown) => BufferedResponse,
): () => void {
  const open = new Set<WebSocket>();
  const sockets = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    // Compression keeps 300 kB a client, and what is sent is compressed already or a few bytes.
    perMessageDeflate: false,
    // One a turn of the event loop: a client that sends hundreds at once would hold up everybody else.
    allowSynchronousEvents: false,
    WebSocket: ClientSocket,
  });
  server.on("upgrade", (request: IncomingMessage, stream: Duplex, head: Buffer) => {
    stream.on("error", () => stream.destroy()); // until the library takes it
    void answerTo(judge, request, failed).then((answer) => {
      if (typeof answer !== "function") refuse(stream, answer);
      else {
        sockets.options.maxPayload = limits.messageBytes ?? MESSAGE_BYTES;
        sockets.handleUpgrade(request, stream, head, (socket) => {
          open.add(socket);
          socket.on("close", () => open.delete(socket));
          answer(messagesOf(socket));
        });
      }
    });
  });
  return () => {
    for (const socket of open) {
      socket.close(RESTARTING, "this node is stopping: connect again");
      setTimeout(() => socket.terminate(), CLOSE_GRACE_MS).unref();
    }
  };
}

async function answerTo(
  judge: Judge,
  request: IncomingMessage,
  failed: (error: unknown) => BufferedResponse,
): Promise<Awaited<ReturnType<SocketHandler>>> {
  const { headers, method = "GET", url = "/" } = request;
  const get = (name: string): string | null => {
    const value = headers[name];
    return Array.isArray(value) ? value.join(", ") : (value ?? null);
  };
  const view = { get, has: (name: string) => headers[name] !== undefined };
  try {
    return await judge({ method, target: url, headers: view, body: NOTHING }, request.socket);
  } catch (error) {
    return failed(error);
  }
}

function refuse(stream: Duplex, { status, headers, body }: BufferedResponse): void {
  const bytes = Buffer.from(body ?? "");
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  stream.write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join("")}`);
  stream.end(Buffer.concat([Buffer.from(`content-length: ${bytes.length}\r\nconnection: close\r\n\r\n`), bytes]));
}

function messagesOf(socket: WebSocket): MessageSocket {
  return {
    open({ onMessage, onClose }) {
      let isHeard = true;
      const beat = setInterval(() => {
        if (!isHeard) return socket.terminate();
        isHeard = false;
        socket.ping();
      }, PING_EVERY_MS);
      socket.on("pong", () => {
        isHeard = true;
      });
      socket.on("message", (data: RawData) => {
        isHeard = true;
        onMessage(bytesOf(data));
      });
      socket.on("error", () => {}); // "close" follows, and is what counts
      socket.on("close", () => {
        clearInterval(beat);
        onClose();
      });
    },
    send: (message) => {
      if (socket.readyState === socket.OPEN) socket.send(message);
    },
    get queuedBytes() {
      return socket.bufferedAmount;
    },
    close: (code, reason) => socket.close(code, shortened(reason)),
  };
}

/** A closing frame has room for 123 bytes of a reason, and the library throws if there are more. */
function shortened(reason: string): string {
  return reason.slice(0, new TextEncoder().encodeInto(reason, new Uint8Array(120)).read);
}

function bytesOf(data: RawData): Uint8Array {
  if (data instanceof ArrayBuffer) return new Uint8Array(data);
  const bytes = Array.isArray(data) ? Buffer.concat(data) : data;
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}
