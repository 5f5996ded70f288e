import { leafOf, partitionOf, type Row, slotOf } from "../../../../crdt/index.ts";
import { markKey } from "../../../kernel/device-mark-keys.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import type { ChangedKeys, PartitionSeen } from "../../../replica/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { isCounting, usualLevel } from "../../consistency/levels.ts";
import type { LocalShard } from "../../local-shard.ts";
import type { Scope } from "../../tokens/feed-token.ts";
import { toJson, type View } from "../../values/json.ts";
import { batchesIn, namesIn } from "./marks.ts";

// Feed data that lets a device read its own writes across a network partition. Each batch of a device also writes a mark, a hidden
// record (docs/reference/sync-protocol.md, Device marks). A batch replicates atomically, so the dot of its mark represents it.
// The device learns that dot with the mark, and each record event lists the dots that the node is missing. The device then
// applies those batches on top of the record.

/** The data of an event `mark`.
 *  @param seen this node's vector for the mark's partition. With it, a snapshot also confirms batches from across a network partition */
export function markEvent(
  local: LocalShard,
  { bucket, marks = "" }: Scope,
  key: string,
  row: Row,
  seen?: PartitionSeen,
): string {
  // Marks of other shards arrived with a bucket move, and are stored in other partitions.
  const isOfShard = key === markKey(marks, local.shard.index);
  const batches = isOfShard ? batchesIn(row) : [];
  const covered = isOfShard && seen ? lastDots(local, seen) : undefined;
  const dots = batches.map(({ name, dot }) => ({ name, writer: writerOf(local, dot.actor), seq: dot.seq }));
  // The feed reports a batch as soon as this node has it. Only the batch's response confirms a level that needs other nodes.
  const level = usualLevel(local, "w", bucket);
  return toJson({ values: namesIn(row), dots, covered, level: isCounting(level) ? level : undefined });
}

/** The last dot of each writer. With these, a device detects that another node sends a record without values that the device has shown. */
export function lastDots(local: LocalShard, { vector }: PartitionSeen): View {
  return vector.entries().map(([actor, seq]) => ({ writer: writerOf(local, actor), seq }));
}

/** Computes which of a device's batches this node is missing. */
export class MissingBatches {
  readonly #local: LocalShard;
  readonly #changes: ChangedKeys;
  readonly #mark: RowKey;
  #last = "[]";

  constructor(local: LocalShard, changes: ChangedKeys, bucket: string, marks: string) {
    this.#local = local;
    this.#changes = changes;
    this.#mark = { bucket, key: markKey(marks, local.shard.index) };
  }

  /** The dots of the marks whose batches are missing from this record, as ranges: after `from`, up to `to`. */
  of(record: RowKey): View | undefined {
    // A snapshot transfer copies leaf by leaf, so the record may include a batch whose mark is still missing.
    const behind = new Set(this.#missingRanges(record).map(({ actor }) => actor));
    const ranges = behind.size > 0 ? this.#missingRanges(this.#mark).filter(({ actor }) => behind.has(actor)) : [];
    return this.#viewOf(ranges);
  }

  /** The dots of this record's partition, by any writer, that the device received from another node and that are missing here. */
  missingFrom(record: RowKey): View | undefined {
    return this.#viewOf(this.#missingRanges(record));
  }

  /** The dots of all marks that this node is missing. */
  all(): View | undefined {
    return this.#viewOf(this.#missingRanges(this.#mark));
  }

  #viewOf(ranges: ReturnType<ChangedKeys["lacking"]>): View | undefined {
    if (ranges.length === 0) return undefined;
    return ranges.map(({ actor, from, to }) => ({ writer: writerOf(this.#local, actor), from, to }));
  }

  /** True if some of the marks that were missing at the last call have arrived. */
  haveSomeArrived(): boolean {
    const previous = this.#last;
    this.#last = JSON.stringify(this.#missingRanges(this.#mark));
    return previous !== "[]" && previous !== this.#last;
  }

  #missingRanges(key: RowKey): ReturnType<ChangedKeys["lacking"]> {
    if (!this.#changes.isAhead) return [];
    const { layout } = this.#local.replica;
    const slot = slotOf(this.#local.replica.hashOf(key));
    return this.#changes.lacking(partitionOf(slot, layout), leafOf(slot, layout));
  }
}

/** Includes the shard, because an actor numbers its dots separately in each shard. */
function writerOf({ shard }: LocalShard, actor: ActorId): string {
  return `${shard.number}/${actor}`;
}
