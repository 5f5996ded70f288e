import * as A from "@automerge/automerge";
import { InputError } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";

// A parser for the chunks and changes of Automerge's binary format, so that an update can be checked before it is
// applied.

const HEAD_BYTES = 32;

// Reads Automerge's binary format: a series of changes, or a whole document packed together.

/** The actor for documents that are only read here. Without it the library would choose a random actor. */
export const NOBODY = { actor: "00" };

export interface Change extends A.DecodedChange {
  readonly bytes: Uint8Array;
}

const MAGIC = [0x85, 0x6f, 0x4a, 0x83];
const DOCUMENT = 0;

/** All changes of an update. Throws `bad-update` if the update is damaged, which the library would silently ignore. */
export function changesOf(update: Uint8Array): Change[] {
  return chunksOf(update).flatMap((chunk) => {
    try {
      const all = chunk[8] === DOCUMENT ? A.getAllChanges(A.load(chunk, NOBODY)) : [chunk];
      return all.map((bytes) => {
        const change = A.decodeChange(bytes);
        // The checksum is the beginning of the hash, and the hash is computed from the bytes that were read.
        if (change.hash.slice(0, 8) !== toHex(bytes.subarray(4, 8))) throw new Error("its checksum does not match");
        return { ...change, bytes };
      });
    } catch (error) {
      throw new InputError(
        "bad-update",
        `this is not a valid Automerge change: ${error instanceof Error ? error.message : "?"}`,
      );
    }
  });
}

/** Splits an update into chunks. A chunk has 4 bytes of magic, 4 of checksum, a type, its length in LEB128, and that
 *  many bytes. */
export function chunksOf(update: Uint8Array): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (let at = 0; at < update.length;) {
    let length = 0;
    let next = at + 9;
    for (let factor = 1; ; factor *= 128) {
      const byte = update[next++];
      if (byte === undefined || factor > 2 ** 35) throw notAutomerge();
      length += (byte & 127) * factor;
      if (byte < 128) break;
    }
    if (MAGIC.some((byte, i) => update[at + i] !== byte) || next + length > update.length) throw notAutomerge();
    chunks.push(update.slice(at, next + length));
    at = next + length;
  }
  return chunks;
}

function notAutomerge(): InputError {
  return new InputError("bad-update", "this is not an Automerge update, or it is truncated");
}

export function headsOf(summary: Uint8Array): string[] {
  if (summary.length % HEAD_BYTES !== 0) throw new InputError("bad-summary", "Automerge heads must have 32 bytes each");
  return Array.from({ length: summary.length / HEAD_BYTES }, (_, i) =>
    toHex(summary.subarray(i * HEAD_BYTES, (i + 1) * HEAD_BYTES)),
  );
}
