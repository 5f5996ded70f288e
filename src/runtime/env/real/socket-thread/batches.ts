// Message batching with credit-based flow control, between the main thread and the socket thread. A message between threads costs about
// as much as a small request, so all events of one event loop turn are sent in one message.

/** The kinds of events. Each event carries the id of its connection, or 0. */
export const EVENT = {
  /** Both ways: bytes of a connection. */
  data: 1,
  /** Both ways: no more bytes follow. */
  end: 2,
  /** Both ways: the receiver has passed on this much of `data`, counted by `costOf`. */
  credit: 3,
  /** To the main thread: the port is bound. With the Address. */
  listening: 4,
  /** To the main thread: the port can't be bound, or a connection can't be accepted. With the error's code and message. */
  error: 5,
  /** To the main thread: this many connections were over the limit. */
  dropped: 6,
  /** To the main thread: a connection, after its handshake. With its Peer. */
  open: 7,
  /** To the main thread: `data` that is one complete request, after its RequestLayout. */
  request: 8,
  /** To the main thread: the connection is gone. The main thread replies with `release` or `abort`. */
  closed: 9,
  /** To the socket thread: close the connection once its bytes have been passed to the kernel. */
  release: 10,
  /** To the socket thread: close the connection at once. */
  abort: 11,
  /** To the socket thread: new AcceptLimits. */
  limits: 12,
  /** To the socket thread: new options of TLS. */
  certificates: 13,
  /** To the socket thread: accept no more, and end with the last connection. */
  stop: 14,
} as const;

export type EventKind = (typeof EVENT)[keyof typeof EVENT];

/** The most bytes of a connection in flight between the threads, in each direction. A sender then waits for credit. Smaller: large bodies
 *  wait for the other thread more often. Larger: each client that doesn't read holds more memory. */
export const WINDOW_BYTES = 256 * 2 ** 10;
/** Credit is given in steps, so that small requests seldom need any. */
export const CREDIT_BYTES = WINDOW_BYTES / 4;
/** The most bytes of a connection in one event. */
export const PIECE_BYTES = 64 * 2 ** 10;

/** The objects that hold a piece take memory too. Without this, a window could fill with 262,144 pieces of one byte. */
const PIECE_OVERHEAD_BYTES = 256;

/** How much of the window a piece takes. */
export function costOf(sizeBytes: number): number {
  return sizeBytes + PIECE_OVERHEAD_BYTES;
}

/** An event is its kind, its connection id, the number of words and of bytes (32 bits each), then the words, then the bytes. */
const HEAD_BYTES = 16;
const WORD_BYTES = 4;
/** A batch that would become larger is sent before the turn ends. */
const BATCH_BYTES = 512 * 2 ** 10;
/** In UTF-8, a code unit takes at most this much. */
export const UNIT_BYTES_MAX = 3;

const NO_WORDS: readonly number[] = [];
const NO_BYTES = new Uint8Array(0);

interface Port {
  postMessage(batch: ArrayBuffer, transferred: ArrayBuffer[]): void;
}

/** Collects the events of a turn, and sends them at its end. */
export class BatchWriter {
  readonly #port: Port;
  #buffer = Buffer.allocUnsafeSlow(BATCH_BYTES);
  #view = new DataView(this.#buffer.buffer);
  #usedBytes = 0;
  #isDue = false;

  constructor(port: Port) {
    this.#port = port;
  }

  add(kind: EventKind, id: number, bytes: Uint8Array = NO_BYTES, words: readonly number[] = NO_WORDS): void {
    const at = this.#reserve(WORD_BYTES * words.length + bytes.length);
    for (let i = 0; i < words.length; i++) this.#view.setUint32(at + WORD_BYTES * i, words[i] as number, true);
    this.#buffer.set(bytes, at + WORD_BYTES * words.length);
    this.#finish(kind, id, words.length, bytes.length);
  }

  addCount(kind: EventKind, id: number, count: number): void {
    this.add(kind, id, NO_BYTES, [count]);
  }

  /** @returns how many bytes the text has */
  addText(kind: EventKind, id: number, text: string, encoding: BufferEncoding): number {
    const at = this.#reserve(UNIT_BYTES_MAX * text.length);
    const sizeBytes = this.#buffer.write(text, at, encoding);
    this.#finish(kind, id, 0, sizeBytes);
    return sizeBytes;
  }

  addJson(kind: EventKind, id: number, value: unknown): void {
    this.addText(kind, id, JSON.stringify(value), "utf8");
  }

  flush(): void {
    if (this.#usedBytes === 0) return;
    const batch = this.#buffer.buffer.slice(0, this.#usedBytes) as ArrayBuffer;
    this.#usedBytes = 0;
    this.#port.postMessage(batch, [batch]);
  }

  /** @returns where the event's words begin */
  #reserve(sizeBytes: number): number {
    if (this.#usedBytes + HEAD_BYTES + sizeBytes > this.#buffer.length) this.flush();
    // Only a long list of certificates is that large.
    if (HEAD_BYTES + sizeBytes > this.#buffer.length) {
      this.#buffer = Buffer.allocUnsafeSlow(HEAD_BYTES + sizeBytes);
      this.#view = new DataView(this.#buffer.buffer);
    }
    return this.#usedBytes + HEAD_BYTES;
  }

  #finish(kind: EventKind, id: number, words: number, sizeBytes: number): void {
    const at = this.#usedBytes;
    this.#view.setUint32(at, kind, true);
    this.#view.setUint32(at + 4, id, true);
    this.#view.setUint32(at + 8, words, true);
    this.#view.setUint32(at + 12, sizeBytes, true);
    this.#usedBytes += HEAD_BYTES + WORD_BYTES * words + sizeBytes;
    if (this.#isDue) return;
    this.#isDue = true;
    setImmediate(this.#endTurn);
  }

  readonly #endTurn = (): void => {
    this.#isDue = false;
    this.flush();
  };
}

/** A cursor over the events of a batch. */
export class BatchReader {
  kind = 0;
  id = 0;
  readonly #batch: ArrayBuffer;
  readonly #view: DataView;
  #wordsAt = 0;
  #bytesAt = 0;
  #end = 0;

  constructor(batch: ArrayBuffer) {
    this.#batch = batch;
    this.#view = new DataView(batch);
  }

  /** Goes to the next event. False after the last. */
  next(): boolean {
    const at = this.#end;
    if (at === this.#batch.byteLength) return false;
    this.kind = this.#view.getUint32(at, true);
    this.id = this.#view.getUint32(at + 4, true);
    this.#wordsAt = at + HEAD_BYTES;
    this.#bytesAt = this.#wordsAt + WORD_BYTES * this.#view.getUint32(at + 8, true);
    this.#end = this.#bytesAt + this.#view.getUint32(at + 12, true);
    return true;
  }

  /** A view into the batch: keeping it keeps the whole batch in memory. */
  bytes(): Uint8Array {
    return new Uint8Array(this.#batch, this.#bytesAt, this.#end - this.#bytesAt);
  }

  words(): number[] {
    const words: number[] = [];
    for (let at = this.#wordsAt; at < this.#bytesAt; at += WORD_BYTES) words.push(this.#view.getUint32(at, true));
    return words;
  }

  count(): number {
    return this.#view.getUint32(this.#wordsAt, true);
  }

  json<T>(): T {
    return JSON.parse(Buffer.from(this.#batch, this.#bytesAt, this.#end - this.#bytesAt).toString());
  }
}
