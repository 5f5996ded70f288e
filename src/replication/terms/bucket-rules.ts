/** What the cluster has agreed on for one bucket. */
export interface BucketRule {
  readonly type: string | null;
  readonly quotaBytes: number | null;
  readonly historyMs: number | null;
  readonly isDropping: boolean;
}

/** The agreed rules of the buckets that live in one replica, and the bytes of those that have a quota. */
export class BucketRules {
  /** Null while no bucket here has a rule, so that writes need no lookup. */
  byBucket: ReadonlyMap<string, BucketRule> | null = null;
  withQuota: ReadonlySet<string> = new Set();
  /** The longest history that a bucket here asks for; 0 if none does. */
  longestHistoryMs = 0;
  /** Bytes in this replica (upkeep/bucket-bytes.ts). */
  readonly bytesHere: Map<string, number> = new Map();
  /** Bytes in the other shards of this replica's home, as their holders last told. */
  bytesElsewhere: ReadonlyMap<string, number> = new Map();

  set(byBucket: ReadonlyMap<string, BucketRule> | null): void {
    if (byBucket === this.byBucket) return;
    this.byBucket = byBucket;
    const all = [...(byBucket ?? [])];
    this.withQuota = new Set(all.flatMap(([bucket, { quotaBytes }]) => (quotaBytes === null ? [] : [bucket])));
    this.longestHistoryMs = all.reduce((most, [, { historyMs }]) => Math.max(most, historyMs ?? 0), 0);
    for (const bucket of this.bytesHere.keys()) if (!this.withQuota.has(bucket)) this.bytesHere.delete(bucket);
  }

  usedBytes(bucket: string): number {
    return (this.bytesHere.get(bucket) ?? 0) + (this.bytesElsewhere.get(bucket) ?? 0);
  }

  /** A bucket can lengthen the node's history, never shorten it: peers that are behind need the log. */
  historyMsOf(bucket: string, ofNodeMs: number): number {
    return Math.max(ofNodeMs, this.byBucket?.get(bucket)?.historyMs ?? 0);
  }
}
