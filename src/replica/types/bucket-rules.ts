import { InputError } from "../../kernel/assert.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { RowKey } from "../../storage/store.ts";

// A replica's local view of bucket settings, so that a write checks them without asking the control plane (I10).

/** What the cluster has agreed on for one bucket. */
export interface BucketRule {
  readonly type: string | null;
  readonly quotaBytes: number | null;
  readonly historyMs: number | null;
  /** The prefixes of its unique keys. */
  readonly unique?: readonly string[] | undefined;
  /** Why the bucket takes no values. `dropped`: it was encrypted, so a new bucket of its name must not begin
   *  unnoticed. */
  readonly closed: "dropping" | "dropped" | null;
}

/** Throws InputError if the bucket takes no values. */
export function mustBeOpen(bucket: string, closed: BucketRule["closed"]): void {
  if (closed === "dropping")
    throw new InputError(
      "bucket-dropping",
      `bucket ${bucket} is being dropped, and takes no new values until that ends`,
    );
  if (closed === "dropped")
    throw new InputError(
      "bucket-dropped",
      `encrypted bucket ${bucket} was dropped: run \`starling bucket encrypt ${bucket}\` to use its name again`,
    );
}

type ByBucket = ReadonlyMap<string, BucketRule>;
type Summary = Pick<BucketRules, "withQuota" | "longestHistoryMs">;

/** All shards of a home have the same rules, so they share one summary. */
const summaries = new WeakMap<ByBucket, Summary>();

function summaryOf(byBucket: ByBucket): Summary {
  const known = summaries.get(byBucket);
  if (known) return known;
  const summary = { withQuota: new Set<string>(), longestHistoryMs: 0 };
  for (const [bucket, { quotaBytes, historyMs }] of byBucket) {
    if (quotaBytes !== null) summary.withQuota.add(bucket);
    summary.longestHistoryMs = Math.max(summary.longestHistoryMs, historyMs ?? 0);
  }
  summaries.set(byBucket, summary);
  return summary;
}

/** The agreed rules of the buckets that live in one replica, and the bytes of those that have a quota. */
export class BucketRules {
  /** Null while no bucket here has a rule, so that writes need no lookup. */
  byBucket: ReadonlyMap<string, BucketRule> | null = null;
  withQuota: ReadonlySet<string> = new Set();
  /** The longest history that a bucket here asks for; 0 if none does. */
  longestHistoryMs = 0;
  /** Bytes in this replica (replica/gc/bucket-bytes.ts). */
  readonly bytesHere: Map<string, number> = new Map();
  /** Bytes in the other shards of this replica's home, as their holders last reported. */
  bytesElsewhere: (bucket: string) => number = () => 0;

  /** True if the cluster takes writes only to declared buckets, and this is none. */
  isUndeclared: (bucket: string) => boolean = () => false;

  mustBeDeclared(bucket: string): void {
    if (this.isUndeclared(bucket))
      throw new ProblemError(
        "bucket-undeclared",
        `this cluster takes writes only to declared buckets, and bucket ${bucket} is none: declare it and run \`starling apply\`, or run \`starling bucket create ${bucket}\``,
        { status: 409 },
      );
  }

  set(byBucket: ReadonlyMap<string, BucketRule> | null): void {
    if (byBucket === this.byBucket) return;
    this.byBucket = byBucket;
    const { withQuota, longestHistoryMs } = summaryOf(byBucket ?? new Map());
    this.withQuota = withQuota;
    this.longestHistoryMs = longestHistoryMs;
  }

  isUnique({ bucket, key }: RowKey): boolean {
    const prefixes = this.byBucket?.get(bucket)?.unique;
    return prefixes !== undefined && !isMarkKey(key) && prefixes.some((prefix) => key.startsWith(prefix));
  }

  usedBytes(bucket: string): number {
    return (this.bytesHere.get(bucket) ?? 0) + this.bytesElsewhere(bucket);
  }

  /** A bucket can lengthen the node's history, never shorten it: peers that are behind need the log. */
  historyMsOf(bucket: string, ofNodeMs: number): number {
    return Math.max(ofNodeMs, this.byBucket?.get(bucket)?.historyMs ?? 0);
  }
}
