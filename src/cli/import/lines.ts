import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { textOfLines, utf8Of } from "./encoding.ts";

/** A block of complete lines of NDJSON. `firstLine` is the number of its first line in the source, from 1. */
export interface LineBlock {
  readonly bytes: Uint8Array;
  readonly firstLine: number;
  readonly lines: number;
  /** The number of each line, if the lines aren't consecutive in the source. */
  readonly lineNumbers?: readonly number[];
}

/** One record as one line. */
export interface TextLine {
  readonly text: string;
  /** The line in the source where the record begins, from 1. */
  readonly line: number;
}

const BLOCK_BYTES = 64 * 1024;
/** A longer line can't be a record under any limit that the configuration allows. */
export const LINE_BYTES_MAX = 256 * 1024 ** 2;

/** Splits a text into blocks of complete lines, in UTF-8. Throws InputError `not-text`. */
export async function* lineBlocks(
  source: AsyncIterable<Uint8Array>,
  encoding: string | null = null,
): AsyncGenerator<LineBlock> {
  let buffered: Uint8Array[] = [];
  let bufferedBytes = 0;
  let firstLine = 1;
  const take = (end: Uint8Array): LineBlock => {
    const bytes = Buffer.concat([...buffered, end]);
    const block = { bytes, firstLine, lines: countLines(bytes) };
    firstLine += block.lines;
    buffered = [];
    bufferedBytes = 0;
    return block;
  };
  for await (const piece of utf8Of(source, encoding)) {
    const cut = piece.lastIndexOf(10) + 1;
    if (cut > 0) yield take(piece.subarray(0, cut));
    if (cut < piece.length) buffered.push(piece.subarray(cut));
    bufferedBytes += piece.length - cut;
    if (bufferedBytes > LINE_BYTES_MAX) throw new CliError(EXIT.failed, `line ${firstLine} is longer than 256 MiB`);
  }
  if (bufferedBytes > 0) yield take(EMPTY_BYTES);
}

export function countLines(bytes: Uint8Array): number {
  let lines = 0;
  for (let at = bytes.indexOf(10); at !== -1; at = bytes.indexOf(10, at + 1)) lines++;
  return bytes.length > 0 && bytes[bytes.length - 1] !== 10 ? lines + 1 : lines;
}

/** Packs ready-made lines into blocks. */
export async function* blocksOfLines(lines: Iterable<string>): AsyncGenerator<LineBlock> {
  let text = "";
  let count = 0;
  let firstLine = 1;
  for (const line of lines) {
    text += `${line}\n`;
    count++;
    if (text.length < BLOCK_BYTES) continue;
    yield { bytes: Buffer.from(text), firstLine, lines: count };
    firstLine += count;
    text = "";
    count = 0;
  }
  if (count > 0) yield { bytes: Buffer.from(text), firstLine, lines: count };
}

/** Packs lines that aren't consecutive in the source into blocks. */
export async function* blocksOfRecords(records: AsyncIterable<TextLine>): AsyncGenerator<LineBlock> {
  let texts: string[] = [];
  let lineNumbers: number[] = [];
  let chars = 0;
  const take = (): LineBlock => {
    const bytes = Buffer.from(texts.join(""));
    const block = { bytes, firstLine: lineNumbers[0] ?? 1, lines: texts.length, lineNumbers };
    [texts, lineNumbers, chars] = [[], [], 0];
    return block;
  };
  try {
    for await (const { text, line } of records) {
      texts.push(`${text}\n`);
      lineNumbers.push(line);
      chars += text.length;
      if (chars >= BLOCK_BYTES) yield take();
    }
  } catch (error) {
    // The lines before a broken one are written.
    if (texts.length > 0) yield take();
    throw error;
  }
  if (texts.length > 0) yield take();
}

/** Returns each line of the blocks separately, without blank ones. Throws a CliError at a line that isn't UTF-8. */
export async function* linesIn(blocks: AsyncIterable<LineBlock>): AsyncGenerator<TextLine> {
  for await (const { bytes, firstLine, lineNumbers } of blocks)
    for (let [from, i] = [0, 0]; from < bytes.length; i++) {
      const end = bytes.indexOf(10, from);
      const line = lineNumbers?.[i] ?? firstLine + i;
      const text = textOfLines(bytes.subarray(from, end < 0 ? bytes.length : end), line);
      if (text.trim() !== "") yield { text, line };
      from = end < 0 ? bytes.length : end + 1;
    }
}
