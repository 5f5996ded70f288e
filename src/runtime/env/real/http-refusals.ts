import { type IncomingMessage, type ServerResponse, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { RequestError } from "@hono/node-server";
import type { BufferedResponse, Log } from "../env.ts";
import { isHttp2 } from "./http2.ts";
import { discardInput } from "./shared-read-buffer.ts";

// The errors that the HTTP server sends by itself, and how it ends the connection of a refused request.

/** How long a refused client may take to read the refusal. */
const REFUSAL_LINGER_MS = 500;
/** How long a client whose body was refused may take to notice that. */
const REFUSED_BODY_MS = 1_500;

/** The response for a malformed request or a failed handler. */
export function problemOf(error: unknown, log: Log): BufferedResponse {
  const isClientError = error instanceof RequestError;
  if (!isClientError) log.error("http.handler-failed", { error: error instanceof Error ? error.stack : String(error) });
  const problem = isClientError ? BAD_REQUEST : { status: 500, type: "internal", detail: "see the log of this node" };
  return { status: problem.status, headers: { "content-type": PROBLEM_TYPE }, body: problemBody(problem) };
}

interface Problem {
  readonly status: number;
  readonly type: string;
  readonly detail: string;
}

const PROBLEM_TYPE = "application/problem+json";
const BAD_REQUEST: Problem = {
  status: 400,
  type: "bad-request",
  detail:
    "send a well-formed HTTP/1.1 request with a Host header and an ASCII URL; percent-encode other characters as UTF-8",
};
export const DOTS_IN_PATH: Problem = {
  status: 400,
  type: "bad-url",
  detail: "a path can't have . or .. between slashes: send such a key in ?key64=, as base64url",
};
const OVERLOADED: Problem = {
  status: 503,
  type: "overloaded",
  detail: "this node has no memory left for another request with a body: retry shortly",
};
const NO_ROOM: Problem = {
  ...OVERLOADED,
  detail: "this node has no memory left for another connection: retry shortly",
};
export const HEADERS_TOO_LARGE: Problem = {
  status: 431,
  type: "headers-too-large",
  detail: "the URL and the headers together are larger than limits.header_bytes: send shorter ones, or raise it",
};
/** These refusals are sent before the request's origin is known, and they reveal nothing about the node. Without this CORS header, a
 *  browser would report them as network errors. */
const ALLOW_ORIGIN = "Access-Control-Allow-Origin";
const PROBLEMS = new Map<string, Problem>([
  ["ERR_HTTP_REQUEST_TIMEOUT", { status: 408, type: "request-timeout", detail: "send the whole request faster" }],
  ["ERR_SSL_HTTP_REQUEST", { status: 400, type: "https-only", detail: "this port speaks HTTPS: use https://" }],
  ["HPE_HEADER_OVERFLOW", HEADERS_TOO_LARGE],
  ["HPE_CHUNK_EXTENSIONS_OVERFLOW", { status: 413, type: "chunk-extensions-too-large", detail: "send none" }],
]);

export function sendProblem(outgoing: ServerResponse, problem: Problem): void {
  const body = problemBody(problem);
  outgoing
    .writeHead(problem.status, {
      "content-type": PROBLEM_TYPE,
      "content-length": body.length,
      [ALLOW_ORIGIN]: "*",
      ...(problem.status === 503 && { "retry-after": "1" }),
    })
    .end(body);
}

/** A client that sends all of its body before it reads gets a moment for that. Then the rest stays unread, because a busy node has no
 *  time for it. The connection stays open a while longer: its reset may destroy a refusal that the client hasn't read yet. */
export function refuseBody(incoming: IncomingMessage, outgoing: ServerResponse): void {
  sendProblem(outgoing, OVERLOADED);
  if ("stream" in incoming) return; // HTTP/2 ends the request by itself
  setTimeout(() => incoming.complete || stopReading(incoming.socket), REFUSAL_LINGER_MS).unref();
}

/** Responds without reading a request. What the client sends is treated like a refused body. A response in HTTP/2 would need a session. */
export function refuseConnection(socket: Socket): void {
  if (isHttp2(socket)) return void socket.destroy();
  socket.on("error", () => {}).write(closingResponse(NO_ROOM));
  endAfterRefusal(socket);
}

function endAfterRefusal(socket: Socket): void {
  discardInput(socket.end());
  setTimeout(stopReading, REFUSAL_LINGER_MS, socket).unref();
}

function stopReading(socket: Socket): void {
  socket.pause();
  setTimeout(() => socket.destroy(), REFUSED_BODY_MS).unref();
}

function closingResponse(problem: Problem): string {
  const body = problemBody(problem);
  const retry = problem.status === 503 ? "Retry-After: 1\r\n" : "";
  return (
    `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status]}\r\nContent-Type: ${PROBLEM_TYPE}\r\n${retry}` +
    `${ALLOW_ORIGIN}: *\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`
  );
}

function problemBody(problem: Problem): string {
  return JSON.stringify({
    type: problem.type,
    title: STATUS_CODES[problem.status],
    status: problem.status,
    detail: problem.detail,
  });
}

const refused = new WeakSet<Duplex>();

/** Responds to a malformed or timed-out request directly on the socket, and then closes the socket. */
export function refuse(error: NodeJS.ErrnoException, socket: Duplex & { _httpMessage?: ServerResponse }): void {
  if (refused.has(socket)) return; // more of the same garbage; the linger timer is already running
  refused.add(socket);
  // No refusal can be sent if the client is gone, or if a response has already begun.
  if (error.code === "ECONNRESET" || !socket.writable || socket._httpMessage?.headersSent) {
    socket.destroy();
    return;
  }
  // The garbage follows a complete request, which may be executed. The client would mistake the refusal for that request's response.
  if (socket._httpMessage?.req.complete && error.code?.startsWith("HPE_")) {
    socket._httpMessage.once("finish", () => {
      refused.delete(socket);
      refuse(error, socket);
    });
    return;
  }
  socket.end(closingResponse(PROBLEMS.get(error.code ?? "") ?? BAD_REQUEST));
  // A handler that waits for the rest of the request must be notified at once. Otherwise keep reading for a moment: closing with
  // unread bytes resets the connection, and the client would lose the response.
  if (socket._httpMessage) (socket as Socket).destroySoon();
  else setTimeout(() => socket.destroy(), REFUSAL_LINGER_MS);
}

/** If a body is refused while it arrives, its rest isn't parsed, because the parser would copy each piece. The connection then can't serve
 *  another request, so the refusal says `Connection: close`. */
export function closeIfRefused(incoming: IncomingMessage, outgoing: ServerResponse): void {
  const writeHead = outgoing.writeHead.bind(outgoing) as (status: number, ...rest: unknown[]) => ServerResponse;
  outgoing.writeHead = (status: number, ...rest: unknown[]) => {
    if (status < 400 || incoming.complete || !outgoing.shouldKeepAlive) return writeHead(status, ...rest);
    outgoing.shouldKeepAlive = false;
    outgoing.once("finish", () => endAfterRefusal(incoming.socket));
    // With `_last`, Node would close at once. The reset could destroy the refusal before the client has read it.
    return Object.assign(writeHead(status, ...rest), { _last: false });
  };
}

export function tooSlow(): Error {
  return Object.assign(new Error("slow"), { code: "ERR_HTTP_REQUEST_TIMEOUT" });
}
