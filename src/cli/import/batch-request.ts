import { setTimeout as sleep } from "node:timers/promises";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { FileUploads } from "./file-uploads.ts";
import { LargeLines } from "./large-lines.ts";
import type { Piece } from "./partitioner.ts";

// Sends one batch of an import's lines to a node, with retries.

export interface RefusedLine {
  /** The number of the line in the source, from 1. */
  readonly line: number;
  readonly reason: string;
  readonly key?: string;
}

export interface ImportSummary {
  written: number;
  /** How many lines created no record, because they held an empty set, an empty map or a flag that is off, or had expired. */
  empty: number;
  refusedCount: number;
  /** The first refused lines. */
  readonly refused: RefusedLine[];
}

export const REFUSED_KEPT = 20;
const REQUEST_BYTES_MAX = 16 * 1024 ** 2;
const LINES = { "content-type": "application/x-ndjson" };

/** How often a named request is sent before the import gives up. A node can be slow for half a minute, for example while it receives
 *  the same lines from another node after a network partition. */
const TRIES_MAX = 8;
const RETRY_MS = 1000;

/** The response of `POST /v1/import`. */
type ImportResponse = ResponseOf<"POST /v1/import">;

export interface ImportRequest {
  readonly client: NodeClient;
  readonly first: Piece;
  readonly more: () => Promise<Piece | null>;
  readonly maxLines: number;
  /** The Idempotency-Key, by which nodes recognize the lines if they are sent again. */
  readonly name: string | null;
  readonly isDryRun: boolean;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal | undefined;
  readonly files: FileUploads | undefined;
}

interface Sent {
  readonly lines: number;
  readonly bytes: number;
}

/** Sends lines, and adds the node's response to the summary. A named request is retried if its response is lost or the node is busy.
 *  Each of its lines is still applied only once. */
export async function sendRequest(request: ImportRequest, summary: ImportSummary): Promise<Sent> {
  if (request.name === null) return sendOnce(request, summary);
  const pieces: Promise<Piece | null>[] = [];
  for (let triesLeft = TRIES_MAX - 1; ; triesLeft--) {
    let at = 0;
    const more = (): Promise<Piece | null> => {
      const piece = pieces[at] ?? request.more();
      pieces[at++] = piece;
      return piece;
    };
    try {
      return await sendOnce({ ...request, more }, summary);
    } catch (error) {
      if (triesLeft === 0 || !isTransient(error) || request.signal?.aborted) throw error;
    }
    await sleep(RETRY_MS);
  }
}

function isTransient(error: unknown): boolean {
  return error instanceof CliError && (error.exitCode === EXIT.unreachable || error.exitCode === EXIT.unavailable);
}

async function sendOnce(request: ImportRequest, summary: ImportSummary): Promise<Sent> {
  const { client, first, more, maxLines, name, isDryRun, headers, files } = request;
  const lineNumbers: number[] = [];
  const keys: (string | null)[] = [];
  const large = files && new LargeLines(files);
  let bytes = 0;
  let next: Piece | null = first;
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        if (next === null && lineNumbers.length < maxLines && bytes < REQUEST_BYTES_MAX) next = await more();
        if (next === null) {
          controller.close();
          return;
        }
        for (const number of next.lineNumbers) lineNumbers.push(number);
        for (const key of next.keys) keys.push(key);
        bytes += next.bytes.length;
        controller.enqueue(large ? large.withhold(next.bytes) : next.bytes);
        next = null;
      },
    },
    { highWaterMark: 1 },
  );
  const linesBefore = name === null ? 0 : first.linesBefore;
  const query = [...(name === null ? [] : [`firstLine=${linesBefore + 1}`]), ...(isDryRun ? ["dryRun"] : [])];
  const response = await client.request("POST", `/v1/import${query.length > 0 ? `?${query.join("&")}` : ""}`, {
    body,
    headers: { ...headers, ...LINES, ...(name !== null && { "idempotency-key": name }) },
  });
  const result = (await response.json()) as ImportResponse;
  const errors = result.errors.map(({ line, slug, detail }) => ({ at: line - 1 - linesBefore, slug, detail }));
  const sent = { written: result.written, refused: result.refused, errors };
  // The files are stored before the request counts as done, so that a resumed import doesn't skip them.
  const outcome = large ? await large.store(sent, keys, request) : sent;
  summary.written += outcome.written;
  summary.empty += result.empty;
  summary.refusedCount += outcome.refused;
  for (const { at, detail } of outcome.errors) {
    if (summary.refused.length >= REFUSED_KEPT) break;
    const key = keys[at] ?? null;
    const line = lineNumbers[at] ?? linesBefore + at + 1;
    summary.refused.push({ line, reason: detail, ...(key !== null && { key }) });
  }
  return { lines: lineNumbers.length, bytes };
}

/** Checks with an empty import whether the node supports dry runs. A node that ignored the parameter would write the records. */
export async function supportsDryRuns(client: NodeClient): Promise<boolean> {
  const response = await client.request("POST", "/v1/import?dryRun", { body: "", headers: LINES, allow: [400] });
  return ((await response.json()) as Partial<ImportResponse>).dryRun === true;
}
