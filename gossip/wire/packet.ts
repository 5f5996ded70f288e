import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes } from "../../src/kernel/bytes.ts";
import { type Envelope, readCompressed } from "./envelope.ts";
import { decodeMessage, encodeMessage, type Message, TYPE } from "./messages.ts";
import { MsgpackReader, reject } from "./msgpack.ts";

// The codec of memberlist's UDP packets, which bundle several messages and may carry a CRC-32.

/** Memberlist's UDPBufferSize: it fits in an Ethernet frame and leaves room for tunnels. Larger packets are fragmented, and one
 *  lost fragment loses the whole packet. Smaller packets spread updates more slowly. */
export const PACKET_BYTES = 1400;
const CRC_BYTES = 5;
/** Bytes that a compound adds for each message: its u16 length. */
export const COMPOUND_PART_BYTES = 2;
const COMPOUND_HEAD_BYTES = 2;
/** The count is one byte. */
const MAX_PARTS = 255;
/** The maximum size after decompression. No UDP packet can have been larger before compression. */
const UNPACKED_BYTES_MAX = 65_535;

/** The checksum is written out here, because pure code can't import zlib. */
const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ 0xedb88320 : value >>> 1;
  return value;
});

/** CRC-32 as in IEEE 802.3 (Go's `crc32.ChecksumIEEE`). Finds damage, not forgery. */
export function crc32(bytes: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of bytes) crc = (CRC_TABLE[(crc ^ byte) & 255] as number) ^ (crc >>> 8);
  return (crc ^ 0xffffffff) >>> 0;
}

export interface DecodedPacket {
  readonly messages: readonly Message[];
  /** Why the other parts were dropped: one slug for each. */
  readonly rejects: readonly string[];
  /** True if the packet was encrypted by somebody who has the keys. */
  readonly sealed?: true;
}

/** How many bytes of messages fit in one packet with this envelope, a checksum and the head of a compound. */
export function roomForMessages(envelope: Envelope): number {
  return PACKET_BYTES - envelope.overheadBytes - CRC_BYTES - COMPOUND_HEAD_BYTES;
}

/** Writes [label] [encryption] [CRC] [compression] [compound] messages. The caller must respect the limits for count and size
 *  (`roomForMessages`). */
export function encodePacket(messages: readonly Message[], envelope: Envelope, crc: boolean): Uint8Array {
  const parts = messages.map(encodeMessage);
  const body = envelope.compressed(parts.length === 1 ? (parts[0] as Uint8Array) : compound(parts));
  return envelope.sealedPacket(crc ? withCrc(body) : body);
}

function withCrc(body: Uint8Array): Uint8Array {
  const sum = crc32(body);
  return concatBytes([Uint8Array.of(TYPE.crc, sum >>> 24, (sum >>> 16) & 255, (sum >>> 8) & 255, sum & 255), body]);
}

function compound(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length > MAX_PARTS) throw new InputError("too-large", `a packet holds at most ${MAX_PARTS} messages`);
  const head = new Uint8Array(COMPOUND_HEAD_BYTES + COMPOUND_PART_BYTES * parts.length);
  head[0] = TYPE.compound;
  head[1] = parts.length;
  for (const [at, part] of parts.entries()) {
    head[2 + 2 * at] = part.length >> 8;
    head[3 + 2 * at] = part.length & 255;
  }
  return concatBytes([head, ...parts]);
}

/** The result for most packets of a flood, so it is allocated only once. */
const FOREIGN: DecodedPacket = { messages: [], rejects: ["foreign-label"] };

/** Decodes a packet, and never throws for bad input: each unusable part becomes a reject, and the other parts are still returned.
 *  A packet without our label, or that our keys don't decrypt, isn't read. */
export function decodePacket(packet: Uint8Array, envelope: Envelope): DecodedPacket {
  if (!envelope.isOurs(packet)) return FOREIGN;
  const messages: Message[] = [];
  const rejects: string[] = [];
  const attempt = (decode: () => void): void => {
    try {
      decode();
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      rejects.push(error.slug);
    }
  };
  let sealed = false;
  attempt(() => {
    const opened = envelope.openPacket(packet);
    sealed = opened.sealed;
    const body = decompressed(withoutCrc(opened.body));
    if (body[0] !== TYPE.compound) messages.push(decodeMessage(body));
    else for (const part of compoundParts(body, rejects)) attempt(() => messages.push(decodeMessage(part)));
  });
  return sealed ? { messages, rejects, sealed } : { messages, rejects };
}

function decompressed(body: Uint8Array): Uint8Array {
  if (body[0] !== TYPE.compress) return body;
  return readCompressed(new MsgpackReader(body, 1), UNPACKED_BYTES_MAX);
}

function withoutCrc(bytes: Uint8Array): Uint8Array {
  if (bytes[0] !== TYPE.crc) return bytes;
  if (bytes.length <= CRC_BYTES) throw reject("truncated", "the packet ends after its checksum");
  const body = bytes.subarray(CRC_BYTES);
  const announced = new DataView(bytes.buffer, bytes.byteOffset).getUint32(1);
  if (announced !== crc32(body)) throw reject("bad-crc", "the checksum does not match");
  return body;
}

/** Returns the complete parts of a compound message. A truncated remainder adds one reject. */
function compoundParts(bytes: Uint8Array, rejects: string[]): Uint8Array[] {
  const count = bytes[1];
  const start = COMPOUND_HEAD_BYTES + COMPOUND_PART_BYTES * (count ?? 0);
  if (count === undefined || start > bytes.length) throw reject("truncated", "compound without its lengths");
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  const parts: Uint8Array[] = [];
  let at = start;
  for (let i = 0; i < count; i++) {
    const end = at + view.getUint16(COMPOUND_HEAD_BYTES + COMPOUND_PART_BYTES * i);
    if (end > bytes.length) {
      rejects.push("truncated");
      break;
    }
    parts.push(bytes.subarray(at, end));
    at = end;
  }
  return parts;
}
