import { type Command, Option } from "commander";
import { positive } from "../framework/arguments.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { COLUMN_TYPES, DELIMITERS, type TableOptions } from "./csv/options.ts";
import { FORMATS } from "./formats/detect.ts";
import type { FormatOptions } from "./formats/format.ts";

// The options of `starling import` that describe the file.

/** The options as commander returns them. */
export interface FileOptions extends FormatOptions {
  readonly format?: string;
  readonly dryRun?: boolean;
  readonly lastWins?: boolean;
  readonly delimiter?: string;
  readonly header?: string;
  readonly columns?: string;
  readonly until?: string;
  readonly loneCells?: "keep" | "skip";
  readonly shortRows?: boolean;
  readonly decimal?: "point" | "comma";
  readonly dates?: "day-first" | "month-first";
  readonly yearsFrom?: string;
  readonly column: readonly string[];
  readonly empty: readonly string[];
}

const collect = (value: string, previous: readonly string[]): readonly string[] => [...previous, value];

export function withFileOptions(command: Command): Command {
  const choice = (flags: string, about: string, choices: readonly string[]): Option =>
    new Option(flags, about).choices(choices);
  return command
    .option("--dry-run", "only show which records the import would write, and which the node would refuse")
    .option("--bucket <name>", "write all records to this bucket, whatever the file says")
    .addOption(
      choice(
        "--format <name>",
        "the program that wrote the file, if it isn't recognized; json: take objects as they are",
        [...Object.keys(FORMATS), "json"],
      ),
    )
    .option(
      "--key-column <name>",
      "the column or member that holds the key, or its path such as _id.$oid; several, separated by commas, make one key together",
    )
    .option("--last-wins", "accept that --key-column gives several records the same key, and keep the last one")
    .option(
      "--records <path>",
      "JSON: the path of the array or object that holds the records, such as data.items; * is each member, and . is the whole file. DynamoDB: the table of a batch",
    )
    .option(
      "--collections <names>",
      "Firebase: the children of the root whose own children are the records, separated by commas, or none",
    )
    .option("--ttl-column <name>", "DynamoDB: the attribute with the expiry time, or none")
    .addOption(
      choice("--type <type>", "what a row becomes: a map of its cells (the default), or one value", [
        "map",
        "register",
      ]),
    )
    .option(
      "--column <name:type>",
      `CSV: the type of a column: ${COLUMN_TYPES.join(", ")}, if the cells don't show it. Repeat this for each column`,
      collect,
      [],
    )
    .option(
      "--empty <text>",
      "CSV: a text that means an empty cell, such as n/a, or '' for a quoted empty string. Repeat this for each such text",
      collect,
      [],
    )
    .addOption(choice("--decimal <sign>", "CSV: the decimal separator of numbers", ["point", "comma"]))
    .addOption(choice("--dates <order>", "CSV: how to read dates such as 01/02/2024", ["day-first", "month-first"]))
    .option("--years-from <year>", "CSV: years with two digits are in the hundred years that begin with this year")
    .option("--header <line>", "CSV: the number of the line with the column names")
    .option("--columns <names>", "CSV: names for all columns, separated by commas")
    .option("--until <line>", "CSV: the number of the last line that is a record")
    .addOption(
      choice("--lone-cells <what>", "CSV: import or skip lines with only one filled cell, such as headings", [
        "keep",
        "skip",
      ]),
    )
    .option("--short-rows", "CSV: accept rows with fewer cells than the header; their last cells are empty")
    .option(
      "--delimiter <sign>",
      `CSV: the character between cells: ${Object.keys(DELIMITERS).join(", ")}, or any other character`,
    )
    .option("--encoding <name>", "the encoding of the file, such as windows-1252, if it is neither UTF-8 nor UTF-16");
}

const CSV_OPTIONS = [
  "delimiter",
  "header",
  "columns",
  "until",
  "loneCells",
  "shortRows",
  "decimal",
  "dates",
  "yearsFrom",
] as const;

/** True if an option is given that only CSV has. */
export function hasTableOptions(options: FileOptions): boolean {
  return (
    CSV_OPTIONS.some((option) => options[option] !== undefined) || options.column.length + options.empty.length > 0
  );
}

export function tableOptions(options: FileOptions): TableOptions {
  const { header, columns, until, yearsFrom, delimiter, column, bucket, keyColumn, type, encoding } = options;
  const { loneCells, shortRows, decimal, dates, empty } = options;
  const types = Object.fromEntries(
    column.map((text) => {
      const [, name = "", wanted = ""] = /^(.+):(\w+)$/s.exec(text) ?? [];
      const known = COLUMN_TYPES.find((columnType) => columnType === wanted);
      if (known) return [name, known];
      throw new CliError(
        EXIT.usage,
        `--column needs NAME:TYPE, with one of the types ${COLUMN_TYPES.join(", ")}, not ${JSON.stringify(text)}`,
      );
    }),
  );
  return {
    types,
    empty,
    ...(bucket !== undefined && { bucket }),
    ...(keyColumn !== undefined && { keyColumn }),
    ...(type !== undefined && { type }),
    ...(encoding !== undefined && { encoding }),
    ...(delimiter !== undefined && { delimiter: delimiterFrom(delimiter) }),
    ...(columns !== undefined && { columns: columns.split(",").map((name) => name.trim()) }),
    ...(header !== undefined && { header: positive(header, "--header", Number.MAX_SAFE_INTEGER) }),
    ...(until !== undefined && { until: positive(until, "--until", Number.MAX_SAFE_INTEGER) }),
    ...(yearsFrom !== undefined && { yearsFrom: positive(yearsFrom, "--years-from", 9_900) }),
    ...(loneCells !== undefined && { loneCells }),
    ...(shortRows !== undefined && { shortRows }),
    ...(decimal !== undefined && { decimal }),
    ...(dates !== undefined && { dates }),
  };
}

function delimiterFrom(text: string): string {
  const delimiter = DELIMITERS[text.toLowerCase()] ?? text;
  if ([...delimiter].length === 1 && !/["\r\n]/.test(delimiter)) return delimiter;
  throw new CliError(
    EXIT.usage,
    `--delimiter must be ${Object.keys(DELIMITERS).join(", ")} or a single character, not ${JSON.stringify(text)}`,
  );
}
