import { fnv1a } from "../../kernel/hashing.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";
import type { LineBlock } from "./lines.ts";

// Partitions the lines of a source by key among lanes (concurrent request streams). A lane gets the same lines in the same order in each
// run, even if the run skips the first records. This lets nodes recognize the lines of a named import.

/** Complete lines that are sent to the node together. */
export interface Piece {
  readonly bytes: Uint8Array;
  /** The number of each line in the source, from 1. */
  readonly lineNumbers: readonly number[];
  /** The key of each line; null if it has none. */
  readonly keys: readonly (string | null)[];
  /** How many lines of this lane come before this piece. */
  readonly linesBefore: number;
  /** How many records of the source, in all lanes, come before this piece. */
  readonly recordsBefore: number;
}

/** The lines of one block. */
export interface PartitionedBlock {
  /** By lane; null for a lane that gets nothing. */
  readonly pieces: readonly (Piece | null)[];
  /** How many records have been read from the source, including this block. */
  readonly records: number;
}

export interface PartitionOptions {
  readonly streams: number;
  /** How many records at the start of the source are left out. */
  readonly skip?: number;
  /** Called with `bucket/key` and the member `expires` for each record. */
  readonly onKey?: (key: string, line: number, expires: unknown) => void;
}

const NEWLINE = 10;
const SPACE = 32;
const LINE_END = Uint8Array.of(NEWLINE);

interface OpenPiece extends Pick<Piece, "linesBefore" | "recordsBefore"> {
  readonly lines: Uint8Array[];
  readonly lineNumbers: number[];
  readonly keys: (string | null)[];
}

export async function* partitionBlocks(
  source: AsyncIterable<LineBlock>,
  options: PartitionOptions,
): AsyncGenerator<PartitionedBlock> {
  const { streams, skip = 0, onKey } = options;
  const linesOfLane = Array.from({ length: streams }, () => 0);
  let records = 0;
  for await (const block of source) {
    const open = linesOfLane.map((): OpenPiece | null => null);
    for (const [i, line] of splitLines(block.bytes).entries()) {
      const number = block.lineNumbers?.[i] ?? block.firstLine + i;
      const { bucket, key, expires } = namesIn(line);
      // A line without a key can take any lane, because the node refuses it.
      const lane = key === null ? 0 : fnv1a(Buffer.from(`${bucket}/${key}`)) % streams;
      const linesBefore = linesOfLane[lane] ?? 0;
      if (key !== null) onKey?.(`${bucket}/${key}`, number, expires);
      if (records >= skip) {
        const piece = open[lane] ?? { lines: [], lineNumbers: [], keys: [], linesBefore, recordsBefore: records };
        piece.lines.push(line);
        piece.lineNumbers.push(number);
        piece.keys.push(key);
        open[lane] = piece;
      }
      linesOfLane[lane] = linesBefore + 1;
      if (line.some((byte) => byte > SPACE)) records += 1;
    }
    if (open.some((piece) => piece !== null)) yield { pieces: open.map((piece) => piece && closed(piece)), records };
  }
  if (records < skip)
    throw new CliError(EXIT.usage, `--skip is ${skip}, but the file has only ${formatCount(records)} records`);
}

function closed({ lines, ...rest }: OpenPiece): Piece {
  return { ...rest, bytes: Buffer.concat(lines) };
}

/** Splits bytes into lines, each with its newline. */
export function splitLines(bytes: Uint8Array): Uint8Array[] {
  const lines: Uint8Array[] = [];
  for (let from = 0; from < bytes.length;) {
    const end = bytes.indexOf(NEWLINE, from) + 1 || bytes.length;
    lines.push(bytes.subarray(from, end));
    from = end;
  }
  // The last line of a file may have no newline, and other lines of its lane may follow in the same request.
  const last = lines.at(-1);
  if (last && last.at(-1) !== NEWLINE) lines.push(...lines.splice(-1).map((line) => Buffer.concat([line, LINE_END])));
  return lines;
}

function namesIn(line: Uint8Array): {
  readonly bucket?: unknown;
  readonly key: string | null;
  readonly expires?: unknown;
} {
  try {
    const { bucket, key, expires } = JSON.parse(Buffer.from(line.buffer, line.byteOffset, line.length).toString());
    return {
      bucket: typeof bucket === "string" ? bucket : undefined,
      key: typeof key === "string" ? key : null,
      expires,
    };
  } catch {
    return { key: null };
  }
}
