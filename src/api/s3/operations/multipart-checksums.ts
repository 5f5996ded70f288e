import type { StoredBody } from "../../../db/api.ts";
import { fromBase64, toBase64 } from "../../../kernel/bytes.ts";
import { hashOf } from "../../../runtime/env/cryptography.ts";
import { finishInTurns } from "../../../storage/mutex.ts";
import { CHECKSUMS, type Checksum, type ChecksumName, type Manifest } from "../records/layout.ts";
import type { Upload } from "../records/uploads.ts";
import { combiningCrcs, isCrc } from "../wire/crc-combine.ts";
import { s3Error } from "../wire/errors.ts";
import type { RequestContext } from "./request-context.ts";

// Computes the checksum of a multipart object, and verifies the size and checksum that CompleteMultipartUpload expects.

/** The checksums of parts are stored in the manifest, which every download and listing reads. */
const PART_CHECKSUMS_MAX = 100;

export type Part = Manifest & StoredBody;

/** The checksum to store with the object. Throws 400 if the client expects a different size or checksum. */
export async function checksumOf(
  exchange: RequestContext,
  upload: Upload,
  parts: readonly Part[],
): Promise<Checksum | undefined> {
  const size = parts.reduce((sum, { body }) => sum + body.size, 0);
  if (Number(exchange.headers.get("x-amz-mp-object-size") ?? size) !== size)
    throw s3Error("InvalidRequest", `the parts have ${size} bytes, which does not match x-amz-mp-object-size`);
  const name = upload.checksum;
  for (const other of CHECKSUMS) if (other !== name) await mustMatchUnannounced(exchange, other, parts);
  if (!name) return undefined;
  const ofParts = parts.map(({ checksum }) => checksum?.value ?? "");
  const sums = parts.map(({ body }, at) => ({ crc: ofParts[at] ?? "", size: body.size }));
  const value =
    upload.isFullObject && isCrc(name)
      ? await finishInTurns(combiningCrcs(name, sums), exchange.storage.pause)
      : compositeOf(exchange, name, ofParts);
  mustMatch(exchange, name, [value]);
  return { name, value, ofParts: parts.length <= PART_CHECKSUMS_MAX ? ofParts : undefined };
}

/** The upload didn't announce this algorithm, so the bytes are read again. The client may mean either type of checksum. */
async function mustMatchUnannounced(
  exchange: RequestContext,
  name: ChecksumName,
  parts: readonly Part[],
): Promise<void> {
  if (!exchange.headers.has(`x-amz-checksum-${name}`)) return;
  const { bodies, parts: node } = exchange.storage;
  const objectHasher = node.env.cryptography.hasher(name);
  const ofParts: string[] = [];
  for (const part of parts) {
    const partHasher = node.env.cryptography.hasher(name);
    for await (const bytes of bodies.read(part)) for (const hasher of [objectHasher, partHasher]) hasher.update(bytes);
    ofParts.push(toBase64(partHasher.digest()));
  }
  mustMatch(exchange, name, [toBase64(objectHasher.digest()), compositeOf(exchange, name, ofParts)]);
}

function compositeOf({ storage }: RequestContext, name: ChecksumName, ofParts: readonly string[]): string {
  const digest = hashOf(storage.parts.env.cryptography, name, ...ofParts.map((sum) => fromBase64(sum)));
  return `${toBase64(digest)}-${ofParts.length}`;
}

function mustMatch({ headers }: RequestContext, name: ChecksumName, values: readonly string[]): void {
  const sent = headers.get(`x-amz-checksum-${name}`);
  if (sent !== undefined && !values.some((value) => sent.split("-")[0] === value.split("-")[0]))
    throw s3Error("BadDigest", "the checksums of the parts do not match the checksum of the object");
}
