import { addExtension, Packr } from "msgpackr";
import { z } from "zod";
import { ABORT_EARLY } from "../../kernel/abort-early.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, copyBytes } from "../../kernel/bytes.ts";
import { pack } from "../../storage/message-pack.ts";

// The length-prefixed framing of the peer protocol. A frame: u32 length (of what follows), u8 type, msgpack body. The length is checked
// before memory is allocated for it. A type with the high bit set is optional: nodes that don't know it skip it.

export const FRAME = {
  hello: 1,
  welcome: 2,
  refuse: 3,
  ping: 4,
  pong: 5,
  request: 6,
  response: 7,
  note: 8,
  hint: 0x81,
} as const;
export const OPTIONAL_BIT = 0x80;
/** Leaves room above the largest record (4 MiB by default). More would let one frame delay a link for longer. */
export const MAX_FRAME_BYTES: number = 16 * 2 ** 20;
/** What a caller may send before it has proved that it belongs to the cluster. A hello takes some hundred bytes, and 20 more for each
 *  writer. */
export const MAX_HELLO_BYTES: number = 2 ** 14;

/** Frames use only one extension of MessagePack, for undefined (0). The library knows others: one of them turns four bytes into
 *  an Error with a stack trace. */
for (let type = 1; type < 256; type++)
  addExtension({
    type,
    unpack: () => {
      throw new InputError("bad-frame", "a frame has no such extension");
    },
  });

// Not canonical, so never for digests.
const packr = new Packr({ useRecords: false, moreTypes: false, mapsAsObjects: true });

export function encodeBody(body: unknown): Uint8Array {
  return copyBytes(pack(packr, body));
}

export function encodeFrame(type: number, body: unknown): Uint8Array {
  const packed = pack(packr, body);
  const frame = new Uint8Array(5 + packed.length);
  new DataView(frame.buffer).setUint32(0, packed.length + 1);
  frame[4] = type;
  frame.set(packed, 5);
  return frame;
}

export interface Frame {
  readonly type: number;
  readonly body: unknown;
  readonly bytes: number;
}

/** Splits a stream into frames. `push` throws InputError if the peer sends anything else. */
export class FrameReader {
  #parts: Uint8Array[] = [];
  #held = 0;
  /** Number of bytes to wait for before the parts are joined, so that a large frame in small pieces is joined only once. */
  #needs = 5;
  maxBytes: number;

  constructor(maxBytes: number = MAX_FRAME_BYTES) {
    this.maxBytes = maxBytes;
  }

  push(bytes: Uint8Array): Frame[] {
    this.#parts.push(bytes);
    this.#held += bytes.length;
    const frames: Frame[] = [];
    for (let frame = this.#next(); frame; frame = this.#next()) frames.push(frame);
    return frames;
  }

  #next(): Frame | null {
    if (this.#held < this.#needs) return null;
    const head = this.#joined(5);
    const length = new DataView(head.buffer, head.byteOffset).getUint32(0);
    if (length < 1 || length > this.maxBytes)
      throw new InputError("bad-frame", `a frame of ${length} bytes: the limit is ${this.maxBytes}`);
    this.#needs = Math.max(5, 4 + length);
    if (this.#held < 4 + length) return null;
    const all = this.#joined(4 + length);
    const frame = all.subarray(0, 4 + length);
    this.#parts = all.length > 4 + length ? [all.subarray(4 + length)] : [];
    this.#held -= 4 + length;
    this.#needs = 5;
    return { type: frame[4] as number, body: decodeBody(frame.subarray(5)), bytes: frame.length };
  }

  /** Joins the held parts, so that the first `length` bytes are in one piece. */
  #joined(length: number): Uint8Array {
    const [first] = this.#parts;
    if (first && first.length >= length && this.#parts.length === 1) return first;
    const all = concatBytes(this.#parts);
    this.#parts = [all];
    return all;
  }
}

/** Throws InputError if the bytes aren't a body. */
export function decodeBody(bytes: Uint8Array): unknown {
  try {
    return packr.unpack(bytes);
  } catch {
    throw new InputError("bad-frame", "a frame's body is not MessagePack");
  }
}

/** Parses a peer's message into a precise type. The InputError says where it is malformed. */
export function parseBody<T>(schema: z.ZodType<T>, body: unknown): T {
  const result = schema.safeParse(body, ABORT_EARLY);
  if (result.success) return result.data;
  const issue = result.error.issues[0];
  throw new InputError(
    "bad-frame",
    `a frame's body is malformed at ${issue?.path.join(".") ?? "?"}: ${issue?.message ?? ""}`,
  );
}

export const bytes = z.custom<Uint8Array>((value) => value instanceof Uint8Array, "bytes");
export const text = z.string().max(4096);
export const count = z.number().int().nonnegative();
export const MAX_PARTITIONS = 16_384;

export const helloBody = z.object({
  cluster: text,
  /** Proves knowledge of the salt without revealing it. */
  proof: bytes,
  node: text,
  region: text,
  /** The kind of traffic on this connection. Each kind has its own, so that a bulk transfer never delays a push, and a
   *  push never delays a vote. */
  traffic: z.enum(["control", "delta", "bulk", "security", "client", "shard-delta", "shard-bulk"]),
  /** The number of the shard that a link is for. Only with the traffic kinds `shard-delta` and `shard-bulk`. */
  shard: count.optional(),
  partitionBits: count,
  /** Only in clusters whose partitions don't have the usual number of leaves. */
  leafBits: count.optional(),
  protocol: z.object({ min: count, max: count }),
  epoch: count,
  features: z.array(text).max(64),
  /** How many buckets have keys, as far as the sender knows. */
  keys: count.optional(),
  /** Only in clusters that have made a home. */
  hasHomes: z.boolean().optional(),
  /** Only on a follower's links for data: the version of its state (cluster/followers/fence.ts). */
  follows: count.optional(),
});
export type Hello = z.infer<typeof helloBody>;
export type Traffic = Hello["traffic"];

export const welcomeBody = z.object({
  node: text,
  region: text,
  protocol: count,
  /** Always empty, but 0.2.0 requires the field. */
  vectors: z.array(bytes).max(MAX_PARTITIONS),
  /** On a link for data: the vectors of all partitions, in the short form. */
  runs: bytes.optional(),
  keys: count.optional(),
  hasHomes: z.boolean().optional(),
  /** A release before 0.2.0 may omit it. This node still links to such a release while the cluster waits to open. */
  features: z.array(text).max(64).optional(),
});
export type Welcome = z.infer<typeof welcomeBody>;
/** A release before 0.2.0 may send null. Its control links must stay up while the cluster waits to open. */
export const pongBody = z.object({ wallMs: z.number().int(), watermark: bytes.optional() }).nullable();
export const refuseBody = z.object({
  reason: text,
  /** The version of the control state according to which the caller is not a member, or not the member that it claims to be. */
  strangerAsOf: count.optional(),
});

export const requestBody = z.object({ id: count, op: text, body: z.unknown() });
export const responseBody = z.object({ id: count, error: text.optional(), body: z.unknown() });
