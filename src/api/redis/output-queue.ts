import type { Stream } from "../../runtime/env/env.ts";
import { encodeReply, headOf, isAggregate, itemsOf, type Reply } from "./replies.ts";

// The replies and messages that one client has not read yet. The stream gets them piece by piece, so that the queue
// knows the client's progress, and so that a message for many clients stays in memory once.

/** Text of this size is kept as a buffer, of which streams get views. Shorter texts are joined. */
const BUFFER_BYTES = 2 ** 14;
/** What a chunk takes in memory besides its bytes, and what it takes in each queue. */
const [CHUNK_BYTES, PLACE_BYTES] = [96, 16];

/** Encoded bytes, which several queues may hold. */
export class Chunk {
  readonly data: string | Buffer;
  readonly #count: (bytes: number) => void;
  #queues = 0;

  /** @param count is called when the memory of the chunk in queues has changed by this much */
  constructor(binary: string, count: (bytes: number) => void) {
    this.#count = count;
    this.data = binary.length < BUFFER_BYTES ? binary : Buffer.allocUnsafeSlow(binary.length);
    if (typeof this.data !== "string") this.data.write(binary, "latin1");
  }

  retain(): void {
    this.#count(PLACE_BYTES + (this.#queues++ === 0 ? CHUNK_BYTES + this.data.length : 0));
  }

  release(): void {
    this.#count(-PLACE_BYTES - (--this.#queues === 0 ? CHUNK_BYTES + this.data.length : 0));
  }
}

export class OutputQueue {
  /** The bytes that have left the stream, as of the last `pump`. */
  sentBytes = 0;
  readonly #stream: Stream;
  /** A chunk stays until its last byte has left the stream. */
  #chunks: Chunk[] = [];
  /** Replies that are not in a chunk yet. */
  #text = "";
  #replyBytes = 0;
  /** Positions in all output: where the chunks begin and end, and the first byte that the stream doesn't have. */
  #start = 0;
  #end = 0;
  #written = 0;
  /** The chunk with that byte, and the byte's place in it. */
  #next = 0;
  #offset = 0;

  constructor(stream: Stream) {
    this.#stream = stream;
  }

  /** The bytes that the stream has been given. */
  get writtenBytes(): number {
    return this.#written;
  }

  get unreadBytes(): number {
    return this.#end + this.#text.length - this.sentBytes;
  }

  /** The memory of the replies. Messages count their own. */
  get ownBytes(): number {
    return this.#replyBytes + this.#text.length;
  }

  /** A long reply becomes many chunks, so that it never exists as one string. */
  addReply(reply: Reply, version: 2 | 3): void {
    if (!isAggregate(reply)) this.#text += encodeReply(reply, version);
    else {
      this.#text += headOf(reply, version);
      for (const item of itemsOf(reply)) this.addReply(item, version);
    }
    if (this.#text.length >= BUFFER_BYTES) this.#seal();
  }

  add(chunk: Chunk): void {
    this.#seal();
    this.#append(chunk);
  }

  /** Frees what the stream has sent, and fills the stream up to `pieceBytes`. */
  pump(pieceBytes: number): void {
    const { queuedBytes } = this.#stream;
    this.#seal();
    this.sentBytes = this.#written - queuedBytes;
    let sent = 0;
    for (const chunk of this.#chunks) {
      if (this.#start + chunk.data.length > this.sentBytes) break;
      this.#start += chunk.data.length;
      chunk.release();
      sent += 1;
    }
    if (sent > 0) this.#chunks.splice(0, sent);
    this.#next -= sent;
    this.#write(pieceBytes - queuedBytes);
  }

  /** Discards all that the stream doesn't have. Nothing may be added afterwards. */
  clear(): void {
    for (const chunk of this.#chunks) chunk.release();
    [this.#chunks, this.#text, this.#next] = [[], "", 0];
    this.#start = this.#end = this.sentBytes = this.#written;
  }

  #write(bytesMax: number): void {
    let joined = "";
    for (let left = bytesMax; left > 0 && this.#next < this.#chunks.length;) {
      const { data } = this.#chunks[this.#next] as Chunk;
      const part = typeof data === "string" ? data : data.subarray(this.#offset, this.#offset + left);
      if (typeof part === "string") joined += part;
      else {
        if (joined !== "") this.#stream.write(Buffer.from(joined, "latin1"));
        joined = "";
        this.#stream.write(part);
      }
      left -= part.length;
      this.#written += part.length;
      this.#offset += part.length;
      if (this.#offset === data.length) [this.#next, this.#offset] = [this.#next + 1, 0];
    }
    if (joined !== "") this.#stream.write(Buffer.from(joined, "latin1"));
  }

  #seal(): void {
    if (this.#text !== "") this.#append(new Chunk(this.#text, this.#countReply));
    this.#text = "";
  }

  #append(chunk: Chunk): void {
    this.#chunks.push(chunk);
    this.#end += chunk.data.length;
    chunk.retain();
  }

  readonly #countReply = (bytes: number): void => {
    this.#replyBytes += bytes;
  };
}
