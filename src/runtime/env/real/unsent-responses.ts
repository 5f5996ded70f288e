import type { IncomingMessage, ServerResponse } from "node:http";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { SharedBuffers } from "../../../kernel/shared-buffers.ts";
import { StallWatch } from "../../async/stall-watch.ts";
import type { Log, Timers } from "../env.ts";
import type { MemoryAccount, MemoryClaim } from "../memory-account.ts";
import { LARGE_BODY_BYTES, RESPONSES_SHARE } from "../responses.ts";
import { noteShortLived } from "./buffer-gc.ts";

// The responses that wait for their clients, in the server of the real Env.

/** The socket keeps a text together with its encoding. */
const TEXT_COPIES = 2;

/** Counts large bodies in the part `requests` until their sockets have taken them. If memory is short, stalled clients are dropped. */
export class UnsentResponses {
  readonly account: MemoryAccount;
  readonly #claim: MemoryClaim;
  readonly #isShort: () => boolean;
  readonly #stalls: StallWatch;
  readonly #buffers = new SharedBuffers();
  #bytes = 0;

  constructor(account: MemoryAccount, timers: Timers) {
    this.account = account;
    this.#claim = account.claim("requests");
    this.#isShort = () => account.freeBytes("requests") < RESPONSES_SHARE * account.bytesMax;
    this.#stalls = new StallWatch(timers, this.#isShort);
    // Other work may fill the account at any time.
    this.#stalls.onTick = () => {
      if (this.#claim.bytes > 0) this.#stalls.noteShortage();
    };
  }

  /** Counts a body until the returned function is called, which may be called again.
   *  @param body a buffer, which other responses may share, or the length of a text */
  add(body: Uint8Array | number, drop: () => void): () => void {
    const count = (isHeld: boolean): void => {
      if (typeof body === "number") this.#bytes += TEXT_COPIES * (isHeld ? body : -body);
      else if (isHeld) this.#buffers.add(body);
      else this.#buffers.remove(body);
      this.#claim.resize(this.#bytes + this.#buffers.bytes);
    };
    let isReleased = false;
    const release = (): void => {
      if (!isReleased) count(false);
      isReleased = true;
      stopWatching();
    };
    const bytes = typeof body === "number" ? body : body.length;
    noteGarbageOf(bytes);
    const stopWatching = this.#stalls.watch(bytes, () => {
      release();
      drop();
    });
    count(true);
    this.#stalls.noteShortage();
    return release;
  }

  /** Counts what is left of a response of Node's server that was written in full. */
  addRest(incoming: IncomingMessage, outgoing: ServerResponse): void {
    if (outgoing.writableLength < LARGE_BODY_BYTES || isGone(incoming, outgoing)) return;
    onClose(
      incoming,
      outgoing,
      this.add(outgoing.writableLength, () => abort(incoming, outgoing)),
    );
  }
}

/** Sends a body chunk by chunk (see `asPaced`). The library would read ahead, and queue chunks up to the socket's high-water mark. */
export async function sendPaced(
  { status, headers, body }: Response,
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  log: Log,
): Promise<Response> {
  const reader = body?.getReader();
  const cancel = (): void => void reader?.cancel().catch(() => {}); // the stream had ended by itself
  if (!reader || isGone(incoming, outgoing)) {
    cancel();
    return RESPONSE_ALREADY_SENT;
  }
  const { promise, resolve } = Promise.withResolvers<Response>();
  onClose(incoming, outgoing, () => {
    cancel();
    resolve(RESPONSE_ALREADY_SENT);
  });
  const fail = (error: unknown): void => {
    if (!(error instanceof ProblemError) && !isGone(incoming, outgoing))
      log.warn("http.error", { error: String(error) });
    abort(incoming, outgoing);
  };
  const write = ({ done, value }: { readonly done: boolean; readonly value?: Uint8Array | undefined }): void => {
    if (done || !value) outgoing.end();
    else outgoing.write(value, readNext);
    if (value && value.length >= LARGE_BODY_BYTES) noteGarbageOf(value.length);
  };
  const readNext = (error?: Error | null): void => {
    if (!error) reader.read().then(write).catch(fail);
  };
  reader.closed.catch(fail);
  outgoing.writeHead(status, Object.fromEntries(headers));
  // HTTP/2 has sent the headers already.
  if (!("stream" in incoming)) outgoing.flushHeaders();
  readNext();
  return promise;
}

/** A body leaves its own buffer behind, and those of the rows that it was made from. */
function noteGarbageOf(bodyBytes: number): void {
  noteShortLived(2 * bodyBytes);
}

function isGone(incoming: IncomingMessage, outgoing: ServerResponse): boolean {
  const { stream } = outgoing as { readonly stream?: { readonly closed: boolean; readonly destroyed: boolean } };
  return stream ? stream.closed || stream.destroyed : outgoing.destroyed || incoming.socket.destroyed;
}

/** A pipelined response has no socket until the earlier responses are sent. Until then it doesn't notice the end of its connection. */
function isQueued(incoming: IncomingMessage, outgoing: ServerResponse): boolean {
  return !("stream" in incoming) && outgoing.socket === null && !outgoing.writableFinished;
}

/** The listeners of the queued responses of each connection. */
const queued = new WeakMap<object, Set<() => void>>();

function onClose(incoming: IncomingMessage, outgoing: ServerResponse, listener: () => void): void {
  outgoing.once("close", listener);
  if (!isQueued(incoming, outgoing)) return;
  const { socket } = incoming;
  const listeners = queued.getOrInsertComputed(socket, () => {
    socket.once("close", () => {
      for (const call of listeners) call();
    });
    return new Set<() => void>();
  });
  listeners.add(listener);
  outgoing.once("close", () => listeners.delete(listener));
}

/** Ends the response so that its client can't take it for complete. With HTTP/2, the connection's other streams continue. */
function abort(incoming: IncomingMessage, outgoing: ServerResponse): void {
  if (isQueued(incoming, outgoing)) incoming.socket.destroy();
  else outgoing.destroy("stream" in incoming ? new Error("the response was aborted") : undefined);
}
