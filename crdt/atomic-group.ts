import { InputError } from "../src/kernel/assert.ts";
import type { Reader, Writer } from "../src/kernel/bytes.ts";
import { SEQ_LIMIT } from "./vectors/version-vector.ts";

// Atomic batches across partitions: the metadata that tells a replica when it has received all entries of a batch.

/** Entries that one actor wrote together. Every replica applies all of them at once. Each entry lists all the
 *  others. */
export interface Group {
  /** The first seq of the group in the entry's own partition. */
  readonly first: number;
  /** The last seq of the group in the entry's own partition. */
  readonly last: number;
  /** The group's entries in other partitions. Sorted by partition, each partition once. */
  readonly elsewhere: readonly SeqRange[];
}

/** The seqs from `first` to `last`, inclusive, in one partition. */
export interface SeqRange {
  readonly partition: number;
  readonly first: number;
  readonly last: number;
}

/** The most entries in a group. An entry that removes many dots counts as several (`placesOf`). With a higher limit, a
 *  receiver could not buffer all entries until the last one arrives, and would wait forever. */
export const MAX_GROUP = 256;

export function writeGroup(out: Writer, { first, last, elsewhere }: Group): void {
  out.uint(first).uint(last).uint(elsewhere.length);
  for (const range of elsewhere) out.uint(range.partition).uint(range.first).uint(range.last);
}

export function readGroup(input: Reader): Group {
  const first = input.uint();
  const last = input.uint();
  mustBeRange(first, last);
  const elsewhere: SeqRange[] = [];
  const count = input.count(3);
  if (count >= MAX_GROUP) throw new InputError("bad-encoding", `a group has at most ${MAX_GROUP} entries`);
  for (let left = count; left > 0; left--) {
    const range = { partition: input.uint(), first: input.uint(), last: input.uint() };
    mustBeRange(range.first, range.last);
    if (range.partition <= (elsewhere.at(-1)?.partition ?? -1))
      throw new InputError("bad-encoding", "the partitions of a group are not in order");
    elsewhere.push(range);
  }
  return { first, last, elsewhere };
}

function mustBeRange(first: number, last: number): void {
  if (first < 1 || last < first || last >= SEQ_LIMIT)
    throw new InputError("bad-encoding", "a group has an invalid range of seqs");
}
