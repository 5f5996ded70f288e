import { z } from "zod";
import { flag } from "../wire/documents.ts";
import { type CorsRule, corsRuleSchema } from "./cors.ts";
import { type LifecycleRule, lifecycleRuleSchema } from "./lifecycle-rules.ts";
import { type PublicGrant, publicGrantSchema } from "./policy.ts";
import { type Tag, tagSchema } from "./tags.ts";

// The settings of a bucket, and how concurrent changes to a setting merge: the result exposes less data and deletes less data.

const BLOCKS = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"] as const;
export type PublicAccessBlock = Readonly<Record<(typeof BLOCKS)[number], boolean>>;
export const blockSchema: z.ZodType<PublicAccessBlock> = z.record(z.enum(BLOCKS), flag.default(false));

/** There is one owner, so only the first of these changes anything: it switches access lists off. */
export const OWNERSHIPS = ["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"] as const;

export interface SettingValues {
  readonly tagging: readonly Tag[];
  readonly cors: readonly CorsRule[];
  readonly lifecycle: readonly LifecycleRule[];
  /** The proof that everybody may list the bucket (operations/public-access.ts). */
  readonly acl: string;
  readonly policy: { readonly text: string; readonly grants: readonly PublicGrant[]; readonly proof: string };
  readonly publicAccessBlock: PublicAccessBlock;
  readonly ownershipControls: (typeof OWNERSHIPS)[number];
}

export type SettingName = keyof SettingValues;
/** Null means that the setting was deleted. */
export type BucketSettings = { readonly [Name in SettingName]?: SettingValues[Name] | null };

/** Merges the concurrent stored values of a setting, which are passed with the latest first. */
type Merge<T> = (stored: readonly unknown[]) => T | null;

/** A client of the HTTP API may have written anything. A value that fails the schema is treated as a deleted setting. */
function merging<T>(schema: z.ZodType<T>, merge: (values: readonly (T | null)[]) => T | null | undefined): Merge<T> {
  return (stored) => merge(stored.map((value) => schema.safeParse(value).data ?? null)) ?? null;
}

function commonRules<T>([first, ...others]: readonly (readonly T[] | null)[]): readonly T[] | null {
  const sets = others.map((rules) => new Set(rules?.map((rule) => JSON.stringify(rule))));
  const common = first?.filter((rule) => sets.every((set) => set.has(JSON.stringify(rule))));
  return common?.length ? common : null;
}

export const MERGES: { readonly [Name in SettingName]: Merge<SettingValues[Name]> } = {
  tagging: merging(z.array(tagSchema), ([latest]) => latest),
  cors: merging<readonly CorsRule[]>(z.array(corsRuleSchema), commonRules),
  lifecycle: merging<readonly LifecycleRule[]>(z.array(lifecycleRuleSchema), commonRules),
  acl: merging(z.string(), (all) => (all.includes(null) ? null : all[0])),
  policy: merging(z.object({ text: z.string(), grants: z.array(publicGrantSchema), proof: z.string() }), (all) =>
    all.every((value) => value?.proof === all[0]?.proof) ? all[0] : null,
  ),
  publicAccessBlock: merging(blockSchema, (all) =>
    all.some(Boolean)
      ? (Object.fromEntries(BLOCKS.map((name) => [name, all.some((value) => value?.[name])])) as PublicAccessBlock)
      : null,
  ),
  ownershipControls: merging(z.enum(OWNERSHIPS), (all) => OWNERSHIPS.find((value) => all.includes(value))),
};
