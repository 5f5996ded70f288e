import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes, EMPTY_BYTES, utf8 } from "../../src/kernel/bytes.ts";
import { ENCRYPTION_BYTES, encryptedBytes, type Keyring } from "./keyring.ts";
import { compress, decompress } from "./lzw.ts";
import { TYPE } from "./messages.ts";
import { type MsgpackReader, MsgpackWriter, reject } from "./msgpack.ts";

// Adds and removes the outer layers of memberlist's packets and streams: label, encryption and compression.

/** Shorter packets (pings, acks) hardly shrink. A lower limit wastes time on useless attempts; a higher one sends more bytes. */
const COMPRESS_FROM_BYTES = 160;
/** Larger tables aren't compressed, because compressing blocks the event loop for some 30 ms per megabyte. */
const COMPRESS_TO_BYTES = 1024 * 1024;
/** Memberlist's only algorithm. */
const LZW = 0;
const COMPRESS_KEYS = 2;
const COMPRESS_KEY_BYTES = 4;
/** Type and length of an encrypted stream. */
const STREAM_HEAD_BYTES = 5;

export interface EnvelopeOptions {
  /** The cluster's name, which precedes every packet and stream; "" for none. */
  readonly label: string;
  /** Compresses a message if that makes it shorter. Compressed messages from other members are always accepted. */
  readonly compress: boolean;
  readonly keyring?: Keyring | undefined;
  /** False, with a keyring: unencrypted messages are accepted too (memberlist's GossipVerifyIncoming), while a pool changes to
   *  encryption. */
  readonly verifyIncoming?: boolean;
  /** False, with a keyring: messages are sent unencrypted (memberlist's GossipVerifyOutgoing). */
  readonly verifyOutgoing?: boolean;
}

/** The layers around the messages of one pool, from the outside: label, encryption, compression. (A packet's checksum lies
 *  between the last two; see packet.ts.) */
export class Envelope {
  /** Byte 244, length, label; empty if there is no label. */
  readonly header: Uint8Array;
  readonly #label: Uint8Array;
  readonly #options: EnvelopeOptions;
  /** Both may change while a pool changes to encryption. */
  verifyIncoming: boolean;
  verifyOutgoing: boolean;

  /** Throws InputError for a label of more than 255 bytes. */
  constructor(options: EnvelopeOptions) {
    this.#options = options;
    this.verifyIncoming = options.verifyIncoming !== false;
    this.verifyOutgoing = options.verifyOutgoing !== false;
    this.#label = utf8(options.label);
    const { length } = this.#label;
    if (length > 255) throw new InputError("label-too-long", `the gossip label has ${length} bytes; at most 255`);
    this.header = length === 0 ? EMPTY_BYTES : concatBytes([Uint8Array.of(TYPE.label, length), this.#label]);
  }

  /** Bytes that label and encryption add to a packet, also if encryption isn't in use yet. */
  get overheadBytes(): number {
    return this.header.length + (this.keyring ? ENCRYPTION_BYTES : 0);
  }

  get keyring(): Keyring | undefined {
    return this.#options.keyring;
  }

  get #outgoingKeyring(): Keyring | undefined {
    return this.verifyOutgoing ? this.#options.keyring : undefined;
  }

  compressed(body: Uint8Array): Uint8Array {
    const worthIt = body.length >= COMPRESS_FROM_BYTES && body.length <= COMPRESS_TO_BYTES;
    if (!this.#options.compress || !worthIt) return body;
    const out = new MsgpackWriter().plainByte(TYPE.compress).map(2).text("Algo").uint(LZW).text("Buf");
    const wrapped = out.raw(compress(body)).finish();
    return wrapped.length < body.length ? wrapped : body;
  }

  sealedPacket(body: Uint8Array): Uint8Array {
    return concatBytes([this.header, this.#outgoingKeyring ? this.#outgoingKeyring.seal(body, this.#label) : body]);
  }

  sealedStream(body: Uint8Array): Uint8Array {
    if (!this.#outgoingKeyring) return concatBytes([this.header, body]);
    const head = streamHead(encryptedBytes(body.length));
    return concatBytes([this.header, head, this.#outgoingKeyring.seal(body, concatBytes([head, this.#label]))]);
  }

  /** Whether the packet has our label. Other packets are ignored, because pools could merge by accident when addresses are reused. */
  isOurs(packet: Uint8Array): boolean {
    const { header } = this;
    if (header.length === 0) return packet[0] !== TYPE.label;
    for (let at = 0; at < header.length; at++) if (packet[at] !== header[at]) return false;
    return true;
  }

  /** Takes label and encryption off a packet with our label. Throws InputError (slug: RejectKind). */
  openPacket(packet: Uint8Array): { readonly body: Uint8Array; readonly sealed: boolean } {
    const body = packet.subarray(this.header.length);
    const { keyring } = this.#options;
    if (!keyring) return { body, sealed: false };
    try {
      return { body: keyring.open(body, this.#label), sealed: true };
    } catch (error) {
      if (!this.verifyIncoming && error instanceof InputError) return { body, sealed: false };
      throw error;
    }
  }

  /** Whether a stream that begins with this type (after its label) must be decrypted first. Throws InputError if the stream is
   *  encrypted and we have no key, or if it is unencrypted and we require encryption. */
  isSealedStream(type: number): boolean {
    const { keyring } = this.#options;
    const isEncrypted = type === TYPE.encrypt;
    if (isEncrypted && !keyring)
      throw reject("undecipherable", "the stream is encrypted, and this member has no gossip key");
    if (!isEncrypted && keyring && this.verifyIncoming)
      throw reject("unencrypted", "the stream is not encrypted, but this member requires encrypted gossip");
    return isEncrypted;
  }

  /** @param encrypted the bytes after type and length */
  openStream(encrypted: Uint8Array): Uint8Array {
    const { keyring } = this.#options;
    if (!keyring) throw reject("undecipherable", "this member has no gossip key");
    return keyring.open(encrypted, concatBytes([streamHead(encrypted.length), this.#label]));
  }
}

function streamHead(encryptedLength: number): Uint8Array {
  const head = new Uint8Array(STREAM_HEAD_BYTES);
  head[0] = TYPE.encrypt;
  new DataView(head.buffer).setUint32(1, encryptedLength);
  return head;
}

/** The content of a message of type 9, read after its type byte. Throws InputError, also if the content would be larger than
 *  `maxBytes` or is compressed again. */
export function readCompressed(reader: MsgpackReader, maxBytes: number): Uint8Array {
  // Unknown keys are rejected, because on a stream they would have to be skipped again for each new chunk.
  let algorithm = LZW;
  let packed = EMPTY_BYTES;
  for (let left = reader.map(COMPRESS_KEYS); left > 0; left--) {
    const key = reader.text(COMPRESS_KEY_BYTES);
    if (key === "Algo") algorithm = reader.uint(255);
    else if (key === "Buf") packed = reader.bytes(maxBytes);
    else throw reject("malformed", "a compressed message may contain only an algorithm and bytes");
  }
  if (algorithm !== LZW) throw reject("unsupported", "compressed by an algorithm other than LZW");
  const body = decompress(packed, maxBytes);
  if (body[0] === TYPE.compress) throw reject("nested", "compressed more than once");
  return body;
}
