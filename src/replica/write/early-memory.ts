import { type Entry, encodeEntry, type PartitionState } from "../../../crdt/index.ts";
import type { MemoryAccount, MemoryClaim } from "../../runtime/env/memory-account.ts";
import { CELL_BYTES } from "../rows/cell-weight.ts";

// The memory of entries that wait for their dependencies (crdt/causal-delivery.ts). Their buffers have a limit in
// entries, but each entry may have megabytes.

/** The part of the account that one replica's waiting entries may fill. Requests need the rest, because a gap can last. */
const SHARE = 1 / 8;

const weights = new WeakMap<Entry, number>();

export function entryWeight(entry: Entry): number {
  return weights.getOrInsertComputed(entry, () => encodeEntry(entry).length + entry.adds.length * CELL_BYTES);
}

/** Counts the waiting entries of a replica in the node's account. */
export class EarlyMemory {
  readonly #account: MemoryAccount;
  /** Null once the replica has stopped. */
  #claim: MemoryClaim | null;
  readonly #byPartition = new Map<number, number>();

  constructor(account: MemoryAccount) {
    this.#account = account;
    this.#claim = account.claim("replication");
  }

  /** What further entries may weigh. An entry that doesn't fit is dropped, and requested again. */
  get room(): number {
    return this.#account.stepBytes("replication", SHARE * this.#account.bytesMax - (this.#claim?.bytes ?? 0));
  }

  /** To be called when a partition's buffer may have changed. */
  count(partition: number, { early }: PartitionState): void {
    const claim = this.#claim;
    if (!claim || (early.length === 0 && claim.bytes === 0)) return;
    const weight = early.reduce((sum, entry) => sum + entryWeight(entry), 0);
    claim.resize(claim.bytes + weight - (this.#byPartition.get(partition) ?? 0));
    this.#byPartition.set(partition, weight);
  }

  stop(): void {
    this.#claim?.release();
    this.#claim = null;
  }
}
