// Multiplexes all of a page's streams to a node over one WebSocket. Without TLS, a browser has only six connections to a node for all its
// tabs. If each of them carried a stream, the next tab and its writes would wait forever. WebSockets don't count among these six.
// src/api/http/streams/stream-socket.ts describes the messages.

// Browsers delay a WebSocket by up to 5 s after repeated failures.
const OPEN_MS = 10_000;
// Each stream sends a heartbeat every 15 s.
const SILENT_MS = 20_000;
// An idle socket stays open this long, so that a page that switches views can reuse it.
const IDLE_MS = 1_000;
// Flow control: the page acknowledges after reading this many bytes, a quarter of what the node sends ahead.
const READ_BYTES = 2 ** 16;
const BROKE = "the connection broke";
const noop = (): void => {};

interface Part {
  readonly id: number;
  readonly status?: number;
  readonly headers?: [string, string][];
  readonly end?: boolean;
}

interface Init {
  readonly method: string;
  readonly headers: [string, string][];
  readonly body?: string;
  readonly signal: AbortSignal;
}

const sockets = new Map<string, PageSocket>();
// Nodes that respond but accept no WebSockets, because they are behind a proxy.
const withoutWebSockets = new Set<string>();

/** Like `fetch`, for a response that is a stream. */
export async function fetchStream(node: string, path: string, init: Init): Promise<Response> {
  const direct = (): Promise<Response> => fetch(node + path, init);
  // Only browsers limit the number of connections.
  if (typeof location === "undefined" || typeof WebSocket === "undefined" || withoutWebSockets.has(node))
    return direct();
  const socket = await socketTo(node, init.signal);
  if (socket) return socket.ask(path, init);
  const response = await direct();
  if (!response.ok) return response;
  // The first socket may have failed only because the node was down until just now.
  const second = await socketTo(node, init.signal);
  if (!second) {
    withoutWebSockets.add(node);
    return response;
  }
  void response.body?.cancel();
  return second.ask(path, init);
}

async function socketTo(node: string, signal: AbortSignal): Promise<PageSocket | null> {
  let socket = sockets.get(node);
  if (socket?.isSilent) socket.drop();
  socket = sockets.get(node) ?? new PageSocket(node);
  const aborted = new Promise<never>((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  return (await Promise.race([socket.isOpen, aborted])) ? socket : null;
}

class PageSocket {
  readonly isOpen: Promise<boolean>;
  readonly #node: string;
  readonly #socket: WebSocket;
  readonly #streams = new Map<number, (part: Part, chunk: Uint8Array) => void>();
  #lastId = 0;
  #lastMessageMs = Date.now();

  constructor(node: string) {
    this.#node = node;
    const url = new URL(`${node}/v1/streams`, location.href);
    url.protocol = url.protocol.replace("http", "ws");
    const socket = new WebSocket(url);
    this.#socket = socket;
    sockets.set(node, this);
    socket.binaryType = "arraybuffer";
    this.isOpen = new Promise((resolve) => {
      setTimeout(resolve, OPEN_MS, false);
      socket.onopen = () => resolve(true);
      socket.onclose = () => {
        resolve(false);
        this.drop();
      };
    });
    socket.onmessage = ({ data }) => {
      this.#lastMessageMs = Date.now();
      const bytes = new Uint8Array(data as ArrayBuffer);
      const line = bytes.indexOf(10);
      const part = JSON.parse(new TextDecoder().decode(bytes.subarray(0, line))) as Part;
      this.#streams.get(part.id)?.(part, bytes.subarray(line + 1));
    };
  }

  // True if the connection broke without a close event.
  get isSilent(): boolean {
    return this.#streams.size > 0 && Date.now() - this.#lastMessageMs > SILENT_MS;
  }

  drop(): void {
    if (sockets.get(this.#node) === this) sockets.delete(this.#node);
    this.#socket.close();
    for (const [id, deliver] of this.#streams) deliver({ id, end: true }, new Uint8Array());
  }

  ask(path: string, { method, headers, body, signal }: Init): Promise<Response> {
    const id = ++this.#lastId;
    let unackedBytes = 0;
    return new Promise((resolve, reject) => {
      if (this.#socket.readyState !== WebSocket.OPEN) throw new TypeError(BROKE);
      if (this.#streams.size === 0) this.#lastMessageMs = Date.now();
      const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>({
        // Called as the page reads.
        transform: (chunk, out) => {
          out.enqueue(chunk);
          unackedBytes += chunk.length;
          if (unackedBytes < READ_BYTES) return;
          this.#send({ id, read: unackedBytes });
          unackedBytes = 0;
        },
      });
      const writer = writable.getWriter();
      this.#streams.set(id, ({ status, headers, end }, chunk) => {
        if (status) resolve(new Response(readable, { status, headers: headers ?? [] }));
        if (chunk.length > 0) writer.write(chunk).catch(noop);
        if (!end) return;
        this.#forget(id);
        writer.close().catch(noop);
        reject(new TypeError(BROKE));
      });
      const leave = (reason: unknown): void => {
        if (this.#forget(id)) this.#send({ id, end: true });
        writer.abort(reason).catch(noop);
        reject(reason);
      };
      writer.closed.catch(leave);
      signal.addEventListener("abort", () => leave(signal.reason));
      this.#send({ id, method, path, headers: Object.fromEntries(headers), body });
    });
  }

  #forget(id: number): boolean {
    setTimeout(() => this.#streams.size === 0 && this.drop(), IDLE_MS);
    return this.#streams.delete(id);
  }

  #send(message: object): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message));
  }
}
