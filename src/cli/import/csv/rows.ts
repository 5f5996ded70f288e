import { isAscii, isUtf8 } from "node:buffer";
import { pipeline, Readable } from "node:stream";
import { CsvError, type Options, parse } from "csv-parse";
import { parse as parseText } from "csv-parse/sync";
import { badLineOf } from "../../../kernel/text-encoding.ts";
import { CliError, EXIT } from "../../framework/exit.ts";
import { utf8Of } from "../encoding.ts";
import { countLines, lineBlocks } from "../lines.ts";

// Splits a CSV file into rows of cells.

/** Opens a file. Each call begins at the start of the file. */
export type Reopened = () => AsyncIterable<Uint8Array>;

export interface Row {
  /** The line where the row begins in the file, from 1. */
  readonly line: number;
  readonly cells: readonly string[];
  /** True if spaces were trimmed from an unquoted cell. */
  readonly isTrimmed: boolean;
  /** The indexes of the cells that are a quoted empty string, and not a missing value. */
  readonly emptyStrings: readonly number[];
}

/** The largest size of a row. A larger one means that a quote was never closed, so that the rest of the file seems to be in one cell. */
export const ROW_BYTES_MAX: number = 16 * 1024 ** 2;
const LINE_END = /\r\n|\r|\n/g;

/** The error for a file that isn't valid CSV with this separator. */
export class BrokenRow extends CliError {
  /** The numbers of cells in the first rows before the error. */
  readonly widths: readonly number[];
  constructor(message: string, widths: readonly number[]) {
    super(EXIT.usage, message);
    this.widths = widths;
  }
}

const WIDTHS_KEPT = 100;

/** Returns the rows of a file, including empty ones. Throws a BrokenRow that names the line if the file isn't valid CSV. */
export async function* rowsOf(open: Reopened, encoding: string | null, delimiter: string): AsyncGenerator<Row> {
  let line = 1;
  const widths: number[] = [];
  // The parser calls this for each row before a later row fails. The stream itself may drop rows on an error.
  const numbered = ({ record: cells, raw }: { record: string[]; raw: string }): Row | null => {
    const row = {
      line,
      cells,
      isTrimmed: hasSpaces(raw, delimiter),
      emptyStrings: emptyStringsIn(raw, cells, delimiter),
    };
    line += 1;
    for (const cell of cells) if (/[\r\n]/.test(cell)) line += cell.match(LINE_END)?.length ?? 0;
    if (widths.length < WIDTHS_KEPT) widths.push(cells.length);
    return row.line === 1 && /^sep=/i.test(cells[0] ?? "") ? null : row;
  };
  const parser = parse({
    ...syntaxOf(delimiter),
    raw: true,
    on_record: numbered as unknown as (cells: string[]) => never,
  });
  // The loop below throws any error of the pipeline.
  pipeline(Readable.from(utf8Of(open(), encoding)), parser, () => {});
  try {
    yield* parser as AsyncIterable<Row>;
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    throw new BrokenRow(`line ${line}${columnOf(error)}: ${whatIsWrong(error)}`, widths);
  }
}

function syntaxOf(delimiter: string): Options {
  return {
    delimiter,
    record_delimiter: ["\r\n", "\n", "\r"],
    relax_column_count: true,
    // A quote inside an unquoted cell is literal text, such as an inch mark.
    relax_quotes: true,
    trim: true,
    max_record_size: ROW_BYTES_MAX,
  };
}

/** The parser reports quotes only to a `cast` function, which makes it much slower. So only the rows in doubt are parsed again with one. */
function emptyStringsIn(row: string, cells: readonly string[], delimiter: string): number[] {
  const indexes: number[] = [];
  if (!cells.includes("") || !row.includes('""')) return indexes;
  parseText(row, {
    ...syntaxOf(delimiter),
    cast: (text, { quoting, index }) => {
      if (quoting && text === "") indexes.push(index);
      return text;
    },
  });
  return indexes;
}

function hasSpaces(row: string, delimiter: string): boolean {
  if (!row.includes(" ")) return false;
  const cells = row.replace(/"[^"]*"/g, '"').split(delimiter);
  return cells.some((cell) => /^ | [\r\n]*$/.test(cell) && /[^\s"]/.test(cell));
}

function columnOf({ column }: CsvError & { readonly column?: unknown }): string {
  return typeof column === "number" ? `, column ${column + 1}` : "";
}

function whatIsWrong({ code }: CsvError): string {
  if (code === "CSV_QUOTE_NOT_CLOSED" || code === "CSV_MAX_RECORD_SIZE")
    return 'a quote (") opens a cell, and none closes it: expected one before the next separator';
  return 'after the quote (") that closes a cell, a separator or the end of the line was expected: a quote inside a cell is doubled ("")';
}

export interface NotUtf8 {
  readonly line: number;
  /** The line, read in the encoding of Windows in western Europe and America. */
  readonly text: string;
  /** Another line whose letters are UTF-8. If there is one, this line is damaged. */
  readonly otherLine: number | null;
}

/** Finds the first line that isn't UTF-8 (or UTF-16, if the file begins with its byte order mark). Throws an InputError
 *  if the file isn't text. */
export async function findNotUtf8(open: Reopened): Promise<NotUtf8 | null> {
  let otherLine: number | null = null;
  for await (const { bytes, firstLine } of lineBlocks(open())) {
    const bad = isUtf8(bytes) ? null : badLineOf(bytes, firstLine);
    const valid = bytes.subarray(0, bad?.from);
    if (otherLine === null && !isAscii(valid)) {
      const letter = valid.findIndex((byte) => byte >= 0x80);
      otherLine = firstLine + countLines(valid.subarray(0, letter + 1)) - 1;
    }
    if (bad) {
      const text = new TextDecoder("windows-1252").decode(bytes.subarray(bad.from, bad.to)).trim();
      return { line: bad.line, text, otherLine };
    }
  }
  return null;
}
