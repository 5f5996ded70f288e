import { InputError } from "../../../kernel/assert.ts";
import { fromBase64Url, fromUtf8, toBase64Url, utf8 } from "../../../kernel/bytes.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { compareUtf8 } from "../../../storage/key-order.ts";
import { folderOf, type Scope, walk } from "../records/key-walk.ts";
import { isoTime, quoted, type Version } from "../records/layout.ts";
import type { Upload } from "../records/uploads.ts";
import { OWNER } from "../settings/access-lists.ts";
import { s3Error } from "../wire/errors.ts";
import { countOf, pathEncode } from "../wire/request.ts";
import { type Xml, xmlResponse } from "../wire/xml.ts";
import type { RequestContext } from "./request-context.ts";

// S3's listings of objects, versions and multipart uploads: pages in the order of keys, with common prefixes for a delimiter.

const ENTRIES_MAX = 1_000;

/** What all listings share: their parameters, and one page of keys and folders. */
class Listing<T> {
  readonly scope: Scope;
  readonly most: number;
  readonly items: T[] = [];
  readonly #folders: string[] = [];
  readonly #isEncoded: boolean;
  /** The last key or folder of the page. */
  last = "";
  isTruncated = false;

  constructor({ bucket, query }: RequestContext, after: string | undefined, limitParameter: string) {
    const encoding = query.get("encoding-type");
    if (encoding !== undefined && encoding !== "url") throw s3Error("InvalidArgument", "encoding-type must be url");
    this.scope = {
      bucket,
      prefix: query.get("prefix") ?? "",
      delimiter: query.get("delimiter") ?? "",
      after: after ?? "",
    };
    this.most = countOf(query.get(limitParameter), limitParameter, ENTRIES_MAX);
    this.#isEncoded = encoding !== undefined;
  }

  /** URL-encodes a key if the client requested it, because XML can't represent every character. */
  text(key: string): string {
    return this.#isEncoded ? pathEncode(key) : key;
  }

  /** Adds an item, or a folder. False once the page is full. */
  add(name: string, item?: T): boolean {
    if (this.items.length + this.#folders.length === this.most) {
      this.isTruncated = this.most > 0;
      return false;
    }
    if (item === undefined) this.#folders.push(name);
    else this.items.push(item);
    this.last = name;
    return true;
  }

  get count(): number {
    return this.items.length + this.#folders.length;
  }

  /** Undefined for the last page. */
  get next(): string | undefined {
    return this.isTruncated ? this.text(this.last) : undefined;
  }

  answer(root: string, elements: Xml): BufferedResponse {
    const { prefix, delimiter } = this.scope;
    return xmlResponse(root, {
      Prefix: this.text(prefix),
      Delimiter: this.text(delimiter) || undefined,
      IsTruncated: this.isTruncated,
      EncodingType: this.#isEncoded ? "url" : undefined,
      ...elements,
      CommonPrefixes: this.#folders.map((folder) => ({ Prefix: this.text(folder) })),
    });
  }
}

function versionElementsOf(object: Version): Xml {
  const common = { LastModified: isoTime(object.atMs) };
  return object.isMarker
    ? common
    : { ...common, ETag: quoted(object), Size: object.body.size, StorageClass: "STANDARD" };
}

function decodeToken(token: string): string {
  try {
    return fromUtf8(fromBase64Url(token));
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw s3Error("InvalidArgument", "the continuation-token is invalid: use the token from the previous page");
  }
}

/** Both versions of ListObjects. */
export async function listObjects(exchange: RequestContext): Promise<BufferedResponse> {
  const { query, bucket, storage } = exchange;
  const isV2 = query.get("list-type") === "2";
  const [token, from] = [query.get("continuation-token"), query.get(isV2 ? "start-after" : "marker")];
  const listing = new Listing<Xml>(exchange, isV2 && token ? decodeToken(token) : from, "max-keys");
  const Owner = !isV2 || query.get("fetch-owner") === "true" ? OWNER : undefined;
  for await (const entry of walk(storage, listing.scope, listing.most + 1, ([current]) => !current?.isMarker)) {
    const item = (key: string, current: Version): Xml => ({
      Key: listing.text(key),
      ...versionElementsOf(current),
      Owner,
    });
    if (
      !("folder" in entry
        ? listing.add(entry.folder)
        : listing.add(entry.key, item(entry.key, entry.versions[0] as Version)))
    )
      break;
  }
  const elements: Xml = isV2
    ? {
        KeyCount: listing.count,
        ContinuationToken: token,
        StartAfter: from === undefined ? from : listing.text(from),
        NextContinuationToken: listing.isTruncated ? toBase64Url(utf8(listing.last)) : undefined,
      }
    : { Marker: listing.text(from ?? ""), NextMarker: listing.next };
  return listing.answer("ListBucketResult", {
    Name: bucket,
    MaxKeys: listing.most,
    ...elements,
    Contents: listing.items,
  });
}

export async function listVersions(exchange: RequestContext): Promise<BufferedResponse> {
  const { query, bucket, storage, objects } = exchange;
  const [keyMarker = "", versionMarker = ""] = [query.get("key-marker"), query.get("version-id-marker")];
  const listing = new Listing<{ key: string; version: Version; isLatest: boolean }>(exchange, keyMarker, "max-keys");
  const add = (key: string, versions: readonly Version[], from = 0): boolean =>
    versions.every((version, at) => at < from || listing.add(key, { key, version, isLatest: at === 0 }));
  const { scope } = listing;
  const isInKey =
    versionMarker !== "" &&
    keyMarker !== "" &&
    keyMarker.startsWith(scope.prefix) &&
    folderOf(keyMarker, scope) === null;
  const rest = isInKey ? await objects.versions({ bucket, key: keyMarker }) : [];
  // If the marker's version was deleted, its key is listed from the beginning: a client may see a version twice, and misses none.
  if (add(keyMarker, rest, rest.findIndex(({ version }) => version === versionMarker) + 1))
    for await (const entry of walk(storage, scope, listing.most + 1, () => true))
      if (!("folder" in entry ? listing.add(entry.folder) : add(entry.key, entry.versions))) break;
  const viewsOf = (isMarker: boolean): Xml[] =>
    listing.items
      .filter(({ version }) => (version.isMarker ?? false) === isMarker)
      .map(({ key, version, isLatest }) => ({
        Key: listing.text(key),
        VersionId: version.version,
        IsLatest: isLatest,
        ...versionElementsOf(version),
        Owner: OWNER,
      }));
  const last = listing.items.at(-1);
  return listing.answer("ListVersionsResult", {
    Name: bucket,
    MaxKeys: listing.most,
    KeyMarker: listing.text(keyMarker),
    VersionIdMarker: versionMarker,
    NextKeyMarker: listing.next,
    NextVersionIdMarker: listing.isTruncated && last?.key === listing.last ? last.version.version : undefined,
    Version: viewsOf(false),
    DeleteMarker: viewsOf(true),
  });
}

/** Uploads are stored by id, not by key, so this reads all uploads of the bucket. */
export async function listUploads(exchange: RequestContext): Promise<BufferedResponse> {
  const { query, bucket, uploads } = exchange;
  const [keyMarker = "", idMarker = ""] = [query.get("key-marker"), query.get("upload-id-marker")];
  const listing = new Listing<Upload>(exchange, keyMarker, "max-uploads");
  const matching: Upload[] = [];
  for await (const upload of uploads.all(bucket)) {
    const { key, id } = upload;
    const isLater = compareUtf8(key, keyMarker) > 0 || (key === keyMarker && idMarker !== "" && id > idMarker);
    if (isLater && key.startsWith(listing.scope.prefix)) matching.push(upload);
  }
  let lastFolder = folderOf(keyMarker, listing.scope);
  for (const upload of matching.sort((a, b) => compareUtf8(a.key, b.key))) {
    const folder = folderOf(upload.key, listing.scope);
    if (folder === null ? !listing.add(upload.key, upload) : folder !== lastFolder && !listing.add(folder)) break;
    lastFolder = folder;
  }
  const last = listing.items.at(-1);
  return listing.answer("ListMultipartUploadsResult", {
    Bucket: bucket,
    MaxUploads: listing.most,
    KeyMarker: listing.text(keyMarker),
    UploadIdMarker: idMarker,
    NextKeyMarker: listing.next,
    NextUploadIdMarker: listing.isTruncated && last?.key === listing.last ? last.id : undefined,
    Upload: listing.items.map(({ key, id, atMs }) => ({
      Key: listing.text(key),
      UploadId: id,
      Initiator: OWNER,
      Owner: OWNER,
      StorageClass: "STANDARD",
      Initiated: isoTime(atMs),
    })),
  });
}
