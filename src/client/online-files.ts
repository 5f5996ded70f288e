// Uploads and downloads of the online client.

import { StarlingError } from "./errors.ts";
import { downloadOf, PART_MS, Pace, UPLOAD_TRIES, type Uplink, upload } from "./files.ts";
import { fileOf } from "./portable-files.ts";
import type { FileHost, Files } from "./recorder.ts";
import type { Place } from "./routes.ts";
import { newName, type Placed, pause, type Transport } from "./transport.ts";
import type { AttachedFile, DownloadOptions } from "./types.ts";
import type { Written } from "./write-order.ts";

// If no node responds, an upload continues after each of these pauses. They begin again when it gets further.
const PAUSES_MS = [0, 1_000, 4_000];

export const FILE_HOST: FileHost = { newName, fileOf };

/** The parts go to the same holder as their write, and as the same user. */
type Routing = Pick<Placed, "place" | "first">;

/** Uploads the files of a write, then sends the write. If the receiving node is missing parts, uploads those and retries the write. */
export async function withUploads(
  transport: Transport,
  items: readonly Written[],
  files: Files,
  routing: Routing,
  write: () => Promise<Response>,
): Promise<Response> {
  if (Object.keys(files).length === 0) return write();
  const uplink = uplinkOf(transport, routing);
  for (let tries = 0; ; tries++) {
    for (const { bucket, key, ops = [] } of items) await upload(uplink, bucket, key, ops, files);
    try {
      return await write();
    } catch (error) {
      if ((error as StarlingError).slug !== "upload-incomplete" || tries === UPLOAD_TRIES) throw error;
    }
  }
}

function uplinkOf(transport: Transport, routing: Routing): Uplink {
  const timeoutMs = Math.max(PART_MS, transport.options.timeoutMs ?? 0);
  const headers = { "content-type": "application/octet-stream" };
  return {
    send: (path, init) => transport.stage({ ...init, ...(init.body && { headers, timeoutMs }), ...routing, path }),
    pace: new Pace(),
    async beforeRetry(error, failures) {
      const pauseMs = PAUSES_MS[failures];
      const mayPass = ["no-answer", "wrong-offset"].includes((error as StarlingError).slug);
      if (!mayPass || pauseMs === undefined) throw error;
      await pause(pauseMs, undefined);
    },
  };
}

export async function download(
  transport: Transport,
  place: Place,
  file: AttachedFile,
  options: DownloadOptions,
): Promise<Response> {
  const { path, headers } = downloadOf(place.bucket, place.key, file, options);
  const response = await transport.read({ method: "GET", path, headers, place, signal: options.signal }, {}, false);
  if (response.ok) return response;
  const problem = (await response.json()) as { type: string; detail: string };
  throw new StarlingError(problem.type, problem.detail, response.status, problem);
}
