import { InputError } from "../../kernel/assert.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { writeHeaders } from "../records/write-options.ts";
import { type ImportSummary, sendRequest } from "./batch-request.ts";
import type { FileUploads } from "./file-uploads.ts";
import type { LineBlock } from "./lines.ts";
import { ParallelSenders, type Watermark } from "./parallel-senders.ts";
import { type PartitionedBlock, type PartitionOptions, partitionBlocks } from "./partitioner.ts";

// Streams blocks of lines to nodes, and tracks up to which line all are written.

/** Called whenever the node has confirmed lines, which are then durable. */
export type ImportProgress = (lines: number, bytes: number) => void;

// A node responds to a request when all its lines are durable. Longer requests need fewer round trips. With shorter ones, progress is known
// sooner, and less is uncertain if the connection breaks. A busy node also finishes them before its timeout (limits.request_timeout) and
// before this command gives up. So a request has as many lines as the node recently accepted in this time.
const REQUEST_TARGET_MS = 2000;
const REQUEST_LINES_FIRST = 250;
const REQUEST_LINES_MAX = 20_000;

export interface Sending extends PartitionOptions {
  /** A name for the import. If several imports have this name, the same file and the same number of streams, each line is applied once. */
  readonly name?: string;
  /** The name that an unnamed import uses from its first counter on. Other lines may be written twice without harm, but a counter that
   *  two nodes have set adds up. Names cost time and disk space, so files without counters get none. */
  readonly nameForCounters?: string;
  /** The reason for the writes, which is stored with them. */
  readonly reason?: string;
  /** The node only reports what it would do. Check `supportsDryRuns` first. */
  readonly isDryRun?: boolean;
  /** Without it, bytes that are too large for a value are refused. */
  readonly files?: FileUploads | undefined;
  /** Stops the import as soon as the requests in flight have finished. */
  readonly signal?: AbortSignal;
  readonly onProgress?: ImportProgress;
}

/** How far an import got, and under which name. */
export interface Reached extends Watermark {
  readonly summary: ImportSummary;
  readonly name: string | null;
}

/** An import that stopped before the end of its source. Records after the watermark may have been written, too. */
export class ImportStopped extends CliError {
  readonly reached: Reached;
  /** What went wrong, without the number of records. */
  readonly reason: string;
  readonly isFileBroken: boolean;

  constructor(cause: CliError | InputError, reached: Reached, isFileBroken: boolean) {
    const { written } = reached.summary;
    const before = written === 0 ? "Nothing is written" : `${written} records before it are written`;
    const tail = isFileBroken ? `. ${before}` : `; ${written} records were acknowledged before`;
    super(cause instanceof CliError ? cause.exitCode : EXIT.usage, `${cause.message}${tail}`);
    this.reached = reached;
    this.reason = cause.message;
    this.isFileBroken = isFileBroken;
  }
}

/** Sends all blocks to one node, with `streams` requests at the same time. Refused lines don't stop it. If several lines have the same
 *  key, the last one is written last. Rejects with ImportStopped. */
export async function importBlocks(
  client: NodeClient,
  source: AsyncGenerator<LineBlock>,
  options: Sending,
): Promise<ImportSummary> {
  const { name = null, nameForCounters, skip = 0 } = options;
  const summary: ImportSummary = { written: 0, empty: 0, refusedCount: 0, refused: [] };
  const start: Reached = { summary, name, records: skip, nextLine: null };
  const blocks = partitionBlocks(source, options);
  if (name !== null || nameForCounters === undefined) {
    await sendAll(client, blocks, start, options);
    return summary;
  }
  // All unnamed lines are acknowledged before the first named line is sent. Otherwise a resumed import could write an earlier line of a key
  // again, while the later line is dropped as a duplicate.
  const held: PartitionedBlock[] = [];
  const reached = await sendAll(client, untilCounter(blocks, held), start, options);
  if (held.length === 0) return summary;
  await sendAll(client, joined(held, blocks), { ...reached, name: nameForCounters }, options);
  return summary;
}

/** Stops at the first block that may have a counter, and puts that block into `held`. */
async function* untilCounter(
  blocks: AsyncIterator<PartitionedBlock>,
  held: PartitionedBlock[],
): AsyncGenerator<PartitionedBlock> {
  for (let block = await blocks.next(); !block.done; block = await blocks.next()) {
    if (block.value.pieces.some((piece) => piece && hasCounter(piece.bytes))) {
      held.push(block.value);
      return;
    }
    yield block.value;
  }
}

function hasCounter({ buffer, byteOffset, length }: Uint8Array): boolean {
  return /"type"\s*:\s*"counter"/.test(Buffer.from(buffer, byteOffset, length).toString("latin1"));
}

async function* joined(
  first: readonly PartitionedBlock[],
  rest: AsyncIterable<PartitionedBlock>,
): AsyncGenerator<PartitionedBlock> {
  yield* first;
  yield* rest;
}

async function sendAll(
  client: NodeClient,
  blocks: AsyncIterator<PartitionedBlock>,
  start: Reached,
  options: Sending,
): Promise<Reached> {
  const { streams, signal, files, isDryRun = false } = options;
  const lanes = new ParallelSenders(blocks, streams, start.records);
  const common = { client, signal, files, isDryRun, headers: writeHeaders(options) };
  let maxLines = REQUEST_LINES_FIRST;
  const worker = async (lane: number): Promise<void> => {
    const request = { ...common, name: start.name && `${start.name} ${lane}`, more: () => lanes.more(lane) };
    for (let first = await lanes.first(lane); first; first = await lanes.first(lane)) {
      const startedMs = Date.now();
      const sent = await sendRequest({ ...request, first, maxLines }, start.summary);
      options.onProgress?.(sent.lines, sent.bytes);
      const fits = Math.ceil((sent.lines * REQUEST_TARGET_MS) / Math.max(1, Date.now() - startedMs));
      // At most doubled, because one fast response proves little.
      maxLines = Math.min(fits, 2 * maxLines, REQUEST_LINES_MAX);
    }
  };
  const stop = (): void => lanes.stop();
  const stopOthers = (error: unknown): never => {
    stop();
    throw error;
  };
  if (signal?.aborted) stop();
  signal?.addEventListener("abort", stop);
  const results = await Promise.allSettled(
    Array.from({ length: streams }, (_, lane) => worker(lane).catch(stopOthers)),
  );
  signal?.removeEventListener("abort", stop);
  start.summary.refused.sort((a, b) => a.line - b.line);
  const reached = { ...start, ...lanes.watermark() };
  for (const result of results) if (result.status === "rejected") throw stopped(result.reason, reached, false);
  if (!lanes.isRead || reached.nextLine !== null)
    throw stopped(new CliError(EXIT.failed, "the import was interrupted"), reached, false);
  if (lanes.failure !== null) throw stopped(lanes.failure, reached, true);
  return reached;
}

function stopped(cause: unknown, reached: Reached, isFileBroken: boolean): unknown {
  const isKnown = cause instanceof CliError || cause instanceof InputError;
  return isKnown ? new ImportStopped(cause, reached, isFileBroken) : cause;
}
