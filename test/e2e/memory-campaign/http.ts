// HTTP requests at a client's pace. `fetch` can't stall, and costs as much CPU time as the node that it asks.

import { Agent, type IncomingMessage, request } from "node:http";
import { cancelled, type Lifetime } from "./lifetime.ts";
import type { Node } from "./nodes.ts";
import { type Pace, restAfter, SILENCE_MS, writeAt } from "./pace.ts";
import { reset } from "./reset.ts";
import { closedBy, errorOf, type Problem, Setback } from "./setbacks.ts";
import { joined, sizeOf, type Value } from "./values.ts";

const agent = new Agent({ keepAlive: true, timeout: 4_000 });

export interface Caller {
  readonly node: Node;
  readonly pace: Pace;
  /** At its end, streams and clients that don't keep up leave. */
  readonly round: Lifetime;
  /** At its end, fast clients give up their transfers. They still wait for the response to a complete request. */
  readonly grace: Lifetime;
}

export interface Call {
  readonly method?: string;
  readonly path: string;
  readonly port?: "http" | "s3";
  readonly headers?: Readonly<Record<string, string>>;
  /** JSON, unless the headers say otherwise. */
  readonly body?: Value;
  /** Gets the body of a success, which the reply then doesn't have. Returning true ends the call. */
  readonly onData?: (piece: Buffer) => unknown;
  /** Whether the response has no end. */
  readonly isStream?: boolean;
  /** Whether 404 is a reply, and no error. */
  readonly mayBeAbsent?: boolean;
  /** Further types of problems that count as refusals. */
  readonly refusals?: readonly string[];
}

export interface Reply {
  readonly status: number;
  readonly location: string | undefined;
  readonly text: string;
  readonly bytes: number;
}

export const jsonBody = (body: unknown): Value => joined(JSON.stringify(body));
export const discard = (): void => {};

/** Resolves with a success, and rejects with any other outcome. */
export function send({ node, pace, round, grace }: Caller, call: Call): Promise<Reply> {
  const { method = "GET", path, port = "http", body = [] } = call;
  const { promise, resolve, reject } = Promise.withResolvers<Reply>();
  const bytes = sizeOf(body);
  const ofBody = bytes > 0 && { "content-type": "application/json", "content-length": String(bytes) };
  const headers = { ...ofBody, ...call.headers };
  const outgoing = request({ host: "127.0.0.1", port: node.ports[port], method, path, headers, agent });
  let incoming: IncomingMessage | undefined;
  const isWaiting = (): boolean => outgoing.writableFinished && !incoming;

  outgoing.on("error", (error) => reject(closedBy(error)));
  outgoing.on("response", (response) => {
    incoming = response;
    read(response, pace, call).then(resolve, reject);
  });
  if (pace === "fast")
    outgoing.setTimeout(SILENCE_MS, () => reject(new Error(`${method} ${path} was silent for ${SILENCE_MS} ms`)));
  const mayFinish = pace === "fast" && !call.isStream;
  const forget = (mayFinish ? grace : round).onEnd(() => {
    if (!mayFinish || !isWaiting()) reject(cancelled());
  });
  writeAt(pace, outgoing, body, () => outgoing.end());
  return promise.finally(() => {
    forget();
    if (incoming?.readableEnded && outgoing.writableFinished) return;
    // After an orderly close, the node would still have to respond. Thousands of abandoned requests would keep it busy for many minutes.
    if (outgoing.socket) reset(outgoing.socket);
    outgoing.destroy();
  });
}

export async function sendForJson<T>(caller: Caller, call: Call): Promise<T> {
  return JSON.parse((await send(caller, call)).text) as T;
}

function read(response: IncomingMessage, pace: Pace, call: Call): Promise<Reply> {
  const { statusCode: status = 0, headers } = response;
  const pieces: Buffer[] = [];
  let bytes = 0;
  const reply = (): Reply => ({ status, location: headers.location, text: Buffer.concat(pieces).toString(), bytes });
  return new Promise((resolve, reject) => {
    response.on("error", (error) => reject(closedBy(error)));
    response.on("data", (piece: Buffer) => {
      bytes += piece.length;
      if (status >= 300 || !call.onData) pieces.push(piece);
      else if (call.onData(piece) === true) resolve(reply());
      if (status < 300) restAfter(piece.length, pace, response);
    });
    response.on("end", () => {
      if (status >= 300 && !(status === 404 && call.mayBeAbsent)) reject(errorIn(reply(), call));
      else if (call.isStream) reject(new Setback("closed", "the node has ended the stream"));
      else resolve(reply());
    });
  });
}

function errorIn({ status, text }: Reply, { refusals }: Call): Error {
  if (text.startsWith("{")) return errorOf({ ...(JSON.parse(text) as Problem), status }, refusals);
  const [, type, detail = text] = /<Code>(.*)<\/Code>.*<Message>(.*)<\/Message>/s.exec(text) ?? [];
  // S3 has one code for every 503, even for a write that is stored.
  return type === "SlowDown" ? new Setback("refused", type, true) : errorOf({ status, type, detail });
}
