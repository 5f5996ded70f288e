import type { TargetFile } from "../../backup-target.ts";

// Reads the XML with which a server of S3 answers.

export interface ListPage {
  readonly files: readonly TargetFile[];
  readonly next: string | null;
}

/** Reads a page of ListObjectsV2, or says what is wrong with it. A listing that lacks files must never pass as whole: the files of
 *  backups that it doesn't show would be deleted. */
export function readList(xml: string, prefix: string): ListPage | string {
  if (!/<ListBucketResult[\s>]/.test(xml) || !xml.trimEnd().endsWith("</ListBucketResult>"))
    return "the answer is no whole ListBucketResult";
  const files = [...xml.matchAll(/<Contents>(.*?)<\/Contents>/gs)].map(([, entry = ""]) => ({
    name: elementIn(entry, "Key") ?? "",
    sizeBytes: Number.parseInt(elementIn(entry, "Size") ?? "", 10),
    changedMs: Date.parse(elementIn(entry, "LastModified") ?? ""),
  }));
  const isUnread = files.length !== (xml.match(/<Contents[\s>]/g)?.length ?? 0);
  if (isUnread || files.some(({ name, sizeBytes, changedMs }) => name === "" || Number.isNaN(sizeBytes + changedMs)))
    return "an entry of the listing lacks its Key, Size or LastModified";
  if (files.some(({ name }) => !name.startsWith(prefix))) return "the listing has keys outside the prefix";
  const isTruncated = elementIn(xml, "IsTruncated")?.trim().toLowerCase();
  if (isTruncated === "false") return { files, next: null };
  const next = elementIn(xml, "NextContinuationToken");
  if (next) return { files, next };
  return isTruncated === undefined
    ? "the listing doesn't say whether it is whole (IsTruncated)"
    : "the listing is truncated and has no NextContinuationToken: the server must offer ListObjectsV2";
}

const ENTITIES: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };

/** Returns the text of the first element of this name; null if there is none. */
export function elementIn(xml: string, name: string): string | null {
  const [, text] = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml) ?? [];
  if (text === undefined) return null;
  return text.replace(/&(?:#x([0-9a-f]+)|#(\d+)|(\w+));/gi, (all, hex?: string, decimal?: string, word?: string) => {
    if (hex) return String.fromCodePoint(Number.parseInt(hex, 16));
    return decimal ? String.fromCodePoint(Number(decimal)) : (ENTITIES[word ?? ""] ?? all);
  });
}
