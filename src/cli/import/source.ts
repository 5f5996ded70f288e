import { createReadStream, mkdtempSync, rmSync, statSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import { pipeline, Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { encodingOf } from "../../kernel/text-encoding.ts";
import { canRemoveOpenFiles } from "../../platform.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { textOfHead } from "./encoding.ts";

// Opens the input of an import as a stream. It detects gzip and the format from the first bytes, and bounds the ratio of decompression.

/** Exports compress by a factor of 10 to 50. A file that expands more than this is probably a decompression bomb: gzip can reach 1,000. */
export const RATIO_MAX = 250;
/** Up to this size, a file may have any ratio. */
export const ANY_RATIO_BYTES: number = 64 * 1024 ** 2;

/** The source of an import: a file, or standard input, which can be read only once. */
export interface Source {
  /** `-` for standard input. */
  readonly name: string;
  /** The size; 0 if it is unknown. */
  readonly bytes: number;
  readonly isPacked: boolean;
  /** The first bytes of the content. */
  readonly head: Uint8Array;
  /** The whole content. It can be read once. */
  readonly whole: AsyncIterable<Uint8Array>;
}

/** The format: `lines` is NDJSON; `json` is an array, or records that take several lines. */
export type Form = "lines" | "json" | "csv";

const HEAD_BYTES = 64 * 1024;

/** Opens a file, and unpacks it if it is gzip. */
export async function openSource(name: string): Promise<Source> {
  const fileSize = name === "-" ? 0 : fileBytes(name);
  const raw = await peek(name === "-" ? process.stdin : createReadStream(name), (head) => head.length >= 2);
  const isPacked = isGzip(raw.head);
  const { head, whole } = await peek(isPacked ? gunzipped(raw.whole) : raw.whole, showsFormat);
  return { name, bytes: isPacked ? 0 : fileSize, isPacked, head, whole };
}

/** Reads the start of a stream, and returns it with the whole stream. */
async function peek(
  stream: AsyncIterable<Uint8Array>,
  isEnough: (head: Buffer) => boolean,
): Promise<Pick<Source, "head" | "whole">> {
  const pieces = stream[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (!isEnough(head)) {
    const piece = await pieces.next();
    if (piece.done) break;
    head = Buffer.concat([head, piece.value]);
  }
  return { head, whole: joined([head], pieces) };
}

/** One line of NDJSON is enough, so that the import doesn't wait for a program that writes slowly. */
function showsFormat(head: Buffer): boolean {
  return head.length >= HEAD_BYTES || /^\{.*\}\r?\n/.test(head.toString("latin1"));
}

function fileBytes(path: string): number {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (!stats?.isFile()) throw new CliError(EXIT.usage, `there is no file ${path}`);
  return stats.size;
}

async function* joined(head: readonly Uint8Array[], rest: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* head;
    for (let piece = await rest.next(); !piece.done; piece = await rest.next()) yield piece.value;
  } finally {
    await rest.return?.();
  }
}

/** True if the whole source is empty or white space. */
export function isBlank({ head }: Source, encoding: string | null): boolean {
  return head.length < HEAD_BYTES && new TextDecoder(encodingOf(head, encoding)).decode(head).trim() === "";
}

/** Detects the format from the first bytes, and from the file name if those are ambiguous. */
export function formOf({ name, head }: Source, encoding: string | null): Form {
  const extension = extname(name.replace(/\.gz$/i, "")).toLowerCase();
  if ([".csv", ".tsv", ".tab"].includes(extension)) return "csv";
  const text = textOfHead(head, encoding).trimStart();
  if (text.startsWith("[")) return "json";
  const end = text.search(/[\r\n]/);
  // A line that ends in one of these characters begins a multi-line record.
  if (text.startsWith("{") && end >= 0) return /[{[,:]\s*$/.test(text.slice(0, end)) ? "json" : "lines";
  // If any line holds a record, this is NDJSON: the other lines are refused, and the import continues.
  if (text === "" || /^\s*\{/m.test(text)) return "lines";
  // In a file with a JSON extension, content that isn't JSON is an error, not CSV.
  if (extension === ".json") return "json";
  return extension === ".ndjson" || extension === ".jsonl" ? "lines" : "csv";
}

/** Calls `use` with a function that opens the source, as often as needed. Standard input is stored in a temporary file without a name. */
export async function reopened<T>(
  { name, isPacked, whole }: Source,
  use: (open: () => AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  if (name !== "-") {
    for await (const _ of whole) break; // closes it
    return use(() => (isPacked ? gunzipped(createReadStream(name)) : createReadStream(name)));
  }
  const folder = mkdtempSync(join(tmpdir(), "starling-import-"));
  const file = await open(join(folder, "input"), "wx+", 0o600);
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  try {
    // Unlink the file right away, so that nothing is left behind if the process is killed.
    if (canRemoveOpenFiles()) remove();
    for await (const piece of whole) await file.writeFile(piece);
    return await use(() => contentOf(file));
  } finally {
    await file.close();
    remove();
  }
}

async function* contentOf(file: FileHandle): AsyncGenerator<Uint8Array> {
  for (let position = 0; ;) {
    const { bytesRead, buffer } = await file.read(Buffer.allocUnsafe(HEAD_BYTES), 0, HEAD_BYTES, position);
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

function isGzip(head: Uint8Array): boolean {
  return head[0] === 0x1f && head[1] === 0x8b;
}

/** Unpacks gzip while it is read. Throws a CliError if it is damaged, or grows beyond the limit. */
export async function* gunzipped(packed: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const gunzip = createGunzip({ chunkSize: 64 * 1024 });
  // The loop below throws any error of the pipeline.
  pipeline(Readable.from(packed), gunzip, () => {});
  let bytes = 0;
  try {
    for await (const piece of gunzip as AsyncIterable<Uint8Array>) {
      bytes += piece.length;
      if (bytes > ANY_RATIO_BYTES && bytes > RATIO_MAX * gunzip.bytesWritten)
        throw new CliError(
          EXIT.usage,
          `the gzip unpacks to more than ${RATIO_MAX} times its size: if that is right, unpack it first`,
        );
      yield piece;
    }
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw code?.startsWith("Z_") ? new CliError(EXIT.usage, `the gzip is damaged or cut off (${message})`) : error;
  }
}
