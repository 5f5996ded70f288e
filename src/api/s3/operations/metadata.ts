import { CHECKSUMS, type Checksum, type KeptHeaders } from "../records/layout.ts";
import { OWNER } from "../settings/access-lists.ts";
import { notImplemented, s3Error } from "../wire/errors.ts";
import type { Xml } from "../wire/xml.ts";

// The headers of S3 objects: which are stored with an upload, which request unsupported features, and how checksums are reported.

export const STANDARD_HEADERS: readonly string[] = [
  "cache-control",
  "content-disposition",
  "content-encoding",
  "content-language",
  "content-type",
  "expires",
];
const META = "x-amz-meta-";
/** As in S3. */
export const META_BYTES_MAX: number = 2 * 2 ** 10;
const HEADERS_BYTES_MAX = 8 * 2 ** 10;

/** Headers that are rejected rather than ignored: a client that requests protection must not believe that it got it. */
const REFUSED: readonly (readonly [RegExp, string])[] = [
  [
    /^x-amz-(?:copy-source-)?server-side-encryption/,
    "encryption by headers (leave it out, such as OpenTofu's encrypt, and give the bucket a key instead)",
  ],
  [/^x-amz-object-lock-/, "object lock"],
  [/^x-amz-grant-(?!read$)/, "an access list that grants more than reading"],
  [/^x-amz-write-offset-bytes$/, "appending to an object"],
  [/^content-range$/, "writing a part of an object by Content-Range"],
  [/^x-amz-website-redirect-location$/, "a redirect of a website"],
];

const UNKNOWN_CHECKSUM = new RegExp(`^x-amz-checksum-(?!(?:algorithm|mode|type|${CHECKSUMS.join("|")})$)(\\w{1,32})$`);

/** Objects of these classes can't be read until they are restored. All other classes behave as STANDARD does. */
const ARCHIVE_CLASSES: readonly string[] = ["GLACIER", "DEEP_ARCHIVE"];

export function mustBeOffered(headers: ReadonlyMap<string, string>): void {
  for (const [name, value] of headers) {
    const [, feature] = (value !== "" && REFUSED.find(([pattern]) => pattern.test(name))) || [];
    if (feature) throw notImplemented(feature);
    const [, checksum] = UNKNOWN_CHECKSUM.exec(name === "x-amz-trailer" ? value : name) ?? [];
    if (checksum) throw notImplemented(`the checksum ${checksum}`);
    if (name.endsWith("-expected-bucket-owner") && value !== "" && value !== OWNER.ID)
      throw notImplemented("a check of the bucket's owner");
  }
  if (headers.get("x-amz-bucket-object-lock-enabled")?.toLowerCase() === "true") throw notImplemented("object lock");
  const storageClass = headers.get("x-amz-storage-class") ?? "";
  if (ARCHIVE_CLASSES.includes(storageClass)) throw notImplemented(`the storage class ${storageClass}`);
}

/** The headers of an upload that are stored, and returned with downloads. */
export function keptHeaders(headers: ReadonlyMap<string, string>): KeptHeaders {
  const kept = new Map([...headers].filter(([name]) => name.startsWith(META) || STANDARD_HEADERS.includes(name)));
  const encodings = (kept.get("content-encoding") ?? "")
    .split(",")
    .filter((encoding) => encoding.trim() !== "aws-chunked");
  if (encodings.join("") === "") kept.delete("content-encoding");
  else kept.set("content-encoding", encodings.join().trim());
  let [metaBytes, totalBytes] = [0, 0];
  for (const [name, value] of kept) {
    totalBytes += name.length + value.length;
    if (name.startsWith(META)) metaBytes += name.length - META.length + value.length;
  }
  if (metaBytes > META_BYTES_MAX || totalBytes > HEADERS_BYTES_MAX)
    throw s3Error(
      "MetadataTooLarge",
      "an object can have at most 2 KiB of x-amz-meta-* headers, and 8 KiB of headers in total",
    );
  return Object.fromEntries(kept);
}

const typeOf = ({ value }: Checksum): string => (value.includes("-") ? "COMPOSITE" : "FULL_OBJECT");

export function checksumHeaders(checksum: Checksum | undefined, partNumber?: number): Record<string, string> {
  const value = partNumber === undefined ? checksum?.value : checksum?.ofParts?.[partNumber - 1];
  return checksum && value !== undefined
    ? { [`x-amz-checksum-${checksum.name}`]: value, "x-amz-checksum-type": typeOf(checksum) }
    : {};
}

export function checksumXml(checksum: Checksum | undefined, hasType = true): Xml {
  if (!checksum) return {};
  return {
    [`Checksum${checksum.name.toUpperCase()}`]: checksum.value,
    ChecksumType: hasType ? typeOf(checksum) : undefined,
  };
}
