import { type Output, preview } from "../../output/output.ts";
import type { TextLine } from "../lines.ts";
import { read } from "./cell-parsers.ts";
import { delimiterName, YEARS_FROM } from "./options.ts";
import { keyOf, type Plan, recordsOf } from "./plan.ts";

/** Converts each CSV row to an NDJSON line for the import. */
export async function* linesOf(plan: Plan): AsyncGenerator<TextLine> {
  const { header, options, keys, meanings } = plan;
  const { bucket, type = "map", yearsFrom = YEARS_FROM } = options;
  const start = `{"bucket":${JSON.stringify(bucket)},"key":`;
  const names = header.names.map((name) => JSON.stringify(name));
  for await (const row of recordsOf(plan, options)) {
    const fields = row.cells.flatMap((text, i) => {
      const reading = meanings[i]?.reading ?? null;
      if (text === "" && !(meanings[i]?.type === "text" && row.emptyStrings.includes(i))) return [];
      return `${names[i]}:${(reading && read(text, reading, yearsFrom)) ?? JSON.stringify(text)}`;
    });
    const key = JSON.stringify(keyOf(row, keys, header));
    yield { line: row.line, text: `${start}${key},"type":"${type}","value":{${fields.join(",")}}}` };
  }
}

/** Returns notes for the user about how the file was read. */
export function notesOn({ header, repeated, trimmedLine, encoding, delimiter, columns, meanings }: Plan): string[] {
  const notes = [`cells are separated by a ${delimiterName(delimiter)}; the column names are in line ${header.line}`];
  if (header.line === 0)
    notes[0] = `cells are separated by a ${delimiterName(delimiter)}; the column names come from --columns`;
  if (encoding !== null) notes.push(`read as ${encoding}`);
  if (header.skipped.length > 0)
    notes.push(`above the column names, and therefore left out: line ${header.skipped.join(", ")}`);
  if (trimmedLine) notes.push(`spaces around cells are cut off, first in line ${trimmedLine}: quotes would keep them`);
  const typed = columns.filter(({ emptyStrings }, i) => emptyStrings > 0 && meanings[i]?.type !== "text");
  if (typed.length > 0)
    notes.push(
      `an empty string is a missing value in columns that aren't text: ${typed.map(({ name }) => name).join(", ")}`,
    );
  notes.push(...repeated.notes("row"));
  return notes.map((note) => preview(note, 500));
}

/** Names the type of each column, and shows how the spelling of its numbers changes. */
export function columnsNote({ columns, meanings }: Plan): string {
  const types = columns.map((column, i) => {
    const { type = "empty", reading = null } = meanings[i] ?? {};
    const cell = type === "number" && reading ? column.changedBy(reading) : null;
    const change = cell && reading ? ` (${cell.text} becomes ${read(cell.text, reading, YEARS_FROM)})` : "";
    return `${column.name} ${type}${change}`;
  });
  return preview(`columns: ${types.join(", ")}`, 2_000);
}

export function showPlan(out: Output, { columns, meanings, options, keys }: Plan): void {
  const { yearsFrom = YEARS_FROM } = options;
  out.table(
    ["column", "becomes", "for example", "from", "because"],
    columns.map(({ name, first }, i) => {
      const { type = "", reading = null, because = "" } = meanings[i] ?? {};
      const text = first?.text ?? "";
      const value = reading ? (read(text, reading, yearsFrom) ?? text) : JSON.stringify(text);
      const isKey = keys.includes(i) ? "the key, and " : "";
      return [name, `${isKey}${type}`, first ? preview(value, 40) : "", preview(text, 40), preview(because, 60)];
    }),
  );
}
