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
/** The timeout for one part, which is enough at 14 kB/s. */
export const PART_MS = 300_000;
/** How often a write is retried after a node has reported missing parts. */
export const UPLOAD_TRIES = 3;

/** Rejects unless the request succeeds. */
export type AskForUpload = (
  path: string,
  init: { readonly method: string; readonly body?: ArrayBuffer },
) => Promise<Response>;

/** Uploads the files of these operations, skipping the parts that the node already has. Only one part at a time is in memory. */
export async function upload(
  send: AskForUpload,
  bucket: string,
  key: string,
  ops: readonly Op[],
  files: Files,
): Promise<void> {
  for (const op of ops) {
    if (op.op === "update") await upload(send, bucket, key, op.ops as Op[], files);
    const bytes = files[op.upload as string];
    if (!bytes?.size) continue;
    const path = `/v1/uploads${encodedPathOf(bucket, key)}upload=${op.upload}`;
    const { parts } = (await (await send(path, { method: "GET" })).json()) as { parts: readonly number[] };
    try {
      for (let part = 0; part * PART_BYTES < bytes.size; part++)
        if (!parts.includes(part))
          await send(`${path}&part=${part}`, {
            method: "PUT",
            body: await partOf(bytes, part * PART_BYTES, bytes.size),
          });
    } catch (error) {
      // Delete the parts of a file that doesn't fit, or they would keep its bucket full. If this request fails too, they expire later.
      if (/quota|^file-/.test(`${(error as StarlingError | undefined)?.slug}`))
        await send(path, { method: "DELETE" }).catch(() => {});
      throw error;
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
