import { type IncomingMessage, type Server, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { type RawData, WebSocket, WebSocketServer } from "ws";
import type { BufferedRequest, BufferedResponse, HttpLimits, MessageSocket, SocketHandler } from "../env.ts";
import type { MemoryAccount } from "../memory-account.ts";

// WebSocket upgrades for the Env's HTTP server.

const MESSAGE_BYTES = 2 ** 20;
/** Proxies close connections that are idle for a minute. A client that is silent from one ping to the next counts as gone. */
const PING_EVERY_MS = 25_000;
/** One read from a socket is never refused, because it may consist of small messages. */
const GRANTED_BYTES = 2 ** 16;
/** A message exists as the pieces that have arrived, and joined. */
const MESSAGE_COPIES = 2;
const FRAME_HEADER_BYTES_MAX = 14;
const NOTHING = new Uint8Array(0);

/** How long clients may take to acknowledge the close frame when the node stops, or needs their memory. */
const CLOSE_GRACE_MS = 500;
const RESTARTING = 1012;
const TRY_AGAIN_LATER = 1013;

const TOO_LARGE = 1009;
/** y-websocket treats this code like HTTP's 413, and gives up. After 1009 it would resend the same message at once. */
const TOO_LARGE_NO_RETRY = 4413;

class ClientSocket extends WebSocket {
  /** The library itself closes without a reason. */
  override close(code?: number, reason?: string): void {
    if (code === TOO_LARGE && reason === undefined) super.close(TOO_LARGE_NO_RETRY, "this message is too large");
    else super.close(code, reason);
  }
}

type UpgradeHandler = (request: BufferedRequest, socket: Socket) => ReturnType<SocketHandler>;

/** Handles WebSocket upgrades on this server. Returns a function that closes all WebSockets. */
export function takeSockets(
  server: Server,
  onUpgrade: UpgradeHandler,
  limits: HttpLimits,
  account: MemoryAccount,
  failed: (error: unknown) => BufferedResponse,
): () => void {
  const open = new Set<WebSocket>();
  const sockets = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    // Compression takes 300 kB for each client, and messages are either compressed already or tiny.
    perMessageDeflate: false,
    // One message per event loop turn: a client that sends hundreds at once would block all other clients.
    allowSynchronousEvents: false,
    WebSocket: ClientSocket,
  });
  server.on("upgrade", (request: IncomingMessage, stream: Duplex, head: Buffer) => {
    stream.on("error", () => stream.destroy()); // until the library takes it
    void decideUpgrade(onUpgrade, request, failed).then((decision) => {
      if (typeof decision !== "function") refuse(stream, decision);
      else {
        sockets.options.maxPayload = limits.messageBytes ?? MESSAGE_BYTES;
        sockets.handleUpgrade(request, stream, head, (socket) => {
          open.add(socket);
          socket.on("close", () => open.delete(socket));
          countArriving(socket, stream, account);
          decision(messagesOf(socket));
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

async function decideUpgrade(
  onUpgrade: UpgradeHandler,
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
    return await onUpgrade({ method, target: url, headers: view, body: NOTHING }, request.socket);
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

/** Counts the bytes that the library keeps until their message is complete. The socket is closed if they don't fit. */
function countArriving(socket: WebSocket, stream: Duplex, account: MemoryAccount): void {
  const claim = account.claim("requests");
  let bytes = 0;
  const onData = ({ length }: Buffer): void => {
    bytes += length;
    if (bytes <= GRANTED_BYTES) claim.resize(MESSAGE_COPIES * bytes);
    if (claim.tryResize(MESSAGE_COPIES * bytes)) return;
    stream.off("data", onData);
    socket.pause();
    socket.close(TRY_AGAIN_LATER, "this node has no memory for your message now: connect again");
    setTimeout(() => socket.terminate(), CLOSE_GRACE_MS).unref();
  };
  const onTaken = (data: RawData): void => {
    bytes = Math.max(0, bytes - bytesOf(data).length - FRAME_HEADER_BYTES_MAX);
    claim.resize(Math.min(claim.bytes, MESSAGE_COPIES * bytes));
  };
  stream.prependListener("data", onData);
  socket.on("message", onTaken).on("ping", onTaken).on("pong", onTaken);
  socket.on("close", () => {
    stream.off("data", onData);
    claim.release();
  });
}

function messagesOf(socket: WebSocket): MessageSocket {
  return {
    open({ onMessage, onClose }) {
      let isAlive = true;
      const pingTimer = setInterval(() => {
        if (!isAlive) return socket.terminate();
        isAlive = false;
        socket.ping();
      }, PING_EVERY_MS);
      socket.on("pong", () => {
        isAlive = true;
      });
      socket.on("message", (data: RawData) => {
        isAlive = true;
        onMessage(bytesOf(data));
      });
      socket.on("error", () => {}); // "close" follows and does the cleanup
      socket.on("close", () => {
        clearInterval(pingTimer);
        onClose();
      });
    },
    send: (message) => {
      if (socket.readyState === socket.OPEN) socket.send(message);
    },
    get queuedBytes() {
      return socket.bufferedAmount;
    },
    close: (code, reason) => {
      socket.close(code, shortened(reason));
      // The library would keep the unread messages for 30 s.
      if (code === TRY_AGAIN_LATER && socket.bufferedAmount > 0)
        setTimeout(() => socket.terminate(), CLOSE_GRACE_MS).unref();
    },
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
