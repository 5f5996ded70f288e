// Uploads and downloads of files, shared by the online and the offline client.

import { StarlingError } from "./errors.ts";
import { refused } from "./json.ts";
import type { Op } from "./op.ts";
import { checkNames } from "./options.ts";
import { encodedPathOf } from "./record-path.ts";
import type { Files } from "./recorder.ts";
import type { AttachedFile, DownloadOptions, FileBytes } from "./types.ts";

/** Nodes take an upload in parts of exactly this size. */
export const PART_BYTES = 4 * 2 ** 20;
/** A part may go in several fragments. Each of them but the last has at least this size. */
export const FRAGMENT_BYTES_MIN = 16 * 2 ** 10;
/** With this, the third retry of a whole part has the smallest size. */
const AFTER_BREAK_BYTES_MAX = 256 * 2 ** 10;
/** The timeout for one part, which is enough at 14 kB/s. */
export const PART_MS = 300_000;
/** How often a write is retried after a node has reported missing parts. */
export const UPLOAD_TRIES = 3;

/** Rejects unless the request succeeds. */
export type AskForUpload = (
  path: string,
  init: { readonly method: string; readonly body?: ArrayBuffer },
) => Promise<Response>;

/** Chooses how many bytes to send in one request. A node keeps nothing of a request that breaks off, so requests must be
 *  smaller than what the link carries between two breaks. A link that doesn't break gets whole parts. */
export class Pace {
  bytes: number;
  /** How many requests have arrived. */
  successes = 0;
  #growth = 2;

  /** @param isResumed an earlier run of the application may have failed at this upload, so the first request is small */
  constructor(isResumed = false) {
    this.bytes = isResumed ? FRAGMENT_BYTES_MIN : PART_BYTES;
  }

  succeeded(): void {
    this.successes++;
    this.bytes = Math.min(PART_BYTES, Math.ceil(this.bytes * this.#growth));
  }

  failed(bytes: number): void {
    this.bytes = Math.max(FRAGMENT_BYTES_MIN, Math.min(AFTER_BREAK_BYTES_MAX, bytes >> 2));
    this.#growth = 1.25;
  }
}

/** The way to a node. */
export interface Uplink {
  readonly send: AskForUpload;
  readonly pace: Pace;
  /** Resolves when the upload should continue after this error, or else rejects. Without it, each error ends the upload.
   *  @param failures how many errors came before this one, since the upload last got further */
  readonly beforeRetry?: (error: unknown, failures: number) => Promise<void>;
}

/** What a node has of an upload. */
interface UploadStatus {
  readonly parts: readonly number[];
  readonly partial: { readonly part: number; readonly size: number } | null;
}

/** Uploads the files of these operations, skipping the bytes that the node already has. Only one part at a time is in memory. */
export async function upload(
  uplink: Uplink,
  bucket: string,
  key: string,
  ops: readonly Op[],
  files: Files,
): Promise<void> {
  for (const op of ops) {
    if (op.op === "update") await upload(uplink, bucket, key, op.ops as Op[], files);
    const bytes = files[op.upload as string];
    if (bytes?.size) await uploadFile(uplink, `/v1/uploads${encodedPathOf(bucket, key)}upload=${op.upload}`, bytes);
  }
}

async function uploadFile(uplink: Uplink, path: string, bytes: FileBytes): Promise<void> {
  let [furthest, failures] = [0, 0];
  const onStored = (end: number): void => {
    if (end > furthest) [furthest, failures] = [end, 0];
  };
  for (;;)
    try {
      return await sendMissing(uplink, path, bytes, onStored);
    } catch (error) {
      // Delete the parts of a file that doesn't fit, or they would keep its bucket full. If this request fails too, they expire later.
      if (/quota|^file-/.test(`${(error as StarlingError | undefined)?.slug}`))
        await uplink.send(path, { method: "DELETE" }).catch(() => {});
      if (!uplink.beforeRetry) throw error;
      await uplink.beforeRetry(error, failures++);
    }
}

/** @param onStored gets the position in the file at which each successful request ends */
async function sendMissing(
  { send, pace }: Uplink,
  path: string,
  bytes: FileBytes,
  onStored: (end: number) => void,
): Promise<void> {
  const { parts, partial } = (await (await send(path, { method: "GET" })).json()) as UploadStatus;
  for (let part = 0; part * PART_BYTES < bytes.size; part++) {
    if (parts.includes(part)) continue;
    const start = part * PART_BYTES;
    const partSize = Math.min(PART_BYTES, bytes.size - start);
    for (let offset = partial?.part === part ? partial.size : 0; offset < partSize;) {
      const size = Math.min(partSize - offset, pace.bytes);
      const body = await partOf(bytes, start + offset, start + offset + size);
      const fragment = size < partSize ? `&offset=${offset}&partSize=${partSize}` : "";
      try {
        await send(`${path}&part=${part}${fragment}`, { method: "PUT", body });
      } catch (error) {
        pace.failed(size);
        // This is no refusal of the file: the request was repeated, or reached another node than the one before it.
        const { slug, message } = Object(error) as StarlingError;
        throw slug === "wrong-offset" ? new StarlingError(slug, message, 0) : error;
      }
      pace.succeeded();
      offset += size;
      onStored(start + offset);
    }
  }
}

/** Reads at most one part from `from` on. A browser can't read a `File` that was changed or deleted after it was chosen. */
export async function partOf(bytes: FileBytes, from: number, end: number): Promise<ArrayBuffer> {
  const to = Math.min(end, from + PART_BYTES);
  try {
    const part = await bytes.slice(from, to).arrayBuffer();
    if (part.byteLength === to - from) return part;
    throw new Error("its size has changed");
  } catch (cause) {
    throw new StarlingError("file-unreadable", `the file can't be read: ${cause}`, 0);
  }
}

export interface Download {
  readonly path: string;
  readonly from: number;
  readonly to: number;
  readonly headers: { readonly range?: string };
}

/** Validates the arguments of a download, and returns its request. */
export function downloadOf(bucket: string, key: string, file: AttachedFile, options: DownloadOptions): Download {
  if (typeof file?.$file !== "string") throw refused("download needs a file of a record");
  checkNames(options, "from to signal");
  const { from = 0, to: end = file.size } = options;
  const to = Math.min(end, file.size);
  const isEntireFile = from === 0 && to === file.size;
  if (!isEntireFile && !(Number.isInteger(from) && Number.isInteger(to) && from >= 0 && from < to))
    throw refused(`a file of ${file.size} bytes has none from ${from} to ${end}`, "bad-range");
  const path = `/v1/files${encodedPathOf(bucket, key)}${new URLSearchParams({ file: file.$file, name: file.name ?? "", contentType: file.type })}`;
  return { path, from, to, headers: isEntireFile ? {} : { range: `bytes=${from}-${to - 1}` } };
}
