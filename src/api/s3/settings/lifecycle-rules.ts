import { z } from "zod";
import { documentOf, flag, group, integer, repeated } from "../wire/documents.ts";
import { notImplemented, s3Error } from "../wire/errors.ts";
import { type Element, malformed } from "../wire/xml.ts";
import { checkedTags, OBJECT_TAGS_MAX, type Tag, tagSchema } from "./tags.ts";

// Parses and validates a bucket's lifecycle rules. Unknown elements are refused: a misspelt filter would expire the whole bucket.

export const DAY_MS = 86_400_000;
/** As in S3. */
export const RULES_MAX = 1_000;
const ID_CHARS_MAX = 255;
/** Keeps every expiry time within the range of valid dates. */
const DAYS_MAX = 1_000_000;

type Optional<T> = { readonly [Name in keyof T]?: T[Name] | undefined };

/** All of these must hold. */
export type Filter = Optional<{ Prefix: string; ObjectSizeGreaterThan: number; ObjectSizeLessThan: number }> & {
  readonly Tag: readonly Tag[];
};

export type LifecycleRule = { readonly ID: string; readonly Status: "Enabled" | "Disabled" } & Optional<{
  Prefix: string;
  Filter: Filter & Optional<{ And: Filter }>;
  Expiration: Optional<{ Days: number; Date: string; ExpiredObjectDeleteMarker: boolean }>;
  NoncurrentVersionExpiration: { readonly NoncurrentDays: number } & Optional<{ NewerNoncurrentVersions: number }>;
  AbortIncompleteMultipartUpload: { readonly DaysAfterInitiation: number };
}>;

const filterSchema = z.strictObject({
  Prefix: z.string().optional(),
  Tag: repeated(tagSchema),
  ObjectSizeGreaterThan: integer.optional(),
  ObjectSizeLessThan: integer.optional(),
});

export const lifecycleRuleSchema: z.ZodType<LifecycleRule> = z.strictObject({
  ID: z
    .string()
    .refine((id) => !/\p{Cs}/u.test(id))
    .default(""),
  Prefix: z.string().optional(),
  Filter: group(filterSchema.extend({ And: group(filterSchema).optional() })).optional(),
  Status: z.enum(["Enabled", "Disabled"]),
  Expiration: z
    .strictObject({
      Days: integer.optional(),
      Date: z.union([z.iso.datetime({ offset: true }), z.iso.date()]).optional(),
      ExpiredObjectDeleteMarker: flag.optional(),
    })
    .optional(),
  NoncurrentVersionExpiration: z
    .strictObject({ NoncurrentDays: integer, NewerNoncurrentVersions: integer.optional() })
    .optional(),
  AbortIncompleteMultipartUpload: z.strictObject({ DaysAfterInitiation: integer }).optional(),
});
const configurationSchema = z.strictObject({ Rule: repeated(lifecycleRuleSchema) });

export function filtersOf({ Prefix, Filter }: LifecycleRule): readonly Filter[] {
  if (!Filter) return [{ Prefix, Tag: [] }];
  return Filter.And ? [Filter, Filter.And] : [Filter];
}

/** Throws 400 or 501. */
export function lifecycleRulesIn(configuration: Element): LifecycleRule[] {
  const sent = configuration.all("Rule");
  if (sent.length < 1 || sent.length > RULES_MAX) throw malformed(`give 1 to ${RULES_MAX} rules`);
  if (sent.some(({ children }) => children.some(({ name }) => name.endsWith("Transition"))))
    throw notImplemented("a lifecycle transition to another storage class");
  const rules = documentOf(configuration, configurationSchema).Rule.map((rule, at) => ({
    ...rule,
    ID: rule.ID || `unnamed-${at + 1}`,
  }));
  if (new Set(rules.map(({ ID }) => ID)).size < rules.length)
    throw s3Error("InvalidArgument", "two rules have the same ID");
  for (const rule of rules) {
    const fault = filterError(rule) ?? actionsError(rule);
    if (fault) throw s3Error("InvalidArgument", `rule ${JSON.stringify(rule.ID.slice(0, 80))}: ${fault}`);
  }
  return rules;
}

function filterError(rule: LifecycleRule): string | null {
  if (rule.ID.length > ID_CHARS_MAX) return `an ID can have at most ${ID_CHARS_MAX} characters`;
  if (rule.Filter && rule.Prefix !== undefined) return "put the Prefix into the Filter";
  const isByKeyAlone = rule.AbortIncompleteMultipartUpload || rule.Expiration?.ExpiredObjectDeleteMarker;
  for (const { Tag, ObjectSizeGreaterThan: above, ObjectSizeLessThan: below } of filtersOf(rule)) {
    checkedTags(Tag, OBJECT_TAGS_MAX);
    if (below !== undefined && below <= Math.max(0, (above ?? -1) + 1)) return "no object has such a size";
    if (isByKeyAlone && (Tag.length > 0 || (above ?? below) !== undefined))
      return "unfinished uploads and delete markers can't be chosen by tags or sizes";
  }
  return null;
}

function actionsError(rule: LifecycleRule): string | null {
  const { Expiration: current, NoncurrentVersionExpiration: old, AbortIncompleteMultipartUpload: uploads } = rule;
  if (!current && !old && !uploads) return "the rule has no action";
  const counts = [current?.Days, old?.NoncurrentDays, old?.NewerNoncurrentVersions, uploads?.DaysAfterInitiation];
  if (counts.some((count) => count !== undefined && (count < 1 || count > DAYS_MAX)))
    return `a number of days or versions must be between 1 and ${DAYS_MAX}`;
  if (Object.values(current ?? {}).filter(Boolean).length > 1)
    return "an Expiration can have only one of Days, Date and ExpiredObjectDeleteMarker";
  if (current?.Date !== undefined && Date.parse(current.Date) % DAY_MS !== 0) return "a Date must be at midnight UTC";
  return null;
}
