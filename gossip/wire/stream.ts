import { assertNever, InputError } from "../../src/kernel/assert.ts";
import { concatBytes } from "../../src/kernel/bytes.ts";
import { type Envelope, readCompressed } from "./envelope.ts";
import {
  type Ack,
  type ErrorMessage,
  type NodeState,
  type Ping,
  readAck,
  readError,
  readNodeState,
  readPing,
  TYPE,
  type User,
  writeMessage,
  writeNodeState,
} from "./messages.ts";
import { Fields, MsgpackReader, MsgpackWriter, reject } from "./msgpack.ts";

// The codec of memberlist's TCP messages, with incremental decoding within limits.

/** Both sides send their whole member table. The response repeats the request's `join`. `userState` belongs to the application
 *  (serf). */
export interface PushPull {
  readonly type: "push-pull";
  readonly join: boolean;
  readonly nodes: readonly NodeState[];
  readonly userState: Uint8Array;
}
export type StreamMessage = PushPull | Ping | Ack | User | ErrorMessage;

export interface StreamLimits {
  /** Largest message in bytes, before and after it is unpacked, with all its layers. */
  readonly messageBytes: number;
  /** Most rows of a push/pull table. */
  readonly nodes: number;
}

/** A map that isn't complete after this many bytes can't be a valid one. */
const MAP_BYTES_MAX = 4096;

/** Writes [label] [encryption] [compression] message. */
export function encodeStream(message: StreamMessage, envelope: Envelope): Uint8Array {
  const out = new MsgpackWriter();
  if (message.type === "push-pull") writePushPull(out, message);
  else if (message.type === "user")
    out.plainByte(TYPE.user).map(1).text("UserMsgLen").uint(message.payload.length).plain(message.payload);
  else writeMessage(out, message);
  return envelope.sealedStream(envelope.compressed(out.finish()));
}

function writePushPull(out: MsgpackWriter, { join, nodes, userState }: PushPull): void {
  out.plainByte(TYPE.pushPull).map(3).text("Join").bool(join);
  out.text("Nodes").uint(nodes.length).text("UserStateLen").uint(userState.length);
  for (const node of nodes) writeNodeState(out, node);
  out.plain(userState);
}

type Phase =
  | { readonly kind: "label" }
  | { readonly kind: "type" }
  | { readonly kind: "encrypted-length" }
  | { readonly kind: "encrypted" }
  | { readonly kind: "compressed" }
  | { readonly kind: "map"; readonly read: (fields: Fields) => StreamMessage }
  | { readonly kind: "push-pull" }
  | { readonly kind: "nodes"; readonly join: boolean; readonly count: number; readonly userBytes: number }
  | { readonly kind: "user-state"; readonly join: boolean }
  | { readonly kind: "user" }
  | { readonly kind: "user-payload" };

const LENGTH_BYTES = 4;

/** Decodes one message from a stream, however the stream is split into chunks. */
export class StreamDecoder {
  readonly #envelope: Envelope;
  readonly #limits: StreamLimits;
  #phase: Phase = { kind: "label" };
  /** Unread bytes, in the chunks in which they arrived. Joining them for each new chunk could copy megabytes each time. */
  #chunks: Uint8Array[] = [];
  #bufferedBytes = 0;
  /** How many bytes must be buffered before decoding can continue. */
  #neededBytes = 1;
  #receivedBytes = 0;
  /** True while the bytes come from inside a layer (encryption, compression): no more bytes follow, and the same layer can't
   *  occur again. */
  #decrypted = false;
  #decompressed = false;
  readonly #nodes: NodeState[] = [];

  constructor(envelope: Envelope, limits: StreamLimits) {
    this.#envelope = envelope;
    this.#limits = limits;
  }

  /** Returns the message once its last byte has arrived, and undefined before. Throws InputError (slug: RejectKind) for anything
   *  else; the stream can't be used after that. Ignores bytes after the message. */
  push(chunk: Uint8Array): StreamMessage | undefined {
    this.#receivedBytes += chunk.length;
    if (this.#receivedBytes > this.#limits.messageBytes) throw this.#tooLarge();
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
    while (this.#bufferedBytes >= this.#neededBytes) {
      const message = this.#advance(this.#buffered());
      if (message) return message;
    }
    if (this.#decrypted || this.#decompressed)
      throw reject("truncated", "the encrypted or compressed message is incomplete");
    return undefined;
  }

  /** Takes one step: reads something, enters another phase, or finds that more bytes are needed. */
  #advance(buffered: Uint8Array): StreamMessage | undefined {
    const phase = this.#phase;
    switch (phase.kind) {
      case "label":
        return this.#readLabel(buffered);
      case "type":
        return this.#readType(buffered[0] as number);
      case "encrypted-length":
        return this.#readEncryptedLength(buffered);
      case "encrypted":
        return this.#readEncrypted(buffered);
      case "compressed":
        return this.#readCompressed(buffered);
      case "map":
        return this.#readMap(buffered, phase.read);
      case "push-pull":
        return this.#readMap(buffered, (fields) => this.#readHead(fields));
      case "nodes":
        return this.#readNode(buffered, phase);
      case "user-state":
        return {
          type: "push-pull",
          join: phase.join,
          nodes: this.#nodes,
          userState: buffered.slice(0, this.#neededBytes),
        };
      case "user":
        return this.#readMap(buffered, (fields) => {
          this.#enter({ kind: "user-payload" }, 0, fields.uint("UserMsgLen", this.#limits.messageBytes));
        }) as undefined;
      case "user-payload":
        return { type: "user", payload: buffered.slice(0, this.#neededBytes) };
      default:
        return assertNever(phase);
    }
  }

  #readLabel(buffered: Uint8Array): undefined {
    const { header } = this.#envelope;
    const differs = header.some((byte, at) => at < buffered.length && buffered[at] !== byte);
    if (differs || (header.length === 0 && buffered[0] === TYPE.label))
      throw reject("foreign-label", "the stream belongs to another cluster");
    // Compare byte by byte, so that a member of another cluster is refused at once, even if it sends fewer bytes than our label has.
    if (buffered.length < header.length) this.#neededBytes = buffered.length + 1;
    else this.#enter({ kind: "type" }, header.length, 1);
  }

  #readType(type: number): undefined {
    const layered = this.#decrypted || this.#decompressed;
    if (!layered && this.#envelope.isSealedStream(type)) this.#enter({ kind: "encrypted-length" }, 1, LENGTH_BYTES);
    else if (type === TYPE.compress && !this.#decompressed) this.#enter({ kind: "compressed" }, 1, 1);
    else this.#enter(phaseOf(type), 1, 1);
  }

  #readEncryptedLength(buffered: Uint8Array): undefined {
    const length = new DataView(buffered.buffer, buffered.byteOffset).getUint32(0);
    if (length > this.#limits.messageBytes) throw this.#tooLarge();
    this.#enter({ kind: "encrypted" }, LENGTH_BYTES, length);
  }

  #readEncrypted(buffered: Uint8Array): undefined {
    this.#decrypted = true;
    this.#restart(this.#envelope.openStream(buffered.subarray(0, this.#neededBytes)));
  }

  #readCompressed(buffered: Uint8Array): undefined {
    const { messageBytes } = this.#limits;
    const body = this.#attempt(buffered, messageBytes, (reader) => readCompressed(reader, messageBytes));
    if (!body) return;
    this.#decompressed = true;
    this.#restart(body);
  }

  #readHead(fields: Fields): undefined {
    const count = fields.uint("Nodes", Number.MAX_SAFE_INTEGER);
    const userBytes = fields.uint("UserStateLen", Number.MAX_SAFE_INTEGER);
    if (count > this.#limits.nodes || userBytes > this.#limits.messageBytes)
      throw reject("too-large", `a table of ${count} nodes and ${userBytes} bytes of user state`);
    this.#enter({ kind: "nodes", join: fields.bool("Join"), count, userBytes }, 0, 0);
  }

  #readNode(buffered: Uint8Array, { join, count, userBytes }: Extract<Phase, { kind: "nodes" }>): undefined {
    const fields = this.#nodes.length < count ? this.#readMap(buffered, (map) => map) : undefined;
    if (fields) this.#nodes.push(readNodeState(fields));
    if (this.#nodes.length === count) this.#enter({ kind: "user-state", join }, 0, userBytes);
  }

  #readMap<T>(buffered: Uint8Array, read: (fields: Fields) => T): T | undefined {
    const fields = this.#attempt(buffered, MAP_BYTES_MAX, (reader) => new Fields(reader));
    return fields && read(fields);
  }

  /** Tries `read` on the buffered bytes. Returns undefined and consumes nothing if more bytes may complete the value. */
  #attempt<T>(buffered: Uint8Array, maxBytes: number, read: (reader: MsgpackReader) => T): T | undefined {
    const reader = new MsgpackReader(buffered);
    try {
      const value = read(reader);
      this.#take(reader.at);
      this.#neededBytes = 1;
      return value;
    } catch (error) {
      const { neededBytes } = reader;
      const moreHelps = neededBytes > buffered.length && neededBytes <= maxBytes;
      if (!moreHelps || !(error instanceof InputError && error.slug === "truncated")) throw error;
      this.#neededBytes = neededBytes;
      return undefined;
    }
  }

  #enter(phase: Phase, takenBytes: number, needs: number): undefined {
    this.#take(takenBytes);
    this.#phase = phase;
    this.#neededBytes = needs;
  }

  #restart(body: Uint8Array): undefined {
    this.#chunks = [body];
    this.#bufferedBytes = body.length;
    this.#enter({ kind: "type" }, 0, 1);
  }

  #take(bytes: number): void {
    this.#chunks = [this.#buffered().subarray(bytes)];
    this.#bufferedBytes -= bytes;
  }

  #buffered(): Uint8Array {
    if (this.#chunks.length !== 1) this.#chunks = [concatBytes(this.#chunks)];
    return this.#chunks[0] as Uint8Array;
  }

  #tooLarge(): InputError {
    return reject("too-large", `a message on a stream has at most ${this.#limits.messageBytes} bytes`);
  }
}

function phaseOf(type: number): Phase {
  switch (type) {
    case TYPE.pushPull:
      return { kind: "push-pull" };
    case TYPE.ping:
      return { kind: "map", read: readPing };
    case TYPE.ack:
      return { kind: "map", read: readAck };
    case TYPE.error:
      return { kind: "map", read: readError };
    case TYPE.user:
      return { kind: "user" };
    case TYPE.compress:
    case TYPE.encrypt:
      throw reject("nested", "compressed or encrypted twice, or in the wrong order");
    default:
      throw reject("unknown-type", `unknown message type ${type} on a stream`);
  }
}
