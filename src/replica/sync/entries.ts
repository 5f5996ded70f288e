import type { Entry } from "../../../crdt/index.ts";
import { decodeEntry } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";

// Decodes and validates the log entries that peers send, in batches that don't hold up the event loop for long.

const MAX_BUCKET_LENGTH = 64;
const MAX_KEY_LENGTH = 65_536;
/** How many added values and removed dots are decoded and applied at once. Higher: fewer transactions for large writes, but each
 *  million blocks the event loop for a second or two. A million values take 600 MB, and a peer can name a million dots in 23 bytes. */
const DOTS_AT_ONCE = 65_536;

/** Decodes a peer's entries into the batches in which to apply them: a single batch, unless they add or remove very many dots.
 *  Throws InputError on reaching a body that is not an entry of this cluster. */
export function* decodeInParts(bodies: readonly Uint8Array[]): Generator<Entry[]> {
  let part: Entry[] = [];
  let dots = 0;
  for (const body of bodies) {
    const entry = decodeEntry(body);
    if (entry.bucket.length > MAX_BUCKET_LENGTH || entry.key.length > MAX_KEY_LENGTH || entry.bucket.includes("\0"))
      throw new InputError("bad-entry", "an entry's bucket or key is out of bounds");
    part.push(entry);
    dots += entry.adds.length + entry.removes.length;
    if (dots < DOTS_AT_ONCE) continue;
    yield part;
    part = [];
    dots = 0;
  }
  if (part.length > 0) yield part;
}

/** Throws InputError if a group names impossible partitions: its entry would wait for ever. */
export function checkGroup({ group }: Entry, partition: number, partitions: number): void {
  if (group?.elsewhere.some((run) => run.partition === partition || run.partition >= partitions))
    throw new InputError("bad-entry", "an entry's group names its own partition, or one that doesn't exist");
}
