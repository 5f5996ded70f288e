import { utf8 } from "../../../core/kernel/bytes.ts";
import { fnv1a } from "../../../core/kernel/hashing.ts";

// Aggregates usage over shards, because a quota applies to the whole bucket.

/** The bytes of buckets in one shard, as a holder tells them. */
export type ReportedBytes = readonly (readonly [string, number])[];

const marks = new WeakMap<ReportedBytes, number>();

/** A number for what was told. Other bytes very likely have another number. */
export function markOf(told: ReportedBytes): number {
  const mark = marks.get(told) ?? fnv1a(utf8(JSON.stringify(told)));
  marks.set(told, mark);
  return mark;
}

/** Sums the bytes of one home's buckets over its shards. Nothing is done for a shard that tells the same again. */
export class HomeBytes {
  readonly #sums = new Map<string, number>();
  readonly #shards = new Map<number, { told: ReportedBytes; readonly bytes: Map<string, number> }>();
  #buckets: ReadonlySet<string> = new Set();

  /** Names the buckets that have a quota. */
  keepOnly(buckets: ReadonlySet<string>): void {
    if (buckets === this.#buckets) return;
    this.#buckets = buckets;
    const gone = [...this.#sums.keys()].filter((bucket) => !buckets.has(bucket));
    for (const bucket of gone) this.#sums.delete(bucket);
    for (const shard of this.#shards.values()) {
      for (const bucket of gone) shard.bytes.delete(bucket);
      // Its holder may have known of a new quota before this node.
      shard.told = [];
    }
  }

  lastOf(shard: number): ReportedBytes | undefined {
    return this.#shards.get(shard)?.told;
  }

  /** A bucket that isn't named keeps its last number: a holder that has just started has not counted yet. */
  take(shard: number, told: ReportedBytes): void {
    const known = this.#shards.get(shard) ?? { told: [], bytes: new Map<string, number>() };
    if (told === known.told || told.length === 0) return;
    this.#shards.set(shard, known);
    known.told = told;
    for (const [bucket, bytes] of told) {
      const added = bytes - (known.bytes.get(bucket) ?? 0);
      if (added === 0 || !this.#buckets.has(bucket)) continue;
      known.bytes.set(bucket, bytes);
      this.#sums.set(bucket, (this.#sums.get(bucket) ?? 0) + added);
    }
  }

  /** The bytes of a bucket in all shards but this one. */
  besides(shard: number, bucket: string): number {
    return (this.#sums.get(bucket) ?? 0) - (this.#shards.get(shard)?.bytes.get(bucket) ?? 0);
  }
}
