import { CliError, EXIT } from "../../framework/exit.ts";
import { textOfHead } from "../encoding.ts";
import type { Choice } from "../prompts.ts";
import { isCode, READINGS, read } from "./cell-parsers.ts";
import { DELIMITERS, delimiterName, type TableOptions, type TableQuestion, YEARS_FROM } from "./options.ts";
import { BrokenRow, type Reopened, type Row, rowsOf } from "./rows.ts";

// Finds the table in a file from its first rows: the separator of the cells, and the line with the column names.

const SAMPLE_ROWS = 100;

/** The first rows that aren't empty. */
export async function firstRows(open: Reopened, encoding: string | null, delimiter: string): Promise<Row[]> {
  const rows: Row[] = [];
  for await (const row of rowsOf(open, encoding, delimiter)) {
    if (row.cells.some((cell) => cell !== "")) rows.push(row);
    if (rows.length === SAMPLE_ROWS) break;
  }
  return rows;
}

/** Returns the separator with which most rows have the same number of cells. If two are equally good, it returns a question. */
export async function delimiterOf(open: Reopened, encoding: string | null): Promise<string | TableQuestion> {
  const declared = await declaredDelimiter(open, encoding);
  if (declared !== null) return declared;
  const fits = await Promise.all(
    Object.values(DELIMITERS).map(async (delimiter) => {
      const rows = await firstRows(open, encoding, delimiter).catch((error: unknown) => {
        if (!(error instanceof BrokenRow)) throw error;
        return error;
      });
      const widths = rows instanceof BrokenRow ? rows.widths : rows.map(({ cells }) => cells.length);
      return { delimiter, rows: countCommonWidth(widths), error: rows instanceof BrokenRow ? rows : null };
    }),
  );
  const most = Math.max(...fits.map(({ rows }) => rows));
  const best = fits.filter(({ rows, error }) => rows === most && (most > 0 || error === null));
  const [first, second] = best;
  if (!first) throw fits[0]?.error;
  // A column alone needs no separator.
  if (most === 0) return first.delimiter;
  if (first.error) throw first.error;
  if (!second) return first.delimiter;
  return {
    asks: "Which character separates the cells of a line? Each of these is possible.",
    choices: best.map(({ delimiter }) => {
      const name = delimiterName(delimiter);
      return { option: `--delimiter ${name}`, means: `the ${name}`, set: { delimiter } };
    }),
  };
}

/** Returns the separator from a first line like `sep=;`, which is meant for Excel. */
async function declaredDelimiter(open: Reopened, encoding: string | null): Promise<string | null> {
  for await (const piece of open()) return /^sep=([^\r\n])[\r\n]/i.exec(textOfHead(piece, encoding))?.[1] ?? null;
  return null;
}

/** Counts the rows that have the most frequent number of cells. Rows with one cell don't count. */
function countCommonWidth(widths: readonly number[]): number {
  const counts = new Map<number, number>();
  for (const width of widths) if (width > 1) counts.set(width, (counts.get(width) ?? 0) + 1);
  return Math.max(0, ...counts.values());
}

export interface Header {
  /** The line with the column names; 0 if the options name the columns. */
  readonly line: number;
  readonly names: readonly string[];
  /** Lines above it with other content, such as a title. */
  readonly skipped: readonly number[];
}

/** Finds the line with the column names. Only a title may be above it; in all other cases, it returns a question. */
export function headerOf(rows: readonly Row[], options: TableOptions): Header | TableQuestion {
  const [top] = rows;
  if (!top) throw new CliError(EXIT.usage, "the file is empty");
  const width = usualWidth(rows);
  if (options.header !== undefined || options.columns) return headerFromOptions(rows, options, width);
  const skipped: number[] = [];
  for (const row of rows) {
    const filled = row.cells.filter((cell) => cell !== "").length;
    if (width > 1 && filled === 1 && row.cells[0] !== "") skipped.push(row.line);
    else if (filled === widthOf(row.cells) && filled >= width && areNames(row.cells))
      return { line: row.line, names: namesIn(row, filled), skipped };
    else return whichHeader(rows, row, width);
  }
  return whichHeader(rows, top, width);
}

function headerFromOptions(rows: readonly Row[], { header, columns }: TableOptions, width: number): Header {
  const row = rows.find(({ line }) => line === header);
  if (header !== undefined && !row)
    throw new CliError(EXIT.usage, `line ${header} (--header) contains no column names`);
  const names = columns ?? (row ? namesIn(row, Math.max(width, widthOf(row.cells))) : []);
  if (names.length < width)
    throw new CliError(EXIT.usage, `--columns names ${names.length} columns, and the file has ${width}`);
  const skipped = rows.filter(({ line }) => line < (header ?? 0)).map(({ line }) => line);
  return { line: header ?? 0, names, skipped };
}

function whichHeader(rows: readonly Row[], doubtful: Row, width: number): TableQuestion {
  const at = rows.indexOf(doubtful);
  const choices = rows.slice(at, at + 3).map(
    ({ line, cells }): Choice<TableOptions> => ({
      option: `--header ${line}`,
      means: `line ${line}: ${cells.join(" | ")}`,
      set: { header: line },
    }),
  );
  return {
    asks: `Which line names the columns? Line ${doubtful.line} may hold data, or a name is missing. If no line does, name all ${width} columns yourself: --columns ${namesLike(width)}`,
    choices,
    other: (answer) => ({ columns: answer.replace(/^--columns\s+/, "").split(",") }),
  };
}

function namesLike(width: number): string {
  return Array.from({ length: Math.min(width, 3) }, (_, i) => "abc"[i]).join(",") + (width > 3 ? ",…" : "");
}

/** Returns the number of cells that most rows have. Titles and comments have only one. */
function usualWidth(rows: readonly Row[]): number {
  const counts = new Map<number, number>();
  for (const { cells } of rows) counts.set(widthOf(cells), (counts.get(widthOf(cells)) ?? 0) + 1);
  const several = [...counts].filter(([width]) => width > 1);
  const most = Math.max(...several.map(([, count]) => count));
  return Math.max(1, ...several.filter(([, count]) => count === most).map(([width]) => width));
}

/** Returns the number of cells up to the last one that isn't empty. */
function widthOf(cells: readonly string[]): number {
  return cells.findLastIndex((cell) => cell !== "") + 1;
}

/** True if the cells can be column names: none is a number or a date, and no name occurs twice. */
function areNames(cells: readonly string[]): boolean {
  const names = cells.filter((cell) => cell !== "");
  const isValue = (cell: string): boolean =>
    isCode(cell) || READINGS.some((reading) => read(cell, reading, YEARS_FROM) !== null);
  return new Set(names).size === names.length && !names.some(isValue);
}

/** Returns the column names. A column without a name is named by its position. */
function namesIn({ cells }: Row, width: number): string[] {
  return Array.from({ length: width }, (_, i) => nameFrom(cells[i] ?? "") || `column ${i + 1}`);
}

/** Normalizes the Unicode form and the white space of a column name. */
export function nameFrom(text: string): string {
  return text.normalize("NFC").replaceAll(/\s+/g, " ").trim();
}
