import { createHash } from "node:crypto";
import { createReadStream, openAsBlob, type ReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { basename } from "node:path";
import { Readable } from "node:stream";
import { checkReference, HASH_BYTES, hashOfParts, PART_BYTES } from "../../db/values/file-values.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { keyPath, type NodeClient } from "../framework/http-client.ts";
import { type ValueOptions, writeHeaders, writeQuery } from "./write-options.ts";

// Uploads a file for `kv attach`, in parts if it is large.

export interface Attachment extends ValueOptions {
  readonly bucket: string;
  readonly key: string;
  /** The path on this machine. */
  readonly file: string;
  readonly type: string;
  readonly field?: readonly string[] | undefined;
}

const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();

/** Returns the response to the write. A file of several parts resumes an interrupted upload of the same bytes. */
export async function attachFile(client: NodeClient, attachment: Attachment): Promise<Response> {
  const { bucket, key, file, type, field = [] } = attachment;
  const stats = await stat(file).catch(() => null);
  if (!stats?.isFile()) throw new CliError(EXIT.usage, `there is no file ${file}`);
  const { size } = stats;
  if (size <= PART_BYTES) return sendInOneRequest(client, attachment);
  // The node checks these only after the last part.
  const { name } = checkReference({ $file: "0".repeat(2 * HASH_BYTES), size, type, name: basename(file) });
  const hashes = await hashesOf(file, size);
  const hash = hashOfParts(sha256, hashes);
  // The next run must find this upload, and a run for another field must not share it.
  const upload = hashOfParts(sha256, [hash, ...field]);
  const path = keyPath("/v1/uploads", bucket, key, { upload });
  const { details } = await client.get(path);
  const stored = new Map(details.map((detail) => [detail.part, detail.hash]));
  try {
    for (const [part, wanted] of hashes.entries())
      if (stored.get(part) !== wanted) {
        const body = Readable.toWeb(readPart(file, part)) as ReadableStream<Uint8Array>;
        await client.request("PUT", `${path}&part=${part}`, { body });
      }
    const attach: object = { op: "attach", upload, size, type, name, hash };
    const op = field.reduceRight((inner, segment) => ({ op: "update", field: segment, ops: [inner] }), attach);
    return await client.request("POST", keyPath("/v1/ops", bucket, key, writeQuery(attachment)), {
      body: JSON.stringify({ ops: [op] }),
      headers: { "content-type": "application/json", prefer: "return=minimal", ...writeHeaders(attachment) },
    });
  } catch (error) {
    // A refused upload would count against the quota for a day.
    if (error instanceof CliError && error.exitCode === EXIT.refused) await client.send("DELETE", path).catch(() => {});
    throw error;
  }
}

async function sendInOneRequest(client: NodeClient, attachment: Attachment): Promise<Response> {
  const { bucket, key, file, type, field = [] } = attachment;
  const fields = field.map((segment) => `&field=${encodeURIComponent(segment)}`).join("");
  const path = keyPath("/v1/files", bucket, key, { ...writeQuery(attachment), name: basename(file) }) + fields;
  const headers = { "content-type": type, ...writeHeaders(attachment) };
  return client.request("PUT", path, { body: (await openAsBlob(file)).stream(), headers });
}

async function hashesOf(file: string, size: number): Promise<string[]> {
  const hashes: string[] = [];
  for (let part = 0; part * PART_BYTES < size; part++) {
    const hash = createHash("sha256");
    for await (const bytes of readPart(file, part)) hash.update(bytes);
    hashes.push(hash.digest().toString("hex", 0, HASH_BYTES));
  }
  return hashes;
}

function readPart(file: string, part: number): ReadStream {
  return createReadStream(file, { start: part * PART_BYTES, end: (part + 1) * PART_BYTES - 1 });
}
