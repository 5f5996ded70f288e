import { DEFAULT_KEY, isCovered } from "../../core/metadata/default-key.ts";
import { encryptOldBuckets, encryptOldRows, hasOldValues, type OldValues } from "./backfill.ts";
import type { AgreedKey } from "./key-wrapping.ts";

// The backfill progress that a replica saves with each key. The default key has old values to encrypt in three cases: a
// bucket that was created while the key was being committed, a bucket whose drop has begun, and after a restore to an
// earlier point in time.

interface Progress {
  /** For a bucket's own key. Absent while old rows are being encrypted. */
  readonly plainIsLeft?: boolean;
  /** For the default key: the buckets that may still have plaintext rows. Absent means all buckets that the key
   *  covers. */
  readonly unchecked?: readonly string[];
  /** For the default key: the buckets that had plain values. */
  readonly hadPlain?: readonly string[];
}

/** A key as a replica saves it. */
export interface KeptKey extends AgreedKey, Progress {
  /** The committed state lacks this key although it wasn't released, as after `starling recover` from an outdated
   *  member. The replica keeps the key, because its rows need it. */
  readonly isUnlisted?: true;
}

/** What to save when the committed key has changed. */
export function updated(kept: KeptKey | undefined, agreed: AgreedKey): KeptKey {
  const { exempt = [] } = agreed;
  const covered = kept?.exempt?.filter((bucket) => isCovered(exempt, bucket)) ?? [];
  return { ...kept, ...agreed, ...(kept?.unchecked && { unchecked: [...kept.unchecked, ...covered] }) };
}

/** Did the bucket have plaintext values? Undefined until the backfill has checked.
 *  @param bucket a bucket that has this key, or `DEFAULT_KEY` for any bucket that the default key covers */
export function plainIsLeftIn(key: KeptKey, bucket: string): boolean | undefined {
  if (key.bucket !== DEFAULT_KEY) return key.plainIsLeft;
  const matches = (name: string): boolean => bucket === DEFAULT_KEY || name === bucket;
  return !key.unchecked || key.unchecked.some(matches) ? undefined : (key.hadPlain ?? []).some(matches);
}

/** Encrypts the old rows of the key's buckets, and returns the progress to save with the key. */
export async function backfill(
  old: OldValues,
  { bucket, exempt, unchecked, hadPlain = [] }: KeptKey,
): Promise<Progress> {
  if (!exempt) return { plainIsLeft: (await encryptOldRows(old, bucket)) || (await hasOldValues(old, bucket)) };
  const withPlain = await encryptOldBuckets(old, (name) => unchecked?.includes(name) ?? isCovered(exempt, name));
  return { unchecked: [], hadPlain: [...new Set([...hadPlain, ...withPlain])] };
}

/** The key for rows that were restored. They may be older than what the default key's backfill has seen. */
export function forRestoredRows({ unchecked: _, hadPlain: __, ...key }: KeptKey): KeptKey {
  return key;
}
