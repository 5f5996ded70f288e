import { CliError, EXIT } from "../../framework/exit.ts";
import type { Prompt } from "../../output/prompt.ts";
import { DuplicateKeys } from "../duplicate-keys.ts";
import { beforeWriting, resolveAmbiguities } from "../prompts.ts";
import type { CellFormat, ColumnType } from "./cell-parsers.ts";
import { Column, type Meaning } from "./column.ts";
import { delimiterOf, firstRows, type Header, headerOf, nameFrom } from "./dialect.ts";
import { type TableOptions, type TableQuestion, withAnswer } from "./options.ts";
import { findNotUtf8, type Reopened, type Row, rowsOf } from "./rows.ts";

// Plans the import of a CSV file: finds its encoding, delimiter, header, keys and column types, and asks the user about ambiguities.

/** A file, and the position of the table in it. */
export interface TableFile {
  readonly open: Reopened;
  readonly encoding: string | null;
  readonly delimiter: string;
  readonly header: Header;
}

/** How the rows of a file become records, from what was found in the file and from the answers. */
export interface Plan extends TableFile {
  readonly options: TableOptions;
  readonly bucket: string;
  /** The indexes of the columns that form the key. */
  readonly keys: readonly number[];
  readonly meanings: readonly Meaning[];
  readonly columns: readonly Column[];
  readonly rows: number;
  readonly repeated: DuplicateKeys;
  /** The first line with spaces around a cell. */
  readonly trimmedLine?: number | null;
}

/** Reads the whole file before any record is written. Throws a CliError that names the line if the file can't become records. */
export function planOf(...args: Parameters<typeof plan>): Promise<Plan> {
  return beforeWriting(() => plan(...args));
}

async function plan(open: Reopened, name: string, given: TableOptions, ask: Prompt | null): Promise<Plan> {
  let options = await resolveAmbiguities(given, ask, (known) =>
    known.encoding === undefined ? encodingQuestions(open) : [],
  );
  const encoding = options.encoding ?? null;
  options = await resolveAmbiguities(options, ask, async (known) => {
    const detected = known.delimiter ?? (await delimiterOf(open, encoding));
    return typeof detected === "string" ? [] : [detected];
  });
  const delimiter = options.delimiter ?? String(await delimiterOf(open, encoding));
  const rows = await firstRows(open, encoding, delimiter);
  options = await resolveAmbiguities(options, ask, (known) => {
    const detected = headerOf(rows, known);
    return "asks" in detected ? [detected] : [];
  });
  const header = headerOf(rows, options) as Header;
  const file = { open, encoding, delimiter, header };
  options = await resolveAmbiguities(options, ask, (known) => nameQuestions(header, known, name));
  const keys = keysIn(header, options);
  options = { ...options, types: typesIn(header, options) };
  // An answer may change what counts as empty, or where the table ends.
  let scan = await scanRows(file, options, keys);
  const aboutCells = async (known: TableOptions): Promise<TableQuestion[]> => {
    if (known !== options) scan = await scanRows(file, known, keys);
    return [...scan.questions, ...meaningsOf(scan.columns, known).filter((meaning) => "asks" in meaning)];
  };
  options = await resolveAmbiguities(options, ask, aboutCells, withAnswer);
  const meanings = meaningsOf(scan.columns, options) as Meaning[];
  return { ...file, options, bucket: options.bucket ?? "", keys, meanings, ...scan };
}

async function encodingQuestions(open: Reopened): Promise<TableQuestion[]> {
  const invalid = await findNotUtf8(open);
  if (!invalid) return [];
  const { line, text, otherLine } = invalid;
  const damaged = otherLine === null ? "" : `, though line ${otherLine} is: correct that line, or`;
  return [
    {
      asks: `Line ${line} is not UTF-8${damaged || ": in which encoding was the file saved?"}${damaged && " name the encoding of all"}`,
      choices: [
        { option: "--encoding windows-1252", means: `the line then reads: ${text}`, set: { encoding: "windows-1252" } },
      ],
      other: (encoding) => ({ encoding }),
    },
  ];
}

function nameQuestions({ names }: Header, { bucket, keyColumn }: TableOptions, file: string): TableQuestion[] {
  const questions: TableQuestion[] = [];
  const stem = /([\w-]+)\.\w+$/.exec(file)?.[1]?.toLowerCase();
  const named = stem === undefined ? [] : [{ option: `--bucket ${stem}`, means: stem, set: { bucket: stem } }];
  if (bucket === undefined)
    questions.push({
      asks: `To which bucket should the records be written?${stem === undefined ? " --bucket NAME" : ""}`,
      choices: named,
      other: (answer) => ({ bucket: answer }),
    });
  if (keyColumn === undefined)
    questions.push({
      asks: "Which column holds the keys of the records? Several columns, separated by commas, make one key together",
      choices: names.map((name) => ({
        option: `--key-column '${name}'`,
        means: name,
        set: { keyColumn: name },
      })),
      other: (answer) => ({ keyColumn: answer }),
    });
  return questions;
}

/** Returns the index of a column that an option names; -1 if there is none. */
function columnIndexOf(names: readonly string[], name: string): number {
  const wanted = nameFrom(name);
  const exact = names.indexOf(wanted);
  return exact >= 0 ? exact : names.findIndex((candidate) => candidate.toLowerCase() === wanted.toLowerCase());
}

/** Returns the types of `--column`, by the names as the file spells them. */
function typesIn({ names }: Header, { types = {} }: TableOptions): Record<string, ColumnType> {
  return Object.fromEntries(
    Object.entries(types).map(([name, type]) => [names[columnIndexOf(names, name)] ?? name, type]),
  );
}

function keysIn({ names }: Header, { keyColumn = "", types = {} }: TableOptions): number[] {
  const place = (name: string): number => columnIndexOf(names, name);
  const wanted = place(keyColumn) >= 0 ? [keyColumn] : keyColumn.split(",");
  for (const name of [...wanted, ...Object.keys(types)])
    if (place(name) < 0)
      throw new CliError(EXIT.usage, `there is no column ${JSON.stringify(name)}: the columns are ${names.join(", ")}`);
  const twice = names.find((name, i) => names.indexOf(name) !== i);
  if (twice !== undefined)
    throw new CliError(EXIT.usage, `two columns are called ${JSON.stringify(twice)}: name all of them with --columns`);
  return wanted.map(place);
}

function meaningsOf(columns: readonly Column[], options: TableOptions): (Meaning | TableQuestion)[] {
  const signs = new Set<CellFormat>();
  for (const column of columns)
    for (const type of ["number", "date"] as const) {
      const sign = column.sign(type, options);
      if (sign) signs.add(sign);
    }
  return columns.map((column) => column.meaning(options, signs));
}

/** Returns the rows that are records, with one text for each column. */
export async function* recordsOf(
  { open, encoding, delimiter, header }: TableFile,
  { until = Number.POSITIVE_INFINITY, empty = [], loneCells }: TableOptions,
): AsyncGenerator<Row & { readonly isLone: boolean }> {
  const blank = new Set(empty);
  for await (const { line, cells, isTrimmed, emptyStrings } of rowsOf(open, encoding, delimiter)) {
    if (line > until) return;
    if (line <= header.line) continue;
    const texts = cells.map((cell) => (blank.has(cell) ? "" : cell));
    const filled = texts.filter((text) => text !== "").length;
    const isLone = filled === 1 && header.names.length > 2;
    if (filled === 0 || (isLone && loneCells === "skip")) continue;
    const extra = texts.findIndex((text, i) => i >= header.names.length && text !== "");
    if (extra >= 0)
      throw new CliError(
        EXIT.usage,
        `line ${line}, column ${extra + 1}: the file has only ${header.names.length} columns, but this line has one more: ${JSON.stringify(texts[extra])}. Does a cell contain a separator, without quotes around the cell?`,
      );
    yield { line, cells: texts, isTrimmed, isLone, emptyStrings: blank.has("") ? [] : emptyStrings };
  }
}

const TOTAL = /^(?:grand |sub)?totals?\b|^su(?:m|mme|mma|ma)\b|^(?:gesamt|insgesamt|somme|totale)/i;

async function scanRows(file: TableFile, options: TableOptions, keys: readonly number[]) {
  const columns = file.header.names.map((name) => new Column(name));
  const repeated = new DuplicateKeys();
  const questions: TableQuestion[] = [];
  let [rows, previousLine] = [0, file.header.line];
  let last: Row | null = null;
  let trimmedLine: number | null = null;
  for await (const row of recordsOf(file, options)) {
    const { line, cells } = row;
    if (row.isLone && options.loneCells === undefined) return { columns, questions: [loneCell(row)], rows, repeated };
    if (cells.length < columns.length && !row.isLone && !options.shortRows)
      return { columns: [], questions: [shortRow(row, file.header)], rows, repeated };
    for (const [i, column] of columns.entries()) {
      const text = cells[i];
      if (text) column.add({ line, text });
      else if (row.emptyStrings.includes(i)) column.emptyStrings += 1;
    }
    repeated.add(keyOf(row, keys, file.header), line);
    if (row.isTrimmed) trimmedLine ??= line;
    rows += 1;
    if (last) previousLine = last.line;
    last = row;
  }
  if (last && options.until === undefined && last.cells.some((text) => TOTAL.test(text)))
    questions.push(lastRow(last, previousLine));
  return { columns, questions, rows, repeated, trimmedLine };
}

function loneCell({ line, cells }: Row): TableQuestion {
  return {
    asks: `Line ${line} has only one filled cell: ${cells.join("")}. Is it a record?`,
    choices: [
      { option: "--lone-cells skip", means: "no, leave out all such lines", set: { loneCells: "skip" } },
      { option: "--lone-cells keep", means: "yes, it is a record with only one value", set: { loneCells: "keep" } },
    ],
  };
}

function shortRow({ line, cells }: Row, { names }: Header): TableQuestion {
  const filled = names.map((name, i) => `${name} = ${cells[i] || "nothing"}`).join(", ");
  const asTotal = { option: `--until ${line - 1}`, means: "the table ends before it", set: { until: line - 1 } };
  return {
    asks: `The row in line ${line} has ${cells.length} cells, but the file has ${names.length} columns. Which cell is missing? Correct the row, unless its last cell is`,
    choices: [
      { option: "--short-rows", means: `short rows are missing their last cells: ${filled}`, set: { shortRows: true } },
      ...(cells.some((text) => TOTAL.test(text)) ? [asTotal] : []),
    ],
  };
}

function lastRow({ line, cells }: Row, previousLine: number): TableQuestion {
  return {
    asks: `Line ${line} looks like a total: ${cells.filter((text) => text !== "").join(" | ")}. Is it a record?`,
    choices: [
      {
        option: `--until ${previousLine}`,
        means: `no, the last one is line ${previousLine}`,
        set: { until: previousLine },
      },
      { option: `--until ${line}`, means: "yes", set: { until: line } },
    ],
  };
}

/** Returns the key of a row: the unchanged texts of the key's columns, joined by slashes. */
export function keyOf({ line, cells }: Row, keys: readonly number[], { names }: Header): string {
  const parts = keys.map((at) => (cells[at] ?? "").normalize("NFC"));
  const missing = parts.indexOf("");
  if (missing >= 0)
    throw new CliError(
      EXIT.usage,
      `line ${line}, column ${names[keys[missing] ?? 0]}: the cell of the key is empty. Fill it, or end the table before this line with --until ${line - 1}`,
    );
  return parts.join("/");
}
