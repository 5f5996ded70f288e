import { type Add, type IdempotencyKey, VALUE_DIGEST_BYTES } from "../../../crdt/index.ts";
import { compareBytes, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { writePath } from "./receipt-fields.ts";

// The digest by which nodes find out whether they have derived the same values from one request.
//
// For example, three nodes accept the merge patch {"b":1} with one idempotency key. Two of them had {"a":1}, and write
// {"a":1,"b":1}. Their digests are equal, so their entries are duplicates (crdt/duplicates/duplicates.ts). The third had {"a":2},
// and its result is an ordinary concurrent value. Entries and receipts carry the digest, because a value may have been
// removed by the time that its duplicate arrives.
//
// A digest would confirm a guess of the values, so encrypted buckets store it only in the ciphertext.

/** Covers the paths, types and bytes of the registers that an entry writes. Tombstones, expiry and traces are left out,
 *  because they name dots and times, which differ between nodes. Undefined if the entry writes no register, or also
 *  another kind of value, such as an edit of a document. */
export function digestOfValues(sha256: Sha256, { id }: IdempotencyKey, adds: readonly Add[]): Uint8Array | undefined {
  const values: Uint8Array[] = [];
  for (const { path, content } of adds)
    if (content.kind === "register")
      values.push(writePath(new Writer(), path).text(content.contentType).bytes(content.bytes).finish());
    else if (content.kind !== "tombstone" && content.kind !== "expiry") return undefined;
  if (values.length === 0) return undefined;
  const out = new Writer().raw(id);
  for (const value of values.sort(compareBytes)) out.raw(value);
  return out.finishInto(sha256).slice(0, VALUE_DIGEST_BYTES);
}
