import { DEFAULT_KEY, isCovered } from "../../core/metadata/default-key.ts";
import { hasOldValues, type OldValues, sealOldBuckets, sealOldRows } from "./backfill.ts";
import type { AgreedKey } from "./key-wrapping.ts";

// What a replica saves with each key: how far it has sealed the values from before that key. The default key meets such values in a
// bucket that began while the key was agreed on, in one whose drop has begun, and after the restore of an earlier moment.

interface Progress {
  /** For a bucket's own key. It is absent while old rows are being sealed. */
  readonly plainIsLeft?: boolean;
  /** For the default key: the buckets that may still have plain rows. Absent: all that it covers. */
  readonly unchecked?: readonly string[];
  /** For the default key: the buckets that had plain values. */
  readonly hadPlain?: readonly string[];
}

/** A key as a replica saves it. */
export interface KeptKey extends AgreedKey, Progress {}

/** What to save when the agreed key has changed. */
export function updated(kept: KeptKey | undefined, agreed: AgreedKey): KeptKey {
  const { exempt = [] } = agreed;
  const covered = kept?.exempt?.filter((bucket) => isCovered(exempt, bucket)) ?? [];
  return { ...kept, ...agreed, ...(kept?.unchecked && { unchecked: [...kept.unchecked, ...covered] }) };
}

/** Did the bucket have plain values? Undefined while that is being found out.
 *  @param bucket one that has this key, or `DEFAULT_KEY` for any that the default key covers */
export function plainIsLeftIn(key: KeptKey, bucket: string): boolean | undefined {
  if (key.bucket !== DEFAULT_KEY) return key.plainIsLeft;
  const isMeant = (one: string): boolean => bucket === DEFAULT_KEY || one === bucket;
  return !key.unchecked || key.unchecked.some(isMeant) ? undefined : (key.hadPlain ?? []).some(isMeant);
}

/** Seals the old rows of the key's buckets, and returns what to save with the key then. */
export async function backfill(
  old: OldValues,
  { bucket, exempt, unchecked, hadPlain = [] }: KeptKey,
): Promise<Progress> {
  if (!exempt) return { plainIsLeft: (await sealOldRows(old, bucket)) || (await hasOldValues(old, bucket)) };
  const found = await sealOldBuckets(old, (one) => unchecked?.includes(one) ?? isCovered(exempt, one));
  return { unchecked: [], hadPlain: [...new Set([...hadPlain, ...found])] };
}

/** The key for rows that were restored. They may be older than what the default key's backfill has seen. */
export function forRestoredRows({ unchecked: _, hadPlain: __, ...key }: KeptKey): KeptKey {
  return key;
}
