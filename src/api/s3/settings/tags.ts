import { z } from "zod";
import { compareText } from "../../../kernel/bytes.ts";
import { documentOf, group, repeated } from "../wire/documents.ts";
import { s3Error } from "../wire/errors.ts";
import { pairsOf } from "../wire/request.ts";
import type { Element } from "../wire/xml.ts";

// The tags of buckets and objects, with S3's limits.

export type Tag = { readonly Key: string; readonly Value: string };

export const OBJECT_TAGS_MAX = 10;
export const BUCKET_TAGS_MAX = 50;
export const KEY_CHARS_MAX = 128;
export const VALUE_CHARS_MAX = 256;

export const tagSchema: z.ZodType<Tag> = z.strictObject({ Key: z.string(), Value: z.string() });
const setSchema = z.strictObject({ Tag: repeated(tagSchema) });
const taggingSchema = z.strictObject({ TagSet: group(setSchema) });

/** Returns the tags in the order of their keys. Throws 400. */
export function checkedTags(tags: readonly Tag[], maxTags: number): Tag[] {
  if (tags.length > maxTags) throw s3Error("InvalidTag", `give ${maxTags} tags at most`);
  if (new Set(tags.map(({ Key }) => Key)).size < tags.length) throw s3Error("InvalidTag", "two tags have the same key");
  for (const { Key, Value } of tags) {
    if (Key === "" || Key.length > KEY_CHARS_MAX || Value.length > VALUE_CHARS_MAX)
      throw s3Error(
        "InvalidTag",
        `a tag's key must have 1 to ${KEY_CHARS_MAX} characters, and its value at most ${VALUE_CHARS_MAX}`,
      );
    if (/[\p{Cc}\ufffe\uffff]/u.test(Key + Value))
      throw s3Error("InvalidTag", "a tag must not contain control characters");
  }
  return tags.toSorted((a, b) => compareText(a.Key, b.Key));
}

export function tagsIn(tagging: Element, maxTags: number): Tag[] {
  return checkedTags(documentOf(tagging, taggingSchema).TagSet.Tag, maxTags);
}

/** The tags in the body of CreateBucket. */
export function tagsOfNewBucket(configuration: Element): Tag[] {
  return checkedTags(
    configuration.all("Tags").flatMap((set) => documentOf(set, setSchema).Tag),
    BUCKET_TAGS_MAX,
  );
}

/** @param header `x-amz-tagging`, which is written like the query of a URL */
export function tagsInHeader(header: string): Tag[] {
  if (/[^ -~]/.test(header))
    throw s3Error("InvalidTag", "x-amz-tagging must be ASCII: percent-encode other characters as UTF-8");
  return checkedTags(
    pairsOf(header, "InvalidTag").map(([Key, Value]) => ({ Key, Value })),
    OBJECT_TAGS_MAX,
  );
}

export function hasTag(tags: readonly Tag[], { Key, Value }: Tag): boolean {
  return tags.some((tag) => tag.Key === Key && tag.Value === Value);
}
