import { z } from "zod";
import { bucketKeySchema, bucketName, MAX } from "./schemas.ts";
import { TABLES_MAX } from "./tables.ts";

// Encryption by default. A bucket is created by its first write, which doesn't wait for Raft (I10). So the cluster commits a default key
// once, with the buckets that exist at that time. Each node derives the key of any other bucket from the default key and the bucket's name.

/** Stands for the default key wherever keys are named by their bucket, as in the key file. No bucket can have this name. */
export const DEFAULT_KEY = "*";

/** The names of the existing buckets travel in one command. This is their limit, as a JSON list. */
export const EXISTING_BYTES_MAX: number = 124 * 2 ** 10;
/** The exemption list also includes the buckets that have their own key or a table. */
export const EXEMPT_BYTES_MAX: number = EXISTING_BYTES_MAX + (MAX.bucketKeys + TABLES_MAX) * 67;

export const defaultKeySchema = z.strictObject({
  fingerprint: bucketKeySchema.shape.fingerprint,
  wrapped: bucketKeySchema.shape.wrapped.unwrap(),
  /** The buckets that get no derived key, sorted. Each is plain, or has a key of its own. No name is ever added. */
  exempt: z.array(bucketName).max(EXEMPT_BYTES_MAX),
  /** Begins at 1, and grows when a name leaves `exempt`. */
  revision: z.int().min(1),
});
export type DefaultKey = z.infer<typeof defaultKeySchema>;

/** The part of the control plane state that says which buckets are encrypted. */
interface Keys {
  readonly bucketKeys: ReadonlyMap<string, unknown>;
  readonly defaultKey?: Readonly<DefaultKey>;
}

/** True also if the bucket's key was destroyed, and if the bucket has no record yet. */
export function isEncrypted(state: Keys | null, bucket: string): boolean {
  return state !== null && (state.bucketKeys.has(bucket) || hasDerivedKey(state, bucket));
}

export function hasDerivedKey({ defaultKey }: Keys, bucket: string): boolean {
  return defaultKey !== undefined && isCovered(defaultKey.exempt, bucket);
}

const sets = new WeakMap<readonly string[], ReadonlySet<string>>();

/** Does a default key with these exemptions encrypt the bucket? */
export function isCovered(exempt: readonly string[], bucket: string): boolean {
  let names = sets.get(exempt);
  if (!names) {
    names = new Set(exempt);
    sets.set(exempt, names);
  }
  return !names.has(bucket);
}

/** The buckets that stay plain although new ones are encrypted. */
export function plainBucketsOf(state: Keys): string[] {
  return state.defaultKey?.exempt.filter((bucket) => !isEncrypted(state, bucket)) ?? [];
}

/** Returns an error message if the list of existing buckets doesn't fit in a command; otherwise null. */
export function whyTooMany(existing: readonly string[]): string | null {
  const bytes = JSON.stringify(existing).length;
  if (bytes <= EXISTING_BYTES_MAX) return null;
  return `the names of the ${existing.length} buckets that would stay plain take ${bytes} bytes, and at most ${EXISTING_BYTES_MAX} fit: drop some, or import them into a new cluster that encrypts all buckets`;
}
