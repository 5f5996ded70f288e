// Which buckets a right on whole buckets covers.

export interface BucketRight {
  /** A prefix of bucket names; "" means all buckets. */
  readonly bucketPrefix: string;
  /** True if `bucketPrefix` is the full name of one bucket. */
  readonly exact?: boolean | undefined;
}

/** @param bucket "" stands for all buckets */
export function coversBucket({ bucketPrefix, exact }: BucketRight, bucket: string): boolean {
  return exact ? bucket === bucketPrefix : bucket.startsWith(bucketPrefix);
}

/** True if `wide` covers each bucket that `other` covers. A rule on keys is about one bucket. */
export function coversBucketsOf(
  wide: BucketRight,
  other: BucketRight & { readonly keyPattern?: string | undefined },
): boolean {
  const isOneBucket = other.exact === true || other.keyPattern !== undefined;
  return coversBucket(wide, other.bucketPrefix) && (isOneBucket || !wide.exact);
}

/** The refusal for a cluster without the feature `exactBuckets`. Null if no right needs that feature. */
export function exactRightRefusal(grants: readonly (BucketRight & { readonly verb: string })[]): string | null {
  const grant = grants.find(({ exact }) => exact);
  if (!grant) return null;
  const right = `${grant.verb}:${grant.bucketPrefix}`;
  return `${right} means exactly one bucket, which needs a higher feature level: run \`starling upgrade finalize\` first, or write '${right}*' for all buckets whose names begin with ${grant.bucketPrefix}`;
}
