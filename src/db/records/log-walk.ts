import { type DotKey, dotKey, type Entry } from "../../../crdt/index.ts";
import type { Walked, Writes } from "../../core/conflicts/ancestry.ts";
import type { LocalShard } from "../local-shard.ts";
import { NoMemory } from "../request-budget.ts";

// Loads the log entries that a walk through a record's past asks for, within the node's account of memory (I12).

/** The part of the account that the old values of one response may take, as they are stored. */
export const OLD_VALUES_SHARE: number = 1 / 8;
/** An old value exists in its entry, as a view, and in the response. */
const COPIES = 3;

export interface LogWalk<T> {
  readonly found: T;
  /** True if the walk has reached its limit in bytes. The entries beyond it have counted as truncated. */
  readonly isFull: boolean;
}

/** Runs `step` until it returns a result. Each run also gets the log entries that the previous run requested. Entries of a dropped
 *  bucket count as truncated. Rejects with NoMemory. */
export async function walkLog<T>(
  { replica, env: { account } }: LocalShard,
  partition: number,
  step: (writes: Writes) => Walked<T>,
): Promise<LogWalk<T>> {
  const writes = new Map<DotKey, Entry | null>();
  const claim = account.claim("requests");
  let isFull = false;
  try {
    for (let walked = step(writes), total = 0; ; walked = step(writes)) {
      if ("found" in walked) return { found: walked.found, isFull };
      for (const dot of walked.wanted) writes.set(dotKey(dot), null);
      for await (const { dot, entry, bytes } of isFull ? [] : replica.writes(partition, walked.wanted)) {
        isFull = total > 0 && total + bytes > OLD_VALUES_SHARE * account.bytesMax;
        if (isFull) break;
        total += bytes;
        if (!claim.tryResize(COPIES * total)) throw new NoMemory();
        if (entry && !replica.historyFloors.hidesWrite(entry.bucket, partition, dot)) writes.set(dotKey(dot), entry);
      }
    }
  } finally {
    claim.release();
  }
}
