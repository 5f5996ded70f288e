import type { Entry } from "../../../crdt/index.ts";
import { decodeEntry } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import { CELL_BYTES } from "../rows/cell-weight.ts";
import { stepWeight } from "../rows/row-steps.ts";

// Decodes and validates the log entries that peers send, in batches that don't hold up the event loop for long.

const MAX_BUCKET_LENGTH = 64;
const MAX_KEY_LENGTH = 65_536;
/** The most added values and removed dots that are decoded and applied at once. Higher: fewer transactions for large writes, but each
 *  million blocks the event loop for a second or two. A million values take 600 MB, and a peer can name a million dots in 23 bytes. */
const DOTS_AT_ONCE = 65_536;

/** Decodes a peer's entries into the batches in which to apply them: a single batch, unless they add or remove very many dots. The
 *  bodies and the current batch count as the memory of replication. The pipeline bounds the stored rows that a batch changes.
 *  Throws InputError on reaching a body that is not an entry of this cluster. */
export function* decodeInParts(bodies: readonly Uint8Array[], account: MemoryAccount): Generator<Entry[]> {
  const claim = account.claim("replication");
  // The values are there twice: as they came, and decoded.
  const bytes = 2 * bodies.reduce((sum, { length }) => sum + length, 0);
  try {
    for (let at = 0; at < bodies.length;) {
      claim.resize(bytes);
      const weightMax = stepWeight(account, "replication", DOTS_AT_ONCE * CELL_BYTES);
      const part: Entry[] = [];
      let weight = 0;
      while (at < bodies.length && weight < weightMax) {
        const entry = decodeEntry(bodies[at++] as Uint8Array);
        if (entry.bucket.length > MAX_BUCKET_LENGTH || entry.key.length > MAX_KEY_LENGTH || entry.bucket.includes("\0"))
          throw new InputError("bad-entry", "an entry's bucket or key is out of bounds");
        part.push(entry);
        weight += (entry.adds.length + entry.removes.length) * CELL_BYTES;
      }
      claim.resize(bytes + weight);
      yield part;
    }
  } finally {
    claim.release();
  }
}

/** Throws InputError if a group names impossible partitions: its entry would wait for ever. */
export function checkGroup({ group }: Entry, partition: number, partitions: number): void {
  if (group?.elsewhere.some((run) => run.partition === partition || run.partition >= partitions))
    throw new InputError("bad-entry", "an entry's group names its own partition, or one that doesn't exist");
}
