import { InputError } from "../../kernel/assert.ts";
import type { Env } from "../env/env.ts";
import { decodeBody, encodeBody, MAX_FRAME_BYTES } from "./frames.ts";

// The framing of compressed message bodies. A packed body is a compressed one. A node sends it only to nodes that announced in the
// handshake that they read it.

/** Says in a hello or a welcome that the sender reads packed bodies. */
export const READS_PACKED = "brotli";

/** Smaller bodies aren't compressed. They come from nodes that write little, add up to few bytes, and cost the most time per byte. */
export const WORTH_BYTES = 4_096;

interface Packed {
  readonly packed: Uint8Array;
}

export function isPacked(body: unknown): body is Packed {
  return typeof body === "object" && body !== null && "packed" in body && body.packed instanceof Uint8Array;
}

/** Returns the packed body, or the body itself if packing wouldn't shorten it, and the number of bytes to send. */
export async function packed(
  { packing }: Pick<Env, "packing">,
  body: unknown,
): Promise<{ readonly body: unknown; readonly bytes: number }> {
  const plain = encodeBody(body);
  const compressed = packing && plain.length >= WORTH_BYTES ? await packing.pack(plain) : plain;
  return compressed.length < plain.length
    ? { body: { packed: compressed }, bytes: compressed.length }
    : { body, bytes: plain.length };
}

/** The body as it was before it was packed. Rejects with InputError if it is damaged, or longer than a frame may be. */
export async function unpacked({ packing }: Pick<Env, "packing">, body: unknown): Promise<unknown> {
  if (!isPacked(body)) return body;
  if (!packing) throw new InputError("bad-frame", "this node reads no packed bodies, and has not said that it does");
  return decodeBody(await packing.unpack(body.packed, MAX_FRAME_BYTES));
}
