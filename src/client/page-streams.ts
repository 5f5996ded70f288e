// Carries all streams that a page follows at a node over one WebSocket. Without TLS, a browser has only six connections to a node for all its
// tabs. If each of them carried a stream, the next tab and its writes would wait for ever. WebSockets don't count among these six.
// src/api/http/streams/stream-socket.ts describes the messages.

// Browsers wait for up to 5 s before they try again what failed often.
const OPEN_MS = 10_000;
// Each stream says every 15 s that it is still there.
const SILENT_MS = 20_000;
// A page that shows something else next keeps its socket.
const REST_MS = 1_000;
// Taken, before the node hears of it: a quarter of what it sends ahead.
const READ_BYTES = 2 ** 16;
const BROKE = "the connection broke";
const nothing = (): void => {};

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
// They answer, and take no WebSockets: an earlier version, or a proxy before them.
const without = new Set<string>();

/** Does the same as `fetch`, for an answer that is a stream. */
export async function fetchStream(node: string, path: string, init: Init): Promise<Response> {
  const direct = (): Promise<Response> => fetch(node + path, init);
  // Others than browsers have as many connections as they like.
  if (typeof location === "undefined" || typeof WebSocket === "undefined" || without.has(node)) return direct();
  const socket = await socketTo(node, init.signal);
  if (socket) return socket.ask(path, init);
  const answer = await direct();
  if (!answer.ok) return answer;
  // It may have come back just now.
  const second = await socketTo(node, init.signal);
  if (!second) {
    without.add(node);
    return answer;
  }
  void answer.body?.cancel();
  return second.ask(path, init);
}

async function socketTo(node: string, signal: AbortSignal): Promise<PageSocket | null> {
  let socket = sockets.get(node);
  if (socket?.isSilent) socket.drop();
  socket = sockets.get(node) ?? new PageSocket(node);
  const gone = new Promise<never>((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  return (await Promise.race([socket.isOpen, gone])) ? socket : null;
}

class PageSocket {
  readonly isOpen: Promise<boolean>;
  readonly #node: string;
  readonly #socket: WebSocket;
  readonly #streams = new Map<number, (part: Part, piece: Uint8Array) => void>();
  #last = 0;
  #heardMs = Date.now();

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
      this.#heardMs = Date.now();
      const bytes = new Uint8Array(data as ArrayBuffer);
      const line = bytes.indexOf(10);
      const part = JSON.parse(new TextDecoder().decode(bytes.subarray(0, line))) as Part;
      this.#streams.get(part.id)?.(part, bytes.subarray(line + 1));
    };
  }

  // A connection that broke without a word.
  get isSilent(): boolean {
    return this.#streams.size > 0 && Date.now() - this.#heardMs > SILENT_MS;
  }

  drop(): void {
    if (sockets.get(this.#node) === this) sockets.delete(this.#node);
    this.#socket.close();
    for (const [id, tell] of this.#streams) tell({ id, end: true }, new Uint8Array());
  }

  ask(path: string, { method, headers, body, signal }: Init): Promise<Response> {
    const id = ++this.#last;
    let unsaidBytes = 0;
    return new Promise((resolve, reject) => {
      if (this.#socket.readyState !== WebSocket.OPEN) throw new TypeError(BROKE);
      if (this.#streams.size === 0) this.#heardMs = Date.now();
      const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>({
        // Called as the page reads.
        transform: (piece, out) => {
          out.enqueue(piece);
          unsaidBytes += piece.length;
          if (unsaidBytes < READ_BYTES) return;
          this.#say({ id, read: unsaidBytes });
          unsaidBytes = 0;
        },
      });
      const writer = writable.getWriter();
      this.#streams.set(id, ({ status, headers, end }, piece) => {
        if (status) resolve(new Response(readable, { status, headers: headers ?? [] }));
        if (piece.length > 0) writer.write(piece).catch(nothing);
        if (!end) return;
        this.#forget(id);
        writer.close().catch(nothing);
        reject(new TypeError(BROKE));
      });
      const leave = (reason: unknown): void => {
        if (this.#forget(id)) this.#say({ id, end: true });
        writer.abort(reason).catch(nothing);
        reject(reason);
      };
      writer.closed.catch(leave);
      signal.addEventListener("abort", () => leave(signal.reason));
      this.#say({ id, method, path, headers: Object.fromEntries(headers), body });
    });
  }

  #forget(id: number): boolean {
    setTimeout(() => this.#streams.size === 0 && this.drop(), REST_MS);
    return this.#streams.delete(id);
  }

  #say(message: object): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message));
  }
}
